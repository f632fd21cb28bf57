package cmd

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestExecRejectsInvalidArguments(t *testing.T) {
	for line, want := range map[string]string{
		"exec shop web ls":                    "put -- before the command to run",
		"run -- ls":                           "a project is required",
		"exec shop -it -- sh":                 "standard input is not a terminal",
		"port-forward shop db 5432:0":         "invalid port",
		"port-forward shop 80 --address here": "--address",
		"cp a b":                              "one path in a container",
		"cp shop:/a shop:/b":                  "one local path",
		"cp ./a:b shop/web:app":               "must be absolute",
	} {
		var out strings.Builder
		code := Execute(t.Context(), strings.Fields(line), cli.Env{In: strings.NewReader(""), Out: &out, Err: &out, Getenv: func(string) string { return "" }})
		if code != cli.ExitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, output %q", line, code, out.String())
		}
	}
}
