package cmd

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestUsageErrorsExplainTheMistake(t *testing.T) {
	for args, want := range map[string]string{
		"version --json=maybe": "use true or false\n",
		"audit --limit=many":   "flag: must be an integer\n",
	} {
		if code, out, problems := (cmdline{args: strings.Fields(args)}).run(t); code != cli.ExitUsage || !strings.Contains(out+problems, want) {
			t.Errorf("%s: exit code %d, want %q in:\n%s%s", args, code, want, out, problems)
		}
	}
}
