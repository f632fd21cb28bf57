package deploy

import (
	"slices"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestScaleArguments(t *testing.T) {
	updates, stop, err := parseScale([]string{"web=3", "worker=0"})
	if err != nil || len(updates) != 1 || updates[0].Name != "web" || *updates[0].Replicas != 3 || !slices.Equal(stop, []string{"worker"}) {
		t.Errorf("got %+v, %q, %v", updates, stop, err)
	}
	for _, args := range []string{"web", "web=", "=2", "web=-1", "web=1001", "web=1.5", "web=1 web=0"} {
		if _, _, err := parseScale(strings.Fields(args)); cli.ExitCode(err) != cli.ExitUsage {
			t.Errorf("%q: got %v, want a usage error", args, err)
		}
	}
}

func FuzzScaleArguments(f *testing.F) {
	f.Add("web=3 worker=0 all")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Fields(line)
		if updates, stop, err := parseScale(args); err == nil && len(updates)+len(stop) != len(args) {
			t.Errorf("%q: an argument was dropped", line)
		}
	})
}
