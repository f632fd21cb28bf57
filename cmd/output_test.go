package cmd

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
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
		a := &app{Env: Env{In: strings.NewReader(tt.in), Err: &problems, Terminal: tt.terminal}}
		err := a.confirm(tt.yes, "Delete project hello for good?")
		code := ExitOK
		if err != nil {
			code = exitCode(err)
		}
		if code != tt.code {
			t.Errorf("%s: exit code %d, want %d (%v)", tt.name, code, tt.code, err)
		}
		if tt.terminal && !strings.Contains(problems.String(), "Delete project hello for good? [y/N]") {
			t.Errorf("%s: asks %q", tt.name, &problems)
		}
	}
}

func TestFormatting(t *testing.T) {
	now := fsm.Now()
	for ago, want := range map[time.Duration]string{0: "0s ago", 90 * time.Second: "1m ago", 5 * time.Hour: "5h ago", 72 * time.Hour: "3d ago", -time.Hour: "0s ago"} {
		if got := age(now - fsm.Time(ago.Milliseconds())); got != want {
			t.Errorf("%s ago is %s, want %s", ago, got, want)
		}
	}
	if age(0) != "-" || orDash("") != "-" {
		t.Error("an empty value is not shown as a dash")
	}
}

// A terminal displays user-supplied text without interpreting its control sequences.
func TestUserTextCannotControlTheTerminal(t *testing.T) {
	for _, text := range fsmtest.Hostile {
		var out, told strings.Builder
		a := &app{Env: Env{Out: &out, Err: &told}}
		a.say("silenced: %s", text)
		a.printAlerts([]api.Alert{{Severity: api.SeverityWarning, Message: text, Hint: text}})
		if err := a.table(nil, [][]string{{"who", text}, {"what", "x"}}); err != nil {
			t.Fatal(err)
		}
		if all := out.String() + told.String(); strings.ContainsAny(all, "\x00\x1b\r\t\u202e\u2066") || !strings.Contains(out.String(), "\nwhat  x\n") {
			t.Errorf("a terminal gets %q", all)
		}
	}
}
