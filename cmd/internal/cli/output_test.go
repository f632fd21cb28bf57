package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
)

func TestConfirm(t *testing.T) {
	for _, tt := range []struct {
		name     string
		yes      bool
		terminal bool
		in       string
		code     int
	}{
		{"told so", true, false, "", ExitOK},
		{"nobody there", false, false, "y\n", ExitUsage},
		{"yes", false, true, "Y\n", ExitOK},
		{"no", false, true, "n\n", ExitFailed},
		{"nothing", false, true, "", ExitFailed},
	} {
		var problems bytes.Buffer
		a := &App{In: strings.NewReader(tt.in), Err: &problems, Terminal: tt.terminal}
		err := a.Confirm(tt.yes, "Delete project hello?")
		code := ExitOK
		if err != nil {
			code = ExitCode(err)
		}
		if code != tt.code {
			t.Errorf("%s: exit code %d, want %d (%v)", tt.name, code, tt.code, err)
		}
		if tt.terminal && !strings.Contains(problems.String(), "Delete project hello? [y/N]") {
			t.Errorf("%s: asks %q", tt.name, &problems)
		}
	}
}

func TestFormatting(t *testing.T) {
	now := fsm.Now()
	for ago, want := range map[time.Duration]string{90 * time.Second: "1m ago", 5 * time.Hour: "5h ago", 72 * time.Hour: "3d ago", -time.Hour: "0s ago"} {
		if got := Age(now - fsm.Time(ago.Milliseconds())); got != want {
			t.Errorf("%s ago is %s, want %s", ago, got, want)
		}
	}
	if Age(0) != "-" || OrDash("") != "-" {
		t.Error("an empty value is not shown as a dash")
	}
}
