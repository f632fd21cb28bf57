package groups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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
	if _, _, err := link.PlanPromotion(t.Context(), g); err == nil || !strings.Contains(errs.From(err).Message, older) {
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

func TestTheLowDiskOfAMemberIsFound(t *testing.T) {
	c := failedOver(t, 3)
	g := c.Group()
	for _, low := range []string{"", "n3"} {
		link := &Link{Replica: c.FSM, Peers: func(_ context.Context, node string, _ peer.Call, out any) error {
			*out.(*map[string]Observation) = map[string]Observation{g.ID: {Report: failover.Report{Group: g.ID, Member: g.MemberOn(node).Name, Epoch: g.Epoch, DiskLow: node == low}}}
			return nil
		}}
		if got := link.LowDisk(t.Context(), g); got != low {
			t.Errorf("got %q, want %q", got, low)
		}
	}
}

func TestADatabaseWithoutWritesIsNotShownAsServing(t *testing.T) {
	for _, tt := range []struct {
		down, ready string
		want        fsm.HealthStatus
	}{{"", "n1 n2 n3", fsm.HealthHealthy}, {"n2", "n1 n3", fsm.HealthDegraded}, {"", "n1 n2", fsm.HealthDegraded}, {"n2", "", fsm.HealthUnhealthy},
		{"n1 n3", "", fsm.HealthUnhealthy}, {"n1 n3", "n2", fsm.HealthUnknown}, {"n2 n3", "", fsm.HealthUnknown}, {"n1 n2 n3", "", fsm.HealthUnknown}} {
		c := failedOver(t, 3)
		s, g := c.State(), c.Group()
		synctest.Test(t, func(t *testing.T) {
			var recovered atomic.Bool
			link := &Link{Replica: c.FSM, Peers: func(ctx context.Context, node string, q peer.Call, out any) error {
				if strings.Contains(tt.down, node) && !recovered.Load() {
					ctx, cancel := context.WithTimeout(ctx, q.Within)
					defer cancel()
					<-ctx.Done()
					return ctx.Err()
				}
				*out.(*map[string]Observation) = map[string]Observation{g.ID: {Report: failover.Report{Group: g.ID, Member: g.MemberOn(node).Name, Epoch: g.Epoch,
					Ready: strings.Contains(tt.ready, node) || recovered.Load()}}}
				return nil
			}}
			began := time.Now()
			var project *fsm.Project
			for range 5 { // as in one dashboard page
				project = link.Blocked(t.Context(), s, []*fsm.DatabaseGroup{g}).ConfirmProject(s.Project("shop"))
			}
			if waited := time.Since(began); waited > callTimeout || tt.want.Serving() && waited > 0 {
				t.Errorf("%+v: the checks wait %s for an unreachable node", tt, waited)
			}
			listed := tt.want
			if listed == fsm.HealthDegraded { // a list does not wait for every member
				listed = fsm.HealthHealthy
			}
			if r := link.Status(t.Context(), s, g); r.Health.Status != tt.want || project.Health.Status != listed {
				t.Errorf("%+v: the database is %+v, and the project %+v", tt, r.Health, project.Health)
			}
			synctest.Wait()
			recovered.Store(true)
			time.Sleep(skipFor)
			if blocked := link.Blocked(t.Context(), s, []*fsm.DatabaseGroup{g}); len(blocked) > 0 {
				t.Errorf("%+v: after the recovery, the database is %+v", tt, blocked)
			}
		})
		if stored := c.State().Project("shop").Health; stored.Status != fsm.HealthHealthy {
			t.Errorf("%+v: the stored health is %+v", tt, stored)
		}
	}
}

func TestARevertIsShownUntilItEnds(t *testing.T) {
	c := failedOver(t, 3)
	c.Repair()
	failed, live := c.CancelUpdate(), c.State().Project("shop").Active
	next := c.Create()
	want := func(progress, waitingFor string) {
		t.Helper()
		s := c.State()
		for _, id := range []string{failed, live} {
			if got := fmt.Sprint(s.WithServices(s.Deployment(id)).Reverting); got != "["+progress+"]" {
				t.Errorf("deployment #%d shows %s, want %s", s.Deployment(id).Number, got, progress)
			}
		}
		if got := s.WithServices(s.Deployment(next)).WaitingFor; got != waitingFor || (len(plan[fsm.DeploymentStart](c)) == 0) != (got != "") {
			t.Errorf("the next deployment waits for %q, want %q", got, waitingFor)
		}
	}
	const reverting, waitingFor = "reverting the members of service db after deployment #2 ", "service db to be reverted after deployment #2"
	want(reverting+"(3 remaining): the configuration of #2 is still running on n1, n3, n2", waitingFor)
	for _, r := range slices.Collect(c.State().PendingRepairs("n1")) {
		if r.Kind == fsm.RepairCleanup {
			c.Must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
		}
	}
	want(reverting+"(3 remaining): restarting on n1; the configuration of #2 is still running on n3, n2", waitingFor)
	c.RepairOn("n1")
	c.RepairOn("n3")
	want(reverting+"(1 remaining): the configuration of #2 is still running on n2", waitingFor)
	if got := c.wishes(nil).Reason; got != "switchover to revert the member on node n2 after deployment #2" {
		t.Errorf("the reason of the switchover is %q", got)
	}
	c.RepairOn("n2")
	want("", "")

	c.Must(t, fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "shop", Deployment: c.Workload("db").ID, Object: fsm.ObjectContainer})
	want("", "")
	c.Must(t, fsm.NodeDrain{ID: "n2"})
	if got := c.wishes(nil).Reason; got != "switchover because node n2 is being drained" {
		t.Errorf("the reason of the switchover is %q", got)
	}
}

func TestARevertOmitsTheMembersThatTheUpdateDidNotReach(t *testing.T) {
	c := failedOver(t, 3)
	c.Repair()
	id, reached := c.Create(), ""
	c.Advance(id, fsmtest.PostgresServices(fsm.PostgresReplicated, "1", id), func(w *fsm.Deployment, r fsm.StepReport) bool {
		if w.Service != "db" || w.Phase != fsm.PhaseCopyingFiles {
			return false
		}
		reached = cmp.Or(reached, r.Node)
		return r.Node != reached
	})
	c.Must(t, fsm.DeploymentCancel{ID: id})
	if r := c.State().RevertOf(c.Group()); r == nil || !slices.Equal(slices.Concat(r.Restarting, r.Waiting), []string{reached}) {
		t.Errorf("after the update of %s, the revert is %+v", reached, r)
	}
}

func TestAPrimaryThatShutsDownForASwitchoverAcceptsNoWrites(t *testing.T) {
	g, now := *failedOver(t, 3).Group(), time.Now()
	for phase, want := range map[fsm.GroupPhase]bool{fsm.GroupServing: true, fsm.GroupSwitching: false} {
		g.Phase = phase
		var monitor failover.Monitor
		for _, m := range g.Members {
			monitor.Observe(&g, m.Node, failover.Report{Group: g.ID, Member: m.Name, Epoch: g.Epoch, Ready: m.Name != g.Primary}, now)
		}
		if got := describe(&g, &monitor, now); got.Writable != want {
			t.Errorf("in phase %s, the status is %+v", phase, got)
		}
	}
}

// A promotion replays all received WAL. If the archive were compared with the replayed part, the refusal would suggest a recovery
// that discards the member's later commits.
func TestAForcedPromotionCountsTheWALThatIsNotReplayedYet(t *testing.T) {
	c := cluster{fsmtest.NewReplicated(t, 3), t}
	c.mustDeploy(replicated("1", "1"))
	c.Protect("n2", "n3")
	g := c.Group()
	link := &Link{Replica: c.FSM, Peers: func(_ context.Context, node string, _ peer.Call, out any) error {
		if node == "n2" {
			*out.(*map[string]Observation) = map[string]Observation{g.ID: {Report: failover.Report{Group: g.ID, Member: g.MemberOn(node).Name, Epoch: g.Epoch,
				Role: failover.Standby, Position: fsm.WALPosition{Timeline: g.Epoch, LSN: 100}, Received: 900}}}
		}
		return nil
	}}
	if _, position, err := link.PlanPromotion(t.Context(), g); err != nil || position != (fsm.WALPosition{Timeline: g.Epoch, LSN: 900}) {
		t.Errorf("the promotion continues from %s (%v)", position, err)
	}
}
