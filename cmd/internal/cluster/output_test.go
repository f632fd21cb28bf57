package cluster

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm/fsmtest"
)

// A terminal displays user-supplied text without interpreting its control sequences.
func TestUserTextCannotControlTheTerminal(t *testing.T) {
	for _, text := range fsmtest.Hostile {
		var out, told strings.Builder
		a := &cli.App{Out: &out, Err: &told}
		a.Say("silenced: %s", text)
		PrintAlerts(a, []api.Alert{{Severity: api.SeverityWarning, Message: text, Hint: text}})
		if err := a.Table(nil, [][]string{{"who", text}, {"what", "x"}}); err != nil {
			t.Fatal(err)
		}
		if all := out.String() + told.String(); strings.ContainsAny(all, "\x00\x1b\r\t\u202e\u2066") || !strings.Contains(out.String(), "\nwhat  x\n") {
			t.Errorf("a terminal gets %q", all)
		}
	}
}

func TestDrainPlanSaysHowToStopARunningJob(t *testing.T) {
	if got := renderDrain(api.DrainPlan{Node: "n1", Jobs: []string{"shop/report"}}); !strings.Contains(got, "kontiki jobs cancel shop report\n") {
		t.Error(got)
	}
}

func TestADrainWaitsWhileADatabaseHasNoPrimary(t *testing.T) {
	for _, noPrimary := range []bool{false, true} {
		moves := []api.DrainMove{{Project: "shop", Role: api.RoleStandby, NoPrimary: noPrimary}}
		if got := renderDrain(api.DrainPlan{Moves: moves}); onlyVolumes(moves) == noPrimary || strings.Contains(got, "has no primary") != noPrimary {
			t.Errorf("the drain ends (%t) with the plan %s", onlyVolumes(moves), got)
		}
	}
}
