package harness

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// WantText fails the test for each text that is missing from the output.
func WantText(t testing.TB, out string, texts ...string) {
	t.Helper()
	for _, want := range texts {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}

func Median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}
