package cmd

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

func TestEnvApplyAsksOnATerminalBeforeRemovingSomething(t *testing.T) {
	for _, tt := range []struct {
		name, flags, answer string
		terminal, removes   bool
		asks, applies       bool
	}{
		{name: "confirmed", answer: "y\n", terminal: true, removes: true, asks: true, applies: true},
		{name: "declined", answer: "n\n", terminal: true, removes: true, asks: true},
		{name: "-y", flags: "-y", terminal: true, removes: true, applies: true},
		{name: "--json", flags: "--json", terminal: true, removes: true, applies: true},
		{name: "script", removes: true, applies: true},
		{name: "nothing is removed", terminal: true, applies: true},
	} {
		k := &fakeCluster{t: t}
		k.rollback.Changes = []api.PlanChange{{Action: api.PlanUpdate}}
		if tt.removes {
			k.rollback.Changes[0].Action = api.PlanRemove
		}
		code, _, problems := cmdline{args: strings.Fields("env apply shop --detach " + tt.flags), env: k.env(), terminal: tt.terminal, in: tt.answer}.run(t)
		applied := slices.ContainsFunc(k.asked, func(request string) bool { return strings.HasPrefix(request, "POST") })
		if asked := strings.Contains(problems, "[y/N]"); asked != tt.asks || applied != tt.applies || (code == cli.ExitOK) != tt.applies {
			t.Errorf("%s: asked %t, applied %t, exit code %d:\n%s", tt.name, asked, applied, code, problems)
		}
	}
}
