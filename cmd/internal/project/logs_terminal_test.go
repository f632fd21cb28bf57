package project

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

func TestLogLinesAreEscapedOnATerminal(t *testing.T) {
	for line, want := range map[string]string{
		"plain\ttext – ü": "plain\ttext – ü",
		"ends in CR\r":    "ends in CR",
		"\x1b[01;32mgreen\x1b[m and \x1b[38;5;8;1mgrey": "\x1b[01;32mgreen\x1b[m and \x1b[38;5;8;1mgrey\x1b[0m",
		"\x1b[2J\x1b]0;title\a":                         "␛[2J␛]0;title␇",
		"\x1b[8mhidden":                                 "␛[8mhidden",
		"50 %\r100 %\b\x7f":                             "50 %␍100 %␈␡",
		"\u009b2J \x9b2J \u202eturned":                  "\ufffd2J \ufffd2J \ufffdturned",
	} {
		for _, terminal := range []bool{true, false} {
			var out bytes.Buffer
			l := logsCmd{keep: -1, app: &cli.App{Out: &out, Screen: terminal, Getenv: func(string) string { return "" }}}
			if err := l.printLine(api.LogLine{Node: "n1", Stream: "stdout", Line: line}); err != nil {
				t.Fatal(err)
			}
			text, at := want, time.UnixMilli(0).Format(time.DateTime)
			if !terminal {
				text, at = line, cli.Clock(0) // non-terminal output is unmodified, and has no date
			}
			if got := out.String(); got != at+"  n1       stdout            "+text+"\n" {
				t.Errorf("%q is printed as %q (terminal: %t)", line, got, terminal)
			}
		}
	}
}

func TestLogsKeepTheirColorUnlessTheTerminalForbidsIt(t *testing.T) {
	for _, tt := range []struct {
		name   string
		screen bool
		vars   map[string]string
		kept   bool
	}{
		{"terminal", true, nil, true}, {"pipe", false, nil, true}, // a pipe gets the log unmodified
		{"NO_COLOR", true, map[string]string{"NO_COLOR": "1"}, false}, {"dumb terminal", true, map[string]string{"TERM": "dumb"}, false},
	} {
		var log strings.Builder
		a := &cli.App{Out: &log, Screen: tt.screen, Getenv: func(key string) string { return tt.vars[key] }}
		if err := (&logsCmd{app: a, keep: -1}).printLine(api.LogLine{Line: "\x1b[32mgreen"}); err != nil {
			t.Fatal(err)
		}
		if colorCodes.MatchString(log.String()) != tt.kept {
			t.Errorf("%s: the log line is %q", tt.name, &log)
		}
	}
}
