package cmd

import (
	"regexp"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestColorIsOnlyForTerminalsThatAllowIt(t *testing.T) {
	const colored = "\x1b[1mPROJECT\x1b[0m  \x1b[1mHEALTH\x1b[0m\nfailed   \x1b[32mhealthy\x1b[0m\n" +
		"  \x1b[31m-\x1b[0m remove A\n" + "\x1b[31mkontiki:\x1b[0m refused\n  \x1b[1mnext:\x1b[0m retry\n"
	for _, tt := range []struct {
		name   string
		screen bool
		vars   map[string]string
		color  bool
	}{
		{"terminal", true, nil, true}, {"pipe", false, nil, false},
		{"NO_COLOR", true, noColor, false}, {"dumb terminal", true, map[string]string{"TERM": "dumb"}, false},
	} {
		var out strings.Builder
		a := &cli.App{Out: &out, Err: &out, Screen: tt.screen, ErrScreen: tt.screen, Getenv: func(key string) string { return tt.vars[key] }}
		if err := a.Table([]string{"project", "health"}, [][]string{{"failed", "healthy"}}); err != nil {
			t.Fatal(err)
		}
		a.Say("  - remove A")
		showError(a, cli.Usage("retry", "refused"))
		want := colored
		if !tt.color {
			want = regexp.MustCompile("\x1b\\[[0-9]+m").ReplaceAllString(want, "")
		}
		if out.String() != want {
			t.Errorf("%s: got %q, want %q", tt.name, &out, want)
		}
	}
}
