package dashboard

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestProgramErrorIsNeverTruncated(t *testing.T) {
	const ended, missing = "the container ended with exit code 1", "Error: DATABASE_URL is not set"
	for _, tt := range []struct {
		printed []string
		want    string
	}{
		{[]string{missing}, ": " + missing},
		{[]string{missing, "    at main (app.js:1)"}, ": " + missing},
		{[]string{"Traceback (most recent call last):", "  File app.py", "KeyError: 'PORT'"}, ": KeyError: 'PORT'"},
		{[]string{"config: port: 80", "bye"}, ""},
	} {
		f := &fsm.Failure{Message: "health check 3: " + ended + ": " + strings.Join(tt.printed, "\n")}
		for _, line := range tt.printed {
			f.LogTail = append(f.LogTail, "| "+line)
		}
		if got, want := summarize(f), sentence(ended+tt.want); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := summarize(&fsm.Failure{Message: missing + "\n    at main"}); got != missing+"." {
		t.Errorf("without a log: %q", got)
	}
}
