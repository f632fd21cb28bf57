package cmd

import (
	"bytes"
	"testing"

	"kontiki/api"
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
			l := logsCmd{keep: -1, app: &app{Env: Env{Out: &out, Screen: terminal, Getenv: func(string) string { return "" }}}}
			if err := l.printLine(api.LogLine{Node: "n1", Stream: "stdout", Line: line}); err != nil {
				t.Fatal(err)
			}
			text := want
			if !terminal {
				text = line // non-terminal output is unmodified
			}
			if got := out.String(); got != clock(0)+"  n1       stdout            "+text+"\n" {
				t.Errorf("%q is printed as %q (terminal: %t)", line, got, terminal)
			}
		}
	}
}
