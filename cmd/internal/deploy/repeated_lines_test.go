package deploy

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestRetriesPrintTheirErrorOnce(t *testing.T) {
	var out strings.Builder
	a := &cli.App{Err: &out}
	w := &watcher{app: a, bar: a.NewBar()}
	for _, message := range []string{"attempt 1 failed: refused", "attempt 2 of 4 follows", "attempt 2 failed: refused", "attempt 3 failed: refused", "attempt 4 failed: timed out", "failed in building: timed out"} {
		w.timeline(fsm.Event{Message: message})
	}
	if got := out.String(); strings.Count(got, "refused") != 1 || !strings.Contains(got, "attempt 3 failed: same error (repeated 3 times)") ||
		strings.Contains(got, "timed out") || !strings.Contains(got, "attempt 4 failed\n") { // the summary prints the last error
		t.Errorf("output:\n%s", got)
	}
}
