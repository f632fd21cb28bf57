package groups

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/failover"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
)

// beginStart starts the stopped project, up to the point where the members get their containers.
func (c cluster) beginStart() (w *fsm.Deployment) {
	c.t.Helper()
	id := fsm.NewID()
	c.Must(c.t, fsm.ProjectStart{ID: id, Project: "shop"})
	c.Advance(id, nil, func(next *fsm.Deployment, _ fsm.StepReport) bool {
		w = next
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	return w
}

// endStep reports the current step of a workload on a node.
func (c cluster) endStep(w *fsm.Deployment, node string, failure *fsm.Failure) {
	c.t.Helper()
	reports := fsmtest.ServiceReports(c.State().Deployment(w.ID), nil)
	r := reports[slices.IndexFunc(reports, func(r fsm.StepReport) bool { return r.Node == node })]
	if failure != nil {
		r.Instance, r.Failure = nil, failure
	}
	c.Must(c.t, r)
}

func TestAStartContinuesWithoutOneMemberThatFails(t *testing.T) {
	c := failedOver(t, 3)
	c.stop()
	w, failure := c.beginStart(), &fsm.Failure{Phase: fsm.PhaseCopyingFiles, Code: errs.Unhealthy, Message: "PostgreSQL has exited"}
	if got := c.State().PhaseDeadline(w).Std(); got != time.Hour {
		t.Errorf("the members have %s to recover", got)
	}
	c.endStep(w, "n3", failure)
	assigned := plan[fsm.DeploymentAssign](c)
	if len(assigned) != 1 || !slices.Equal(assigned[0].Targets, []string{"n1", "n2"}) || len(plan[fsm.DeploymentFail](c)) > 0 {
		t.Fatalf("the assignments are %+v", assigned)
	}
	c.Must(t, assigned[0])
	c.endStep(w, "n1", failure)
	if len(plan[fsm.DeploymentFail](c)) != 1 {
		t.Error("the start continues with one member")
	}
}

func TestAStartTakesItsPrimaryBack(t *testing.T) {
	c := failedOver(t, 3)
	c.stop()
	w := c.beginStart()
	for _, step := range []struct {
		state   fsm.NodeState
		targets string
	}{{fsm.NodeAway, "n1 n3"}, {fsm.NodeReady, "n1 n2 n3"}} {
		c.Must(t, fsm.NodeStatus{ID: "n2", State: step.state})
		for _, b := range plan[fsm.DeploymentAssign](c) {
			c.Must(t, b)
		}
		if got := strings.Join(c.State().Deployment(w.ID).Targets, " "); got != step.targets || len(plan[fsm.DeploymentAssign](c)) > 0 {
			t.Errorf("while the primary's node is %s, the targets are %s", step.state, got)
		}
	}
}

func TestAMemberThatAStartSkippedKeepsItsContainer(t *testing.T) {
	c := failedOver(t, 3)
	c.stop()
	w := c.beginStart()
	c.Must(t, fsm.DeploymentAssign{ID: w.ID, Phase: w.Phase, Builder: "n1", Targets: []string{"n1", "n2"}, Reason: "slow"})
	c.Advance(w.Parent, nil, nil)
	var kinds []fsm.RepairKind
	for r := range c.State().Repairs() {
		if r.Node == "n3" && r.Deployment == w.ID {
			kinds = append(kinds, r.Kind)
		}
	}
	if !slices.Equal(kinds, []fsm.RepairKind{fsm.RepairPlace}) {
		t.Errorf("the skipped node has the repairs %v", kinds)
	}
}

func TestAStartDoesNotWaitLongForTheLastStandby(t *testing.T) {
	c := failedOver(t, 3)
	c.stop()
	w := c.beginStart()
	drops := func(after time.Duration) bool {
		o := reconcile.Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0},
			InStep: map[reconcile.StepID]time.Duration{{Deployment: w.ID, Phase: w.Phase, Node: "n3", Attempt: 1, State: fsm.StepPending}: after}}
		return slices.ContainsFunc(reconcile.Plan(c.State(), o), func(b fsm.Body) bool { return b.Kind() == fsm.DeploymentAssign{}.Kind() })
	}
	if c.endStep(w, "n2", nil); drops(time.Minute) {
		t.Error("n3 is dropped before the database accepts writes")
	}
	if c.endStep(w, "n1", nil); drops(time.Second) || !drops(time.Minute) {
		t.Error("n3 is dropped at once, or never")
	}
}

func TestAnUpdateSkipsAStandbyThatHasBeenFailing(t *testing.T) {
	for age, want := range map[time.Duration]string{time.Second: "n1 n2 n3", time.Minute: "n1 n2"} {
		synctest.Test(t, func(t *testing.T) {
			c := failedOver(t, 3)
			c.noteHealth(fsm.HealthHealthy, "n1", "n2", "n3")
			c.noteHealth(fsm.HealthStarting, "n3")
			time.Sleep(age)
			c.mustDeploy(replicated("1", "2"))
			c.want(want, "n2", "")
		})
	}
}

func TestAStuckStandbyIsReplaced(t *testing.T) {
	c, w, now := failedOver(t, 4), &watch{}, time.Now()
	g := c.Group()
	for _, after := range []time.Duration{0, 4 * time.Minute, 5 * time.Minute} {
		for node, r := range map[string]failover.Report{"n1": {Role: failover.Standby, Ready: true}, "n2": {Role: failover.Primary, Ready: true}, "n3": {DiskFull: true}} {
			r.Group, r.Member, r.Epoch = g.ID, g.MemberOn(node).Name, g.Epoch
			w.observe(g, node, map[string]Observation{g.ID: {Report: r}}, now.Add(after))
		}
		join, _ := w.decide(c.State(), g, func() map[string]placement.Host { return nil }, now.Add(after)).(fsm.DatabaseJoin)
		if (join.Replaces == "m3") != (after == 5*time.Minute) {
			t.Errorf("after %s, the decision is %+v", after, join)
		}
	}
}

func TestASpareNodeGoesToAMemberThatCanBeReplaced(t *testing.T) {
	c := failedOver(t, 5)
	c.Must(t, fsm.DatabaseJoin{Group: c.Group().Ref(), Replaces: "m3", Node: "n4"}, fsm.NodeDrain{ID: "n3"})
	c.Promote("n2")
	c.wantWishes(map[string]time.Duration{"m1": 2 * time.Hour, "m4": time.Hour}, "{[] [{m4 n5 0}]}")
}

func TestAStartFailsWithoutItsPrimaryOrASecondMember(t *testing.T) {
	for _, cause := range []string{"the primary's check", "two nodes"} {
		c := failedOver(t, 3)
		c.stop()
		if w := c.beginStart(); cause == "two nodes" {
			c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway}, fsm.NodeStatus{ID: "n3", State: fsm.NodeAway})
		} else {
			c.endStep(w, "n2", &fsm.Failure{Phase: w.Phase, Code: errs.Unhealthy, Message: "the health check failed"})
		}
		if len(plan[fsm.DeploymentFail](c)) != 1 {
			t.Errorf("the start continues without %s", cause)
		}
	}
}

func TestAStoppedDatabaseKeepsReplicationWithoutItsPrimary(t *testing.T) {
	for _, state := range []fsm.NodeState{fsm.NodeReady, fsm.NodeLost} {
		c := failedOver(t, 3)
		c.spreadBlobs()
		c.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"db"}})
		c.Repair()
		c.Must(t, fsm.NodeStatus{ID: "n2", State: state})
		d := c.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
		refused := d.Failure != nil && strings.Contains(d.Failure.Hint, "kontiki start shop db")
		if lost := state == fsm.NodeLost; refused != lost || (c.Group() != nil) != lost {
			t.Errorf("with a %s primary, the failure is %+v, and the group is %+v", state, d.Failure, c.Group())
		}
	}
}

func TestAStartWithoutThePrimarysVolume(t *testing.T) {
	standby := failover.Report{Role: failover.Standby}
	for name, tt := range map[string]struct {
		n1, n3 failover.Report
		hint   string // of the start's failure
	}{
		"both standbys have data": {standby, standby, ""},
		"one has":                 {emptied, standby, "--accept-loss"},
		"none has":                {emptied, emptied, "kontiki volume list shop"},
	} {
		c := failedOver(t, 3)
		c.stop()
		w := c.beginStart()
		c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n2", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.Group().MemberOn("n2").Generation}}})
		c.endStep(w, "n2", &fsm.Failure{Phase: fsm.PhaseCopyingFiles, Code: errs.Conflict, Message: "the volume is missing"})
		assigned := plan[fsm.DeploymentAssign](c)
		if len(assigned) != 1 || !slices.Equal(assigned[0].Targets, []string{"n1", "n3"}) || len(plan[fsm.DeploymentFail](c)) > 0 {
			t.Fatalf("%s: the assignments are %+v", name, assigned)
		}
		if c.Must(t, assigned[0]); len(plan[fsm.DeploymentAssign](c)) > 0 {
			t.Fatalf("%s: the primary is taken back", name)
		}
		c.report(tt.n1, tt.n3)
		w = c.State().Deployment(w.ID)
		o := reconcile.Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0},
			InStep: map[reconcile.StepID]time.Duration{{Deployment: w.ID, Phase: w.Phase, Node: "n3", Attempt: w.Step(w.Phase, "n3").Attempt, State: fsm.StepPending}: time.Minute}}
		hint := ""
		for _, b := range reconcile.Plan(c.State(), o) {
			if failed, ok := b.(fsm.DeploymentFail); ok {
				hint = failed.Failure.Hint
			}
		}
		if !strings.Contains(hint, tt.hint) || tt.hint == "" && hint != "" {
			t.Errorf("%s: the hint is %q, want %q", name, hint, tt.hint)
		}
	}
}
