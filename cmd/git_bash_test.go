package cmd

import (
	"bytes"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestGitBashProblemsAreExplained(t *testing.T) {
	env := map[string]string{"MSYSTEM": "MINGW64", "HOME": t.TempDir()}
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"cp", "notes.txt", `shop\web;C:\Program Files\Git\app`}, "MSYS_NO_PATHCONV=1"},
		{[]string{"exec", "shop", "--server", "http://cluster.invalid", "--", "C:/Program Files/Git/usr/bin/sh"}, "MSYS_NO_PATHCONV=1"},
		{[]string{"exec", "shop", "-it"}, "winpty"},
		{[]string{"context", "set", "--token-file", "-"}, "winpty"},
	} {
		var out bytes.Buffer
		code := Execute(t.Context(), tt.args, cli.Env{In: strings.NewReader(""), Out: &out, Err: &out, Mintty: true, Getenv: func(key string) string { return env[key] }})
		if code != cli.ExitUsage || !strings.Contains(out.String(), tt.want) {
			t.Errorf("%q: exit code %d, want %q:\n%s", tt.args, code, tt.want, &out)
		}
	}
}
