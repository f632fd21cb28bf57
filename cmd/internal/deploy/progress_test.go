package deploy

import (
	"bytes"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestTheBarIsDrawnOnTerminalsOnly(t *testing.T) {
	event := api.Event{Type: api.EventLine, Phase: fsm.PhaseBuilding, PhaseProgress: 50, Attempt: 2,
		Event: &fsm.Event{Phase: fsm.PhaseBuilding, Progress: 30, Node: "n1", Message: "entered building"}}
	for _, tt := range []struct {
		terminal, json bool
		out, err       string
	}{
		{false, false, "", " 30 %  building          n1       entered building\n"},
		{true, false, "", "entered building\n\r\x1b[K\x1b[?7l[############------------]  50 %  building, attempt 2\x1b[?7h"},
		{true, true, `{"type":"event"`, ""},
	} {
		var out, problems bytes.Buffer
		a := &cli.App{Out: &out, Err: &problems, Terminal: tt.terminal, Getenv: func(string) string { return "" }, JSON: tt.json}
		w := &watcher{app: a, bar: a.NewBar()}
		if err := w.event(event); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), tt.out) || !strings.Contains(problems.String(), tt.err) || tt.out == "" && out.Len() > 0 {
			t.Errorf("terminal %v, json %v: out %q, err %q", tt.terminal, tt.json, &out, &problems)
		}
		before := problems.Len()
		w.bar.Clear()
		if erased := problems.Len() > before; erased != (tt.terminal && !tt.json) {
			t.Errorf("terminal %v, json %v: cleared %v", tt.terminal, tt.json, erased)
		}
	}
}
