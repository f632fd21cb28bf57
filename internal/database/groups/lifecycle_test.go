package groups

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/failover"
	"kontiki/internal/network"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// cluster checks how the state machine, the reconciler and the network plan treat a group.
type cluster struct {
	*fsmtest.Replicated
	t *testing.T
}

func replicated(web, db string) []fsm.Service {
	return fsmtest.PostgresServices(fsm.PostgresReplicated, web, db)
}

// failedOver returns a cluster whose database was created on n1, and now has its primary on n2 and standbys on n1 and n3.
func failedOver(t *testing.T, nodes int) cluster {
	c := cluster{fsmtest.NewReplicated(t, nodes), t}
	c.mustDeploy(replicated("1", "1"))
	c.Protect("n2", "n3")
	c.Fence()
	c.Promote("n2")
	return c
}

func (c cluster) mustDeploy(services []fsm.Service) *fsm.Deployment {
	c.t.Helper()
	d := c.Deploy(services)
	if d.Status != fsm.StatusActive {
		c.t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
	}
	return d
}

// want compares the database's containers, its recorded volume and its stale volumes, each as a list of nodes.
func (c cluster) want(containers, recorded, stale string) {
	c.t.Helper()
	var got [3][]string
	if w := c.Workload("db"); w != nil {
		for _, i := range w.Instances {
			got[0] = append(got[0], i.Node)
		}
	}
	p := c.State().Project("shop")
	for _, r := range p.Volumes {
		got[1] = append(got[1], r.Node+strings.Repeat("!", min(1, len(r.Missing))))
	}
	for _, v := range p.StaleVolumes {
		got[2] = append(got[2], v.Node)
	}
	slices.Sort(got[2])
	if want := fmt.Sprintf("[[%s] [%s] [%s]]", containers, recorded, stale); fmt.Sprint(got) != want {
		c.t.Fatalf("the containers, volumes and stale volumes are on %v, want %s", got, want)
	}
}

func (c cluster) refuses(b fsm.Body, text string) {
	c.t.Helper()
	if err := c.Try(b); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Errorf("%s returned %v, want an error with %q", b.Kind(), err, text)
	}
}

// plan returns the reconciler's commands of one type.
func plan[T fsm.Body](c cluster) (out []T) {
	o := reconcile.Observation{Silent: map[string]time.Duration{}, Leaving: map[string]time.Duration{}}
	for n := range c.State().Nodes() {
		o.Silent[n.ID], o.Leaving[n.ID] = map[fsm.NodeState]time.Duration{fsm.NodeAway: 10 * time.Second, fsm.NodeLost: time.Hour}[n.State], time.Hour
	}
	for _, b := range reconcile.Plan(c.State(), o) {
		if match, ok := b.(T); ok {
			out = append(out, match)
		}
	}
	return out
}

func (c cluster) wishes(absent map[string]time.Duration) failover.Wishes {
	return Wishes(c.State(), c.Group(), func() map[string]placement.Host { return nil }, absent)
}

func (c cluster) wantWishes(absent map[string]time.Duration, want string) {
	c.t.Helper()
	w := c.wishes(absent)
	if got := fmt.Sprintf("{%v %v}", w.Leave, w.Join); got != want {
		c.t.Errorf("the wishes are %s, want %s", got, want)
	}
}

func (c cluster) address(node string) netip.Addr {
	_, addr := c.State().MemberContainer(c.Group(), node)
	return addr
}

func TestTheServiceAddressLeadsToThePrimaryOrNothing(t *testing.T) {
	c := failedOver(t, 3)
	want := func(primary string) {
		t.Helper()
		p := network.PlanFor(c.State(), "n1")
		for _, w := range p.Workloads {
			i := slices.IndexFunc(w.Services, func(s network.Service) bool { return s.Name == "db" })
			if got := w.Services[i].Backends; primary == "" && len(got) > 0 || primary != "" && !slices.Equal(got, []netip.Addr{c.address(primary)}) {
				t.Errorf("with the primary on %q, the backends are %v", primary, got)
			}
		}
		for _, m := range c.Group().Members {
			if slices.Contains(p.Standbys, c.address(m.Node)) == (m.Node == primary) {
				t.Errorf("with the primary on %q, connections are reset to %v; %s has %s", primary, p.Standbys, m.Node, c.address(m.Node))
			}
		}
	}
	want("n2")
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost}) // only its node process may be down
	want("n2")
	c.Fence()
	want("")
	c.Promote("n3")
	want("n3")
}

func TestOnlyThePrimarysVolumeIsRecorded(t *testing.T) {
	c := failedOver(t, 4)
	c.want("n1 n2 n3", "n2", "")
	s := c.State()
	for _, node := range []string{"n1", "n3"} {
		if s.IsStray(fsm.VolumeStray{Project: "shop", Name: "data", Node: node, Generation: c.Group().MemberOn(node).Generation}) {
			t.Errorf("the standby's volume on %s counts as stray", node)
		}
	}
	if s.CheckVolumePlacement(c.Workload("db"), "n4") == nil {
		t.Error("the database may start on a node without a member")
	}
	if plans := s.PlanFailovers("n2"); len(plans) > 0 {
		t.Errorf("the primary's volume would fail over from a snapshot: %+v", plans)
	}
	c.refuses(fsm.MoveStart{ID: fsm.NewID(), Project: "shop", Service: "db", To: "n4"}, "replicates it")
	c.refuses(fsm.MoveStart{ID: fsm.NewID(), Project: "shop", To: "n4"}, "no matching volume")
	c.refuses(fsm.ProjectConfigure{ID: fsm.NewID(), Project: "shop", Services: []fsm.ServiceUpdate{{Name: "db", Replicas: new(fsm.Replicas(2))}}}, "cannot be scaled")
	if orders := plan[fsm.RepairOrder](c); slices.ContainsFunc(orders, func(o fsm.RepairOrder) bool { return o.Deployment == c.Workload("db").ID }) {
		t.Errorf("the reconciler orders %+v", orders)
	}
}

func TestAnEmptyVolumeNeverReplacesAStandbysData(t *testing.T) {
	c := failedOver(t, 3)
	c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n2", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.Group().MemberOn("n2").Generation}}})
	c.want("n1 n2 n3", "n2!", "")
	c.refuses(fsm.VolumeAcceptEmpty{Project: "shop"}, "a standby has its data")
	c.Fence()
	c.Promote("n3")
	c.want("n1 n2 n3", "n3", "")
}

func TestAStoppedDatabaseStartsWithoutItsPrimarysVolume(t *testing.T) {
	c, id := failedOver(t, 3), fsm.NewID()
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	c.Repair()
	c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n2", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.Group().MemberOn("n2").Generation}}})
	backup := fsm.KeptVolumes{Digest: "sha256:" + strings.Repeat("a", 64), Size: 1, Names: []string{"data"}, From: "n2", Holder: "n1"}
	c.refuses(fsm.VolumeRestore{Project: "shop", Data: backup}, "a standby has its data")
	c.Must(t, fsm.ProjectStart{ID: id, Project: "shop"})
	c.Advance(id, nil, nil)
	c.Fence()
	c.Promote("n3")
	c.want("n1 n3", "n3", "")
}

func TestAnAutomaticRollbackKeepsReplication(t *testing.T) {
	c, id := cluster{fsmtest.NewReplicated(t, 3), t}, fsm.NewID()
	c.mustDeploy(fsmtest.PostgresServices("", "1", "1"))
	failed := c.mustDeploy(replicated("2", "1"))
	c.Protect("n2", "n3")
	db := c.Workload("db")
	c.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", From: failed.ID, Automatic: true})
	if d := c.Advance(id, nil, nil); d.Status != fsm.StatusActive || c.Workload("db").ID != db.ID || c.Group() == nil {
		t.Errorf("the rollback is %s, and the group is %+v", d.Status, c.Group())
	}
}

func TestEndingReplicationKeepsThePrimarysVolume(t *testing.T) {
	for _, how := range []string{"deployment", "rollback"} {
		c := cluster{fsmtest.NewReplicated(t, 3), t}
		plain := c.mustDeploy(fsmtest.PostgresServices("", "1", "1"))
		c.mustDeploy(replicated("1", "1"))
		if g := c.Group(); g.PrimaryNode() != "n1" || g.Members[0].Generation != 0 {
			t.Fatalf("the existing volume was not adopted: %+v", g)
		}
		c.Protect("n2", "n3")
		c.Fence()
		c.Promote("n2")
		if id := fsm.NewID(); how == "rollback" {
			c.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", Target: plain.ID, ConfirmStateful: true})
			c.Advance(id, nil, nil)
		} else {
			c.mustDeploy(fsmtest.PostgresServices("", "1", "2"))
		}
		c.want("n2", "n2", "n1 n3")
		if c.Group() != nil || c.Workload("db").Replicated() {
			t.Errorf("after the %s, the group is %+v", how, c.Group())
		}
		c.mustDeploy(replicated("1", "3"))
		c.want("n2", "n2", "n1 n3")
	}
}

func TestReplicationEndsOnlyOnTheCurrentPrimary(t *testing.T) {
	c := failedOver(t, 3)
	var next *fsm.Deployment
	c.Advance(c.Create(), fsmtest.PostgresServices("", "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		next = w
		return w.Phase == fsm.PhaseCopyingFiles
	})
	c.Fence()
	c.refuses(fsm.DatabaseDissolve{Deployment: next.ID, Node: "n2"}, "no primary")
	c.Promote("n3")
	c.refuses(fsm.DatabaseDissolve{Deployment: next.ID, Node: "n2"}, "is on node n3")
	if c.State().CheckVolumePlacement(next, "n2") == nil {
		t.Error("an ordinary container may start on a standby's volume")
	}
}

func TestAFailedChangeOfModeIsUndone(t *testing.T) {
	for _, from := range []fsm.PostgresMode{"", fsm.PostgresReplicated} {
		c, to, node, stale := cluster{fsmtest.NewReplicated(t, 3), t}, fsm.PostgresReplicated, "n1", ""
		if from == "" {
			c.mustDeploy(fsmtest.PostgresServices("", "1", "1"))
		} else {
			c, to, node, stale = failedOver(t, 3), "", "n2", "n1 n3"
		}
		id := c.Create()
		c.Advance(id, fsmtest.PostgresServices(to, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })
		c.Must(t, fsm.DeploymentCancel{ID: id})
		c.Repair()
		c.want(node, node, stale)
		if g := c.Group(); (g == nil) != (from == "") || g != nil && g.PrimaryNode() != node {
			t.Errorf("back in mode %q, the group is %+v", from, g)
		}
	}
}

func TestALiveDatabaseWithoutAGroupIsAdoptedAgain(t *testing.T) {
	c := failedOver(t, 3)
	services, id := replicated("1", "2"), c.Create()
	services[1].Spec.Container.Volumes[0].Name = "other"
	c.Advance(id, services, func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
	c.Must(t, fsm.DatabaseDissolve{Deployment: fsm.ChildID(id, "db"), Node: "n1"}, fsm.DeploymentCancel{ID: id})
	c.Repair()
	for _, o := range plan[fsm.RepairOrder](c) {
		c.Must(t, o)
	}
	c.Repair()
	if g := c.Group(); g == nil || g.PrimaryNode() != "n2" {
		t.Errorf("the group is %+v", g)
	}
}

func TestAPreviewGetsOneServer(t *testing.T) {
	c, id := failedOver(t, 3), fsm.NewID()
	group, live := *c.Group(), c.State().ActiveOf(c.State().Project("shop"))
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Preview: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"}, Source: live.Source})
	d := c.Advance(id, replicated("1", "1"), nil)
	if w := c.State().Workload(d, "db"); d.Status != fsm.StatusPreview || w.Replicated() || len(w.Instances) != 1 || c.Group().ModifyIndex != group.ModifyIndex {
		t.Errorf("the preview is %s, and its database is %+v", d.Status, w)
	}
	c.want("n1 n2 n3", "n2", "")
}

func TestAnUpdateReplacesThePrimaryLast(t *testing.T) {
	c := failedOver(t, 3)
	group := c.Group().ID
	var order []string
	d := c.Advance(c.Create(), replicated("1", "2"), func(w *fsm.Deployment, r fsm.StepReport) bool {
		if w.Phase != fsm.PhaseCopyingFiles {
			return false
		}
		order = append(order, fmt.Sprint(r.Node, c.wishes(nil).Leave))
		return false
	})
	if got := strings.Join(order, " "); d.Status != fsm.StatusActive || got != "n3[] n1[] n2[n2]" || c.Group().ID != group { // n3 is not known to be healthy
		t.Errorf("the deployment is %s after the steps %s", d.Status, got)
	}
	c.want("n1 n2 n3", "n2", "")
	if w, _ := c.State().MemberContainer(c.Group(), "n2"); w.ID != c.Workload("db").ID {
		t.Errorf("the route leads to deployment #%d", w.Number)
	}
}

func TestAFailedUpdateKeepsServingUntilItIsReverted(t *testing.T) {
	c := failedOver(t, 3)
	live, id := c.Workload("db"), c.Create()
	c.Advance(id, replicated("1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })
	updated := c.address("n2")
	c.Must(t, fsm.DeploymentCancel{ID: id})
	o := reconcile.Observation{Inventories: map[string]inventory.Report{"n2": {Holdings: []inventory.Holding{
		{Project: "shop", Deployment: live.ID, Release: true, Current: true, Webroot: true, Container: &inventory.Container{State: "missing"}}}}}}
	for _, b := range reconcile.Plan(c.State(), o) {
		if note, ok := b.(fsm.HealthNote); ok && slices.ContainsFunc(note.Instances, func(i fsm.InstanceNote) bool { return i.Status == fsm.HealthUnhealthy }) {
			t.Errorf("the primary counts as missing: %+v", note)
		}
	}
	for _, node := range []string{"n1", "n3"} {
		c.wantWishes(nil, "{[] []}")
		for _, r := range slices.Collect(c.State().PendingRepairs(node)) {
			c.Must(t, fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt})
		}
		if w, _ := c.State().MemberContainer(c.Group(), node); w.ID != live.ID || c.address("n2") != updated {
			t.Errorf("%s has the container of %s, and the primary's address is %s, want %s", node, w.ID, c.address("n2"), updated)
		}
	}
	c.wantWishes(nil, "{[n2] []}")
	c.Repair()
	c.wantWishes(nil, "{[] []}")
	c.want("n1 n2 n3", "n2", "")
}

func TestAFailedUpdateLeavesAPrimaryThatItDidNotReplace(t *testing.T) {
	c := failedOver(t, 3)
	id := c.Create()
	c.Advance(id, replicated("1", "2"), func(w *fsm.Deployment, r fsm.StepReport) bool {
		return w.Phase == fsm.PhaseCopyingFiles && r.Node == "n2"
	})
	c.Must(t, fsm.DeploymentCancel{ID: id})
	if starting, waiting := c.State().RevertOrder(c.Group()); fmt.Sprint(starting, waiting) != "[n2] [n1 n3]" {
		t.Errorf("%v are starting, and %v are waiting", starting, waiting)
	}
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	if _, waiting := c.State().RevertOrder(c.Group()); fmt.Sprint(waiting) != "[n3]" {
		t.Errorf("while n1 is away, %v are waiting", waiting)
	}
	c.wantWishes(nil, "{[] []}")
}

func TestAnUpdateDoesNotPromoteAMemberThatItSkips(t *testing.T) {
	c := failedOver(t, 3)
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeAway})
	c.Advance(c.Create(), replicated("1", "2"), func(w *fsm.Deployment, r fsm.StepReport) bool {
		return w.Phase == fsm.PhaseCopyingFiles && r.Node == "n2"
	})
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	c.wantWishes(nil, "{[n2 n3] []}")
}

func TestAnUpdateTakesBackTheMembersThatItNeeds(t *testing.T) {
	for _, test := range []struct{ away, returns, targets string }{
		{"n2", "n2", "n1 n2 n3"}, // the primary
		{"n3", "n3", "n1 n2"},
		{"n1 n3", "n3", "n2 n3"},
	} {
		c := failedOver(t, 3)
		id := c.Create()
		c.Advance(id, replicated("1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
		set := func(state fsm.NodeState, nodes string) {
			for node := range strings.FieldsSeq(nodes) {
				c.Must(t, fsm.NodeStatus{ID: node, State: state})
			}
			for _, b := range plan[fsm.DeploymentAssign](c) {
				c.Must(t, b)
			}
		}
		set(fsm.NodeAway, test.away)
		set(fsm.NodeReady, test.returns)
		if got := strings.Join(c.State().Deployment(fsm.ChildID(id, "db")).Targets, " "); got != test.targets || len(plan[fsm.DeploymentAssign](c)) > 0 {
			t.Errorf("%+v: the targets are %s", test, got)
		}
	}
}

func TestDeploymentsSucceedWhileAMemberIsDown(t *testing.T) {
	c := failedOver(t, 3)
	id := c.Create()
	c.Advance(id, replicated("1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeAway})
	c.Must(t, plan[fsm.DeploymentAssign](c)[0])
	c.Advance(id, nil, nil)
	c.want("n1 n2", "n2", "")
	c.mustDeploy(replicated("2", "2"))
	c.mustDeploy(replicated("2", "3"))

	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	c.Repair()
	for _, o := range plan[fsm.RepairOrder](c) {
		c.Must(t, o)
	}
	c.Repair()
	c.want("n1 n2 n3", "n2", "")
}

func TestAnUpdateStopsAtAMemberThatFails(t *testing.T) {
	c := failedOver(t, 3)
	c.Advance(c.Create(), replicated("1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
	c.Must(t, fsm.DatabaseSuspend{Group: c.Group().Ref(), Member: "m3", Discard: true, Reason: "PostgreSQL exits repeatedly"})
	if failed := plan[fsm.DeploymentFail](c); len(failed) != 1 || len(plan[fsm.DeploymentAssign](c)) > 0 {
		t.Errorf("the update continues; the failures are %+v", failed)
	}
}

func TestStopAndStartKeepTheGroup(t *testing.T) {
	c := failedOver(t, 3)
	group, id := c.Group().ID, fsm.NewID()
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	c.Repair()
	c.want("", "n2", "")
	c.Must(t, fsm.ProjectStart{ID: id, Project: "shop"})
	c.Advance(id, nil, nil)
	c.want("n1 n2 n3", "n2", "")
	if c.Group().ID != group {
		t.Error("the group was replaced")
	}
}

func TestARestoreStartsANewGroup(t *testing.T) {
	c := failedOver(t, 3)
	c.Must(t, fsm.SnapshotCreate{Project: "shop"})
	v := c.State().VolumeSnapshots("shop")
	if len(v) != 1 || v[0].Node != "n2" {
		t.Fatalf("the snapshots are %+v", v)
	}
	c.Must(t, fsm.SnapshotReport{Ref: v[0].Ref(), Root: "sha256:" + strings.Repeat("a", 64)})

	c.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1})
	c.Fence()
	c.Promote("n3")
	if r := c.State().Project("shop").Restore; r.Phase != fsm.RestoreFailed {
		t.Fatalf("after a failover, the restore on %s is %s", r.Node, r.Phase)
	}
	if c.State().LatestSnapshot("shop", "data", "n3") == nil {
		t.Error("the snapshot did not follow the primary")
	}

	group, id := c.Group().ID, fsm.NewID()
	c.refuses(fsm.RestoreStart{ID: id, Project: "shop", Snapshot: 1, To: "n1"}, "replicates it")
	c.Must(t, fsm.RestoreStart{ID: id, Project: "shop", Snapshot: 1})
	for r := c.State().Project("shop").Restore; r.Active(); r = c.State().Project("shop").Restore {
		if r.Phase == fsm.RestoreWriting && c.Group() != nil {
			t.Fatal("the group outlives its primary's data")
		}
		c.Repair()
		c.Must(t, fsm.RestoreReport{Project: "shop", ID: id, Phase: r.Phase})
	}
	c.Advance(id, nil, nil)
	c.want("n3", "n3", "n1 n2")
	if g := c.Group(); g.ID == group || len(g.Members) != 1 {
		t.Errorf("the group is %+v", g)
	}
	c.Protect("n1", "n2")
	for _, v := range c.State().Project("shop").StaleVolumes {
		if c.Group().MemberOn(v.Node).Generation <= v.Generation {
			t.Errorf("the new member on %s has the volume of the old group", v.Node)
		}
	}
}

func TestMembersAreReplaced(t *testing.T) {
	c := failedOver(t, 4)
	c.wantWishes(map[string]time.Duration{"m3": 4 * time.Minute}, "{[] []}")
	c.wantWishes(map[string]time.Duration{"m3": 5 * time.Minute}, "{[] [{m3 n4 0}]}")
	c.Must(t, fsm.NodeDrain{ID: "n2"})
	c.wantWishes(nil, "{[n2] [{m2 n4 0}]}")
	c.wantWishes(map[string]time.Duration{"m3": time.Hour}, "{[n2] [{m3 n4 0}]}")
	c.Fence()
	c.Promote("n1")
	c.Must(t, fsm.DatabaseJoin{Group: c.Group().Ref(), Replaces: "m2", Node: "n4"})
	c.Promote("n1")
	c.Repair()
	c.want("n1 n3 n4", "n1", "n2")
	c.wantWishes(nil, "{[] []}")

	c.Must(t, fsm.DatabaseSuspend{Group: c.Group().Ref(), Member: "m4", Discard: true})
	c.wantWishes(nil, "{[] [{m4 n4 2}]}")
	c.Must(t, fsm.DatabaseJoin{Group: c.Group().Ref(), Replaces: "m4", Node: "n4", Generation: 2})
	if now := c.State().Project("shop").VolumeGeneration("data", "n4"); now != 2 || len(slices.Collect(c.State().PendingRepairs("n4"))) != 1 {
		t.Errorf("n4 has generation %d, and no order to replace its container", now)
	}
	c.want("n1 n3 n4", "n1", "n2 n4")
}

func TestAPrimaryOutlivesItsNodeProcessForAWhile(t *testing.T) {
	for name, test := range map[string]struct {
		second   failover.Report // the first standby is streaming
		failover bool
	}{
		"streaming": {failover.Report{Ready: true}, true},
		"cut off":   {failover.Report{Silence: time.Minute}, true},
		"disk full": {failover.Report{Silence: time.Minute, DiskFull: true}, false},
	} {
		c, w, now := failedOver(t, 3), &watch{}, time.Now()
		g := c.Group()
		for _, after := range []time.Duration{0, 4 * time.Minute, 5 * time.Minute} {
			for node, r := range map[string]failover.Report{"n1": {Ready: true}, "n3": test.second} {
				r.Group, r.Member, r.Epoch, r.Role = g.ID, g.MemberOn(node).Name, g.Epoch, failover.Standby
				w.observe(g, node, map[string]Observation{g.ID: {Report: r}}, now.Add(after))
			}
			decision := w.decide(c.State(), g, func() map[string]placement.Host { return nil }, now.Add(after))
			if _, fences := decision.(fsm.DatabaseFence); fences != (test.failover && after == 5*time.Minute) || !fences && decision != nil {
				t.Errorf("%s: after %s, the decision is %+v", name, after, decision)
			}
		}
	}
}

func TestANodeLeavesAfterTheSwitchover(t *testing.T) {
	c := failedOver(t, 3)
	for b := range c.State().Blobs() {
		c.Must(t, fsm.BlobHeld{Digest: b.Digest, Size: b.Size, Node: "n3"})
	}
	c.Must(t, fsm.NodeRemove{ID: "n2"})
	c.want("n1 n2 n3", "n2", "")
	c.wantWishes(nil, "{[n2] []}")
	if len(plan[fsm.NodeLeft](c)) > 0 {
		t.Error("the node leaves with the primary")
	}
	c.Fence()
	c.Promote("n3")
	c.noteHealth(fsm.HealthHealthy, "n1", "n3")
	c.Must(t, plan[fsm.NodeLeft](c)[0])
	c.want("n1 n3", "n3", "")
}

func TestANodeStaysWithOneOfTheLastTwoCopies(t *testing.T) {
	c := failedOver(t, 4)
	for b := range c.State().Blobs() {
		c.Must(t, fsm.BlobHeld{Digest: b.Digest, Size: b.Size, Node: "n2"})
	}
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	c.Repair()
	c.Must(t, fsm.NodeRemove{ID: "n1"})
	c.Must(t, plan[fsm.NodeLeft](c)[0])
	c.Must(t, fsm.NodeRemove{ID: "n3"})
	if left := plan[fsm.NodeLeft](c); len(left) > 0 {
		t.Errorf("%+v leaves one copy", left)
	}
}

func TestAVolumeIsMissingIfNoStandbyHasItsData(t *testing.T) {
	c := cluster{fsmtest.NewReplicated(t, 3), t}
	c.mustDeploy(replicated("1", "1"))
	c.Must(t, fsm.DatabaseJoin{Group: c.Group().Ref(), Node: "n2"})
	c.Repair()
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"})
	c.want("n2", "n1!", "")
	c.Must(t, fsm.VolumeAcceptEmpty{Project: "shop"})
	c.want("", "", "n2")
}

func TestADatabaseThatIsLostBeforeItsStandbysHaveDataIsRestored(t *testing.T) {
	c := cluster{fsmtest.NewReplicated(t, 3), t}
	c.mustDeploy(replicated("1", "1"))
	c.Must(t, fsm.SnapshotCreate{Project: "shop"})
	v := c.State().VolumeSnapshots("shop")[0]
	c.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n2"})
	c.Must(t, fsm.DatabaseJoin{Group: c.Group().Ref(), Node: "n2"})
	c.Repair()
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	if f := c.State().PlanFailovers("n1"); len(f) != 1 || f[0].Refused == nil || !strings.Contains(f[0].Refused.Hint, "kontiki peers remove n1") {
		t.Errorf("the failover's plan is %+v", f)
	}
	id := fsm.NewID()
	c.Must(t, fsm.NodeRemove{ID: "n1"}, fsm.RestoreStart{ID: id, Project: "shop", Snapshot: 1})
	c.Must(t, fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreVerifying})
	c.Repair()
	c.Must(t, fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreStopping, Existing: []string{"data"}}) // the standby's partial copy
	if r := c.State().Project("shop").Restore; !r.Substitute || !slices.Equal(c.State().VolumeSnapshot("shop", r.Previous).Discarded, r.Volumes) {
		t.Errorf("the standby's files count as the volume's data: %+v", r)
	}
}

// A restored cluster removes all former nodes, and then restores the data of each missing volume.
func TestWithoutMembersOnlyThePrimarysVolumeIsMissing(t *testing.T) {
	for _, order := range [][]string{{"n1", "n2", "n3"}, {"n2", "n3", "n1"}, {"n3", "n1", "n2"}} {
		c := failedOver(t, 4)
		for _, node := range order {
			c.Must(t, fsm.NodeStatus{ID: node, State: fsm.NodeLost}, fsm.NodeRemove{ID: node})
		}
		c.want("", "n2!", "")
		if c.Group() != nil || c.State().CheckVolumePlacement(c.Workload("db"), "n4") == nil {
			t.Errorf("after the removal of %v, the database could start empty; its group is %+v", order, c.Group())
		}
	}
}

func TestDeletionTrashesThePrimarysVolumeAsTheProjects(t *testing.T) {
	c := failedOver(t, 3)
	c.Must(t, fsm.ProjectDelete{Name: "shop"})
	trash := c.State().Trash()
	for _, e := range trash {
		if (e.Reason == fsm.TrashedWithProject) != (e.Node == "n2") {
			t.Errorf("the entry on %s has the reason %q", e.Node, e.Reason)
		}
	}
	if len(trash) != 3 || c.Group() != nil {
		t.Errorf("the trash has %d entries, and the group is %+v", len(trash), c.Group())
	}
}

func TestRemovingTheServiceEndsItsGroup(t *testing.T) {
	c := failedOver(t, 3)
	c.mustDeploy(replicated("2", "1")[:1])
	c.want("", "n2", "n1 n3")
	c.mustDeploy(replicated("2", "1"))
	c.want("n2", "n2", "n1 n3")
}

func TestHealthSaysWhetherWritesWork(t *testing.T) {
	c := failedOver(t, 5)
	note := fsm.HealthNote{Deployment: c.Workload("db").ID, Status: fsm.HealthHealthy}
	for _, m := range c.Group().Members {
		note.Instances = append(note.Instances, fsm.InstanceNote{Node: m.Node, Status: fsm.HealthHealthy})
	}
	c.Must(t, note)
	want := func(status fsm.HealthStatus, reason string) {
		t.Helper()
		for _, n := range plan[fsm.HealthNote](c) {
			c.Must(t, n)
		}
		if got := c.Workload("db").Health; got.Status != status || !strings.Contains(got.Reason, reason) {
			t.Errorf("the database is %s: %s", got.Status, got.Reason)
		}
		if got := c.State().Project("shop").Health; !status.Serving() && got.Status != status { // although web declares no dependency
			t.Errorf("the project is %s: %s", got.Status, got.Reason)
		}
	}
	want(fsm.HealthHealthy, "")
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	want(fsm.HealthDegraded, "member m1 on n1")
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost})
	want(fsm.HealthUnhealthy, "writes are blocked")
	c.Fence()
	want(fsm.HealthUnhealthy, "no primary")
}

func TestStatusCountsOnlyCurrentReports(t *testing.T) {
	c := failedOver(t, 3)
	g := c.Group()
	for _, test := range []struct {
		ready               string
		epoch               uint32
		writable, protected bool
	}{{"n1 n2 n3", g.Epoch, true, true}, {"n2 n3", g.Epoch, true, false}, {"n1 n3", g.Epoch, true, false}, {"n2", g.Epoch, false, false}, {"n1 n2 n3", g.Epoch - 1, false, false}} {
		monitor, now := new(failover.Monitor), time.Now()
		for _, m := range g.Members {
			monitor.Observe(g, m.Node, failover.Report{Group: g.ID, Member: m.Name, Epoch: test.epoch, Ready: strings.Contains(test.ready, m.Node)}, now)
		}
		r := describe(g, monitor, now)
		if r.Writable != test.writable || r.Protected != test.protected || r.Primary != "n2" {
			t.Errorf("%+v: the status is %+v", test, r)
		}
	}
}

func TestRefusals(t *testing.T) {
	host := func(readOnly bool) *fsm.Compose {
		return &fsm.Compose{Worker: true, Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/wal", Target: "/wal", ReadOnly: readOnly}}}
	}
	for text, change := range map[string]func(web, db *fsm.Spec){
		"": func(_, db *fsm.Spec) {
			db.Container.Compose, db.Container.Command = host(true), []string{"postgres", "-c", "fsync=on", "--port=5432"}
		},
		"cannot be scaled":       func(_, db *fsm.Spec) { db.Replicas = 2 },
		"cannot share a volume":  func(_, db *fsm.Spec) { db.Container.Overlap = true },
		"with service web":       func(web, db *fsm.Spec) { web.Container.Volumes = db.Container.Volumes },
		"cannot write to":        func(_, db *fsm.Spec) { db.Container.Compose = host(false) },
		"fsync=off":              func(_, db *fsm.Spec) { db.Container.Command = []string{"sh", "-c", "exec postgres -c 'FSYNC=off'"} },
		"synchronous_commit=off": func(_, db *fsm.Spec) { db.Container.Command = []string{"--synchronous-commit=off"} },
		"archive_mode=on":        func(_, db *fsm.Spec) { db.Container.Command = []string{"-c", "archive_mode=on"} },
		"port=5433":              func(_, db *fsm.Spec) { db.Container.Command = []string{"postgres", "-p", "5433"} },
		"exactly one": func(_, db *fsm.Spec) {
			db.Container.Volumes = append(db.Container.Volumes, fsm.Volume{Name: "more", Path: "/z"})
		},
	} {
		services := replicated("1", "1")
		change(&services[0].Spec, &services[1].Spec)
		if err := fsm.CheckServices(services); (err == nil) != (text == "") || err != nil && (!strings.Contains(err.Error(), text) || errs.From(err).Hint == "") {
			t.Errorf("got %v, want %q and a hint", err, text)
		}
	}
	c := cluster{fsmtest.NewReplicated(t, 2), t}
	if d := c.Deploy(replicated("1", "1")); d.Failure == nil || !strings.Contains(d.Failure.Message, "three nodes") || c.Group() != nil {
		t.Errorf("on two nodes, the deployment is %s: %+v", d.Status, d.Failure)
	}
}

// startRestore restores a new snapshot of the database, until its services are stopped.
func (c cluster) startRestore() (id string) {
	id = fsm.NewID()
	c.Must(c.t, fsm.SnapshotCreate{Project: "shop"})
	v := c.State().VolumeSnapshot("shop", c.State().Project("shop").LastSnapshot)
	c.Must(c.t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.RestoreStart{ID: id, Project: "shop", Snapshot: v.Number},
		fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreVerifying})
	c.Repair()
	return id
}

func TestADatabaseContinuesOnAStandbyIfItsRestoreLosesTheNode(t *testing.T) {
	for _, event := range []fsm.Body{fsm.NodeStatus{ID: "n2", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n2"}} {
		c := failedOver(t, 3)
		id := c.startRestore()
		c.Must(t, event)
		_ = c.Try(fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreStopping}) // refused if the node is lost
		if r := c.State().Project("shop").Restore; r.Phase != fsm.RestoreFailed || c.Group() == nil {
			t.Fatalf("after %+v, the restore is %+v", event, r)
		}
		if d := c.Advance(id, nil, nil); d.Status != fsm.StatusActive {
			t.Errorf("after %+v, the start is %s: %+v", event, d.Status, d.Failure)
		}
	}
}

func TestARestoreWaitsForItsNodeIfNoStandbyCanBePromoted(t *testing.T) {
	c := failedOver(t, 3)
	c.startRestore()
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeAway}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	if r := c.State().Project("shop").Restore; !r.Active() {
		t.Errorf("the restore is %+v", r)
	}
}

func TestAStoppedDatabaseIsSnapshottedWhileAStandbyIsDown(t *testing.T) {
	c := failedOver(t, 3)
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost}, fsm.ProjectStop{Project: "shop"})
	c.Repair()
	if got := c.State().SnapshotVolumes(c.State().Project("shop"), "n2"); !slices.Equal(got, []string{"data"}) {
		t.Errorf("a snapshot would have the volumes %v", got)
	}
}

func TestAFencedClusterDoesNotReplaceAnUnreachablePrimary(t *testing.T) {
	g, w, fenced := failedOver(t, 3).Group(), &watch{}, false
	l := &Leader{Fenced: func() bool { return fenced }}
	if l.yields(w, g) {
		t.Error("a cluster that is not fenced makes no decisions")
	}
	fenced = true
	for _, node := range []string{"n1", "n3", "n2"} {
		w.observe(g, node, map[string]Observation{g.ID: {Report: failover.Report{Group: g.ID, Member: g.MemberOn(node).Name, Epoch: g.Epoch}}}, time.Now().Add(time.Hour))
		if got := l.yields(w, g); got != (node != g.PrimaryNode()) {
			t.Errorf("after the report from %s, yields is %t", node, got)
		}
	}
}
