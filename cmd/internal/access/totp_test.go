package access

import (
	"regexp"
	"testing"
)

func TestTerminalQRCode(t *testing.T) {
	got := terminalQRCode([][]bool{{true, true, false}, {true, false, true}, {false, true, false}})
	if got = regexp.MustCompile("\x1b[^m]*m").ReplaceAllString(got, ""); got != "█▀▄\n ▀ \n" {
		t.Errorf("got %q", got)
	}
}
