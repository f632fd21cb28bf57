package groups

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
)

// stop stops the project. Its blobs get a copy on every node, so that they delay no removal.
func (c cluster) stop() {
	c.t.Helper()
	c.spreadBlobs()
	c.Must(c.t, fsm.ProjectStop{Project: "shop"})
	c.Repair()
}

func (c cluster) spreadBlobs() {
	c.t.Helper()
	for b := range c.State().Blobs() {
		for n := range c.State().Nodes() {
			c.Must(c.t, fsm.BlobHeld{Digest: b.Digest, Size: b.Size, Node: n.ID})
		}
	}
}

// lose removes nodes as the recovery of a cluster does.
func (c cluster) lose(nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		c.Must(c.t, fsm.NodeStatus{ID: node, State: fsm.NodeLost}, fsm.NodeRemove{ID: node})
	}
}

func TestTheLastCopyStaysInTheCluster(t *testing.T) {
	c := failedOver(t, 4)
	c.stop()
	c.Must(t, fsm.NodeRemove{ID: "n1"}, fsm.NodeLeft{ID: "n1"}, fsm.NodeRemove{ID: "n2"})
	c.refuses(fsm.NodeRemove{ID: "n3"}, "last available copy")
	if left := plan[fsm.NodeLeft](c); len(left) > 0 || c.Group() == nil {
		t.Errorf("%+v leave, and the group is %+v", left, c.Group())
	}
}

func TestALeavingNodeKeepsTheLastCopy(t *testing.T) {
	for _, held := range []string{"n2", "n3"} { // the primary and a standby
		c := failedOver(t, 4)
		c.stop()
		c.Must(t, fsm.NodeRemove{ID: held})
		c.lose(slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(node string) bool { return node == held })...)
		if left := plan[fsm.NodeLeft](c); len(left) > 0 || c.Group() == nil {
			t.Fatalf("%+v leave, and the group is %+v", left, c.Group())
		}
		c.want("", "n2", "")
		c.Must(t, fsm.NodeLeft{ID: held}) // it has become unreachable
		if c.want("", "n2!", ""); c.Group() != nil {
			t.Errorf("the group outlives its members: %+v", c.Group())
		}
	}
}

func TestReplicationDoesNotEndOnALeavingNode(t *testing.T) {
	c := failedOver(t, 4)
	id := c.Create()
	services := replicated("1", "2")
	services[1].Spec.Container.Postgres = ""
	c.Advance(id, services, func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
	c.Must(t, fsm.NodeRemove{ID: "n2"})
	c.refuses(fsm.DatabaseDissolve{Deployment: fsm.ChildID(id, "db"), Node: "n2"}, "is leaving")
}

func TestTheVolumeDoesNotChangeWhileThePrimaryLeaves(t *testing.T) {
	c := failedOver(t, 4)
	id, services := c.Create(), replicated("1", "2")
	services[1].Spec.Container.Volumes[0].Name = "other"
	c.Advance(id, services, func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
	c.Must(t, fsm.NodeRemove{ID: "n2"})
	c.refuses(fsm.DatabaseDissolve{Deployment: fsm.ChildID(id, "db"), Node: "n1"}, "is leaving")
}

func TestADatabaseIsNotDroppedWhileItsPrimaryLeaves(t *testing.T) {
	for _, kind := range []string{"compose file", "single container"} {
		for _, removal := range []fsm.Phase{fsm.PhaseBuilding, fsm.PhaseHealthCheck} {
			c := failedOver(t, 4)
			live, started := c.State().Project("shop").Active, false
			step := func(w *fsm.Deployment) {
				if w.Phase == removal && c.State().Node("n2").State != fsm.NodeLeaving {
					c.Must(t, fsm.NodeRemove{ID: "n2"})
				}
				started = started || w.Phase == fsm.PhaseCopyingFiles
			}
			deploy := func() *fsm.Deployment {
				if kind == "single container" {
					return c.Run(t, c.Create(), "n1", func(w *fsm.Deployment, _ *fsm.StepReport) { step(w) })
				}
				return c.Advance(c.Create(), replicated("2", "1")[:1], func(w *fsm.Deployment, _ fsm.StepReport) bool { step(w); return false })
			}
			d := deploy()
			if d.Failure == nil || !strings.Contains(d.Failure.Message, "is leaving") || started != (removal == fsm.PhaseHealthCheck) {
				t.Fatalf("%s, removal in %s: the deployment is %s (started: %t): %+v", kind, removal, d.Status, started, d.Failure)
			}
			for _, w := range c.State().Workloads(d) {
				if !w.Status.InVain() || len(w.Instances) > 0 {
					t.Errorf("%s, removal in %s: a workload is %s on %+v", kind, removal, w.Status, w.Instances)
				}
			}
			if c.Repair(); c.State().Project("shop").Active != live {
				t.Errorf("%s, removal in %s: the live deployment has changed", kind, removal)
			}
			c.want("n1 n2 n3", "n2", "")
			c.Fence()
			c.Promote("n3")
			if d = deploy(); d.Status != fsm.StatusActive {
				t.Fatalf("%s, removal in %s: after the promotion, the deployment is %s: %+v", kind, removal, d.Status, d.Failure)
			}
			c.want("", "n3", "n1")
		}
	}
}

// noteHealth records the health of the database's containers on the nodes.
func (c cluster) noteHealth(status fsm.HealthStatus, nodes ...string) {
	c.t.Helper()
	note := fsm.HealthNote{Deployment: c.Workload("db").ID, Status: status}
	for _, node := range nodes {
		note.Instances = append(note.Instances, fsm.InstanceNote{Node: node, Status: status})
	}
	c.Must(c.t, note)
}

func TestOnlyWorkingMembersLetANodeLeave(t *testing.T) {
	for _, problem := range []string{"", "away", "lost", "engine", "unhealthy"} {
		c := failedOver(t, 5)
		c.spreadBlobs()
		c.noteHealth(fsm.HealthHealthy, "n1", "n2", "n3")
		c.Must(t, fsm.NodeRemove{ID: "n3"})
		o := reconcile.Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0, "n4": 0, "n5": 0}, Leaving: map[string]time.Duration{"n3": time.Hour}}
		switch problem {
		case "away":
			o.Silent["n1"] = 10 * time.Second
		case "lost":
			o.Silent["n1"] = time.Hour
		case "engine":
			o.Hosts = map[string]placement.Host{"n1": {Engine: "connection refused"}}
		case "unhealthy":
			c.noteHealth(fsm.HealthUnhealthy, "n1")
		}
		if leaves := slices.ContainsFunc(reconcile.Plan(c.State(), o), func(b fsm.Body) bool { return b == fsm.NodeLeft{ID: "n3"} }); leaves != (problem == "") {
			t.Errorf("with the problem %q on the other standby, the node leaves: %t", problem, leaves)
		}
	}
}

func TestAHeldNodeRunsItsMember(t *testing.T) {
	for _, held := range []string{"n2", "n3"} { // the primary and a standby
		c := failedOver(t, 4)
		c.stop()
		c.Must(t, fsm.NodeRemove{ID: "n1"}, fsm.NodeLeft{ID: "n1"}, fsm.NodeRemove{ID: held})
		for _, operation := range []string{"start", "restart"} {
			id := fsm.NewID()
			c.Must(t, map[string]fsm.Body{"start": fsm.ProjectStart{ID: id, Project: "shop"}, "restart": fsm.ProjectRestart{ID: id, Project: "shop", Services: []string{"db"}}}[operation])
			c.Advance(id, nil, func(w *fsm.Deployment, _ fsm.StepReport) bool {
				if assigned, failed := plan[fsm.DeploymentAssign](c), plan[fsm.DeploymentFail](c); len(assigned)+len(failed) > 0 {
					t.Fatalf("the %s is interrupted in %s by %+v %+v", operation, w.Phase, assigned, failed)
				}
				return false
			})
			c.want("n2 n3", "n2", "")
		}
	}
}

func TestAHeldNodeGetsItsMissingContainer(t *testing.T) {
	c := failedOver(t, 4)
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeAway})
	c.mustDeploy(replicated("1", "2"))
	c.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	c.Repair()
	c.Must(t, fsm.NodeRemove{ID: "n3"})
	if orders := plan[fsm.RepairOrder](c); !slices.ContainsFunc(orders, func(o fsm.RepairOrder) bool { return o.Repair == fsm.RepairPlace && o.Node == "n3" }) {
		t.Errorf("the reconciler orders %+v", orders)
	}
}

func TestAStoppedDatabaseContinuesWithItsLastMember(t *testing.T) {
	for last, others := range map[string][]string{"n2": {"n1", "n3"}, "n3": {"n1", "n2"}} { // the primary and a standby
		c := failedOver(t, 4)
		c.stop()
		c.lose(others[0])
		if b, err := c.State().PlanStoppedPromotion(c.Group()); err == nil {
			t.Errorf("with two members, the plan is %+v", b)
		}
		c.lose(others[1])
		start := func() *fsm.Deployment {
			id := fsm.NewID()
			c.Must(t, fsm.ProjectStart{ID: id, Project: "shop"})
			return c.Advance(id, nil, nil)
		}
		if d := start(); d.Failure == nil || !strings.Contains(d.Failure.Hint, "kontiki db promote shop db --accept-loss") {
			t.Fatalf("the start is %s: %+v", d.Status, d.Failure)
		}
		b, err := c.State().PlanStoppedPromotion(c.Group())
		if err != nil {
			t.Fatal(err)
		}
		c.Must(t, b)
		start()
		c.Promote(last)
		c.want(last, last, "")
	}
}

func TestAStoppedDatabaseIsRecoveredOnItsLastMembersNode(t *testing.T) {
	c := failedOver(t, 4)
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	c.stop()
	if nodes := c.State().RecoveryNodes(c.Workload("db")); !slices.Equal(nodes, []string{"n3"}) {
		t.Errorf("the nodes are %v", nodes)
	}
}

func TestASnapshotNeverReplacesAStandbysData(t *testing.T) {
	for _, loss := range []string{"node", "volume"} {
		c := failedOver(t, 3)
		c.Must(t, fsm.SnapshotCreate{Project: "shop"})
		v := c.State().VolumeSnapshots("shop")[0]
		c.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n3"})
		if loss == "node" {
			c.lose("n1", "n2")
		} else {
			c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n2", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.Group().MemberOn("n2").Generation}}})
		}
		c.refuses(fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1}, "a standby has its data")
		c.Must(t, fsm.DatabaseAcceptLoss{Group: c.Group().Ref(), Member: "m3"}, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1})
	}
}

// report commits what a leader decides while the standbys of a cluster that has failed over report this, and the primary nothing.
func (c cluster) report(n1, n3 failover.Report) {
	c.t.Helper()
	var m failover.Monitor
	g, now := c.Group(), time.Now()
	for node, r := range map[string]failover.Report{"n1": n1, "n3": n3} {
		r.Group, r.Member, r.Epoch = g.ID, g.MemberOn(node).Name, g.Epoch
		m.Observe(g, node, r, now)
	}
	for b := m.Decide(g, failover.Wishes{}, now); b != nil; b = m.Decide(c.Group(), failover.Wishes{}, now) {
		c.Must(c.t, b)
	}
}

var emptied = failover.Report{Damaged: "the volume is empty", DataLost: true}

func TestADatabaseWithoutAnyDataIsRestored(t *testing.T) {
	for _, loss := range []string{"volume", "volume while fencing", "node"} {
		c := failedOver(t, 4)
		c.Must(t, fsm.SnapshotCreate{Project: "shop"})
		v := c.State().VolumeSnapshots("shop")[0]
		c.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n3"})
		if loss == "node" {
			c.lose("n2")
		} else {
			c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n2", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.Group().MemberOn("n2").Generation}}})
		}
		if loss == "volume while fencing" {
			c.Fence()
		}
		restore := fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1}
		c.report(emptied, failover.Report{Damaged: "PostgreSQL exits repeatedly"})
		c.refuses(restore, "a standby has its data")
		c.report(emptied, emptied)
		if volumes := c.State().Project("shop").Volumes; volumes[0].Missing == "" {
			t.Errorf("after the loss of the %s, the volumes are %+v", loss, volumes)
		}
		c.Must(t, restore)
		for r := c.State().Project("shop").Restore; r.Active(); r = c.State().Project("shop").Restore {
			c.Repair()
			c.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
		}
		if p := c.State().Project("shop"); len(p.Volumes) != 1 || p.Volumes[0].Missing != "" || c.Group() != nil {
			t.Errorf("after the loss of the %s and a restore, the volumes are %+v, and the group is %+v", loss, p.Volumes, c.Group())
		}
	}
}

func TestAStoppedDatabaseContinuesWithTheStandbyThatHasData(t *testing.T) {
	c := failedOver(t, 3)
	c.stop()
	c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n2", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.Group().MemberOn("n2").Generation}}})
	c.report(emptied, failover.Report{Role: failover.Standby}) // during a start that fails
	if b, err := c.State().PlanStoppedPromotion(c.Group()); err != nil || b.Member != "m3" {
		t.Errorf("the plan is %+v: %v", b, err)
	}
}

func TestAHeldNodeMayRestart(t *testing.T) {
	c := failedOver(t, 4)
	c.stop()
	c.Must(t, fsm.NodeRemove{ID: "n1"}, fsm.NodeLeft{ID: "n1"}, fsm.NodeRemove{ID: "n2"})
	for silent, want := range map[time.Duration]bool{10 * time.Second: false, time.Hour: true} {
		o := reconcile.Observation{Silent: map[string]time.Duration{"n2": silent, "n3": 0, "n4": 0}, Leaving: map[string]time.Duration{"n2": time.Hour}}
		if leaves := slices.ContainsFunc(reconcile.Plan(c.State(), o), func(b fsm.Body) bool { return b == fsm.NodeLeft{ID: "n2"} }); leaves != want {
			t.Errorf("after %s, the node leaves: %t", silent, leaves)
		}
	}
}
