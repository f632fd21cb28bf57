package fsmtest

import (
	"context"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

// CheckPropose fails the test unless propose, backed by the real state machine, follows the contract of
// cluster.Cluster.Propose.
func CheckPropose(t *testing.T, propose func(context.Context, fsm.Command) (fsm.Result, error)) {
	t.Helper()
	name := strings.ToLower(fsm.NewID())
	for _, row := range []struct {
		says string
		code errs.Code
	}{{"takes effect", ""}, {"is refused", errs.Exists}} {
		cmd := fsm.NewCommand(fsm.ProjectCreate{Name: name}, "test")
		first, err := propose(t.Context(), cmd)
		if errs.CodeOf(err) != row.code || errs.CodeOf(refusal(first)) != row.code || first.Index == 0 { // the result may be marked as replayed, because a lost response between nodes causes a retry
			t.Errorf("a command that %s: %+v, %v", row.says, first, err)
		}
		again, err := propose(t.Context(), cmd)
		if errs.CodeOf(err) != row.code || errs.CodeOf(refusal(again)) != row.code || again.Index != first.Index || !again.Replayed {
			t.Errorf("a command that %s, repeated: %+v, %v; first result %+v", row.says, again, err, first)
		}
	}
	cmd := fsm.NewCommand(fsm.ProjectCreate{Name: name}, "test")
	cmd.Needs = fsm.LevelNewest + 1
	if r, err := propose(t.Context(), cmd); errs.CodeOf(err) != errs.UpgradePending || r.Index != 0 || r.Err != nil {
		t.Errorf("a command above the cluster's level: %+v, %v", r, err)
	}
}
