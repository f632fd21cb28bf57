package groups

import (
	"context"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/failover"
	"kontiki/internal/peer"
)

// linkAt returns a Link to members that are all stopped in the given epoch.
func (c cluster) linkAt(epoch uint32) *Link {
	g := c.Group()
	return &Link{Replica: c.FSM, Peers: func(_ context.Context, node string, _ peer.Call, out any) error {
		*out.(*map[string]Observation) = map[string]Observation{g.ID: {Report: failover.Report{Group: g.ID, Member: g.MemberOn(node).Name, Epoch: epoch, Role: failover.Stopped}}}
		return nil
	}}
}

func TestAStateThatIsOlderThanTheDatabaseIsReported(t *testing.T) {
	const older = "is older than the database"
	c := failedOver(t, 3)
	s, g := c.State(), c.Group()
	link := c.linkAt(g.Epoch + 1)
	for _, m := range link.Status(t.Context(), s, g).Members {
		if !strings.Contains(m.Activity, older) || !strings.Contains(m.Problem, "restore that snapshot") {
			t.Errorf("the member is %+v", m)
		}
	}
	if _, err := link.PlanPromotion(t.Context(), g); err == nil || !strings.Contains(errs.From(err).Message, older) {
		t.Errorf("a promotion returns %v", err)
	}

	c.Fence() // the caller's state is now outdated, but the cluster's is not
	for _, m := range link.Status(t.Context(), s, g).Members {
		if m.Problem != "" {
			t.Errorf("during a failover, the member is %+v", m)
		}
	}
}

// These are the documented steps for a database that is newer than the cluster's state. None requires a running member.
func TestAStoppedDatabaseGetsANewGroupFromAStandbysVolume(t *testing.T) {
	c := cluster{fsmtest.NewReplicated(t, 3), t}
	c.mustDeploy(replicated("1", "1"))
	c.Protect("n2", "n3")
	old := c.Group().ID
	restore := func(snapshot fsm.Body) {
		t.Helper()
		c.Must(t, snapshot)
		v, id := c.State().VolumeSnapshot("shop", c.State().Project("shop").LastSnapshot), fsm.NewID()
		c.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.RestoreStart{ID: id, Project: "shop", Snapshot: v.Number})
		for r := c.State().Project("shop").Restore; r.Active(); r = c.State().Project("shop").Restore {
			c.Repair()
			c.Must(t, fsm.RestoreReport{Project: "shop", ID: id, Phase: r.Phase})
		}
		if r := c.State().Project("shop").Restore; r.Phase != fsm.RestoreComplete {
			t.Fatalf("the restore is %+v", r)
		}
	}
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	c.Repair()
	restore(fsm.SnapshotCreate{Project: "shop"})
	c.want("", "n1", "n2 n3")
	v := c.State().Project("shop").StaleVolumes[0]
	restore(fsm.StaleVolumeSnapshot{Project: "shop", Name: v.Name, Node: v.Node, Generation: v.Generation})
	id := fsm.NewID()
	c.Must(t, fsm.ProjectStart{ID: id, Project: "shop"})
	if d := c.Advance(id, nil, nil); d.Status != fsm.StatusActive || c.Group() == nil || c.Group().ID == old {
		t.Errorf("the start is %s with the group %+v: %+v", d.Status, c.Group(), d.Failure)
	}
}
