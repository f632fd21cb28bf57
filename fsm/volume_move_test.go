package fsm

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

var movePhases = []RestorePhase{RestoreCopying, RestoreVerifying, RestoreSyncing, RestoreStopping, RestoreWriting}

// moveUntil finishes the phases of a project's move until it reaches the given one. It does not complete repairs.
func (m *machine) moveUntil(project string, phase RestorePhase) {
	m.t.Helper()
	for p := m.state().Project(project); p.Restore.Phase != phase; p = m.state().Project(project) {
		if r := p.Restore; r.Phase == RestoreCopying || r.Phase == RestoreStopping {
			m.ok(SnapshotReport{Ref: m.state().VolumeSnapshot(project, r.Snapshot).Ref(), Root: digest("root")})
			continue
		}
		report := p.MoveReport()
		report.Finished = true
		m.ok(report)
	}
}

// movingBlog returns a machine whose project blog is being moved from n1 to n2, and the ID of its live deployment.
func movingBlog(t *testing.T, phase RestorePhase) (*machine, string) {
	m := forServices(t)
	live := m.serve(exclusive(1), "n1")
	m.ok(MoveStart{ID: nth(50), Project: "blog", To: "n2"})
	m.moveUntil("blog", phase)
	return m, live
}

func TestMoveStopsTheServiceOnlyForTheFinalCopy(t *testing.T) {
	m, live := movingBlog(t, RestoreCopying)
	if got := m.orders("n2"); got != string(RepairFetchImage)+":"+short(live) {
		t.Errorf("the target has the orders %q", got)
	}
	m.finishRepairs("n2")
	for i, phase := range movePhases {
		m.moveUntil("blog", phase)
		m.finishRepairs("n1")
		down, d := i >= slices.Index(movePhases, RestoreStopping), m.deployment(live)
		if blocked := m.state().CheckRestore(d, "n1") != nil; d.Stopped != down || blocked != down {
			t.Errorf("%s: stopped %t, blocked %t", phase, d.Stopped, blocked)
		}
		m.wantVolumes("data@n1")
		r := m.state().Project("blog").Restore
		for _, b := range []Body{exclusive(2), MoveStart{ID: nth(51), Project: "blog", To: "n3"}, SnapshotCreate{Project: "blog"}, SnapshotDelete{Project: "blog", Number: r.Snapshot},
			RestoreStart{ID: nth(51), Project: "blog", Snapshot: 1}} {
			m.refuse(errs.Conflict, b)
		}
		m.refuse(errs.StaleReport, RestoreReport{Project: "blog", ID: r.ID, Phase: phase})
	}
	m.refuse(errs.Conflict, ProjectStop{Project: "blog"})
	m.moveUntil("blog", RestoreComplete)
	m.wantVolumes("data@n2")
	m.wantVolumeNodes(live, "n2")
	p := m.state().Project("blog")
	if got := m.orders("n2"); got != "place:"+short(live) || m.orders("n1") != "" || m.deployment(live).Stopped || p.Stopped() {
		t.Errorf("the target has the orders %q, and the project is %s", got, p.Health.Status)
	}
	if left := m.state().VolumeSnapshots("blog"); len(left) > 0 || len(p.StaleVolumes) != 1 || p.StaleVolumes[0].Deleting {
		t.Errorf("%d snapshots are left, and the stale volumes are %+v", len(left), p.StaleVolumes)
	}
	m.refuse(errs.Conflict, MoveCancel{Project: "blog"})
}

func TestFailedMoveResumesOnTheSource(t *testing.T) {
	causes := map[string]func(*Project) Body{
		"canceled":       func(*Project) Body { return MoveCancel{Project: "blog"} },
		"n2 is unreach":  func(*Project) Body { return NodeStatus{ID: "n2", State: NodeAway} },
		"n2 is being re": func(*Project) Body { return NodeRemove{ID: "n2"} },
		"disk full":      func(p *Project) Body { r := p.MoveReport(); r.Error = "disk full"; return r },
	}
	for want, cause := range causes {
		for _, phase := range movePhases {
			m, live := movingBlog(t, phase)
			m.ok(NodeDrain{ID: "n1"})
			if phase == RestoreWriting {
				m.finishRepairs("n1")
			}
			late := m.state().Project("blog").MoveReport()
			m.ok(cause(m.state().Project("blog")))
			late.Finished = true
			m.refuse(errs.StaleReport, late)
			p, orders := m.state().Project("blog"), ""
			if phase == RestoreStopping || phase == RestoreWriting {
				orders = "place:" + short(live)
			}
			if r := p.Restore; r.Phase != RestoreFailed || !strings.Contains(r.Error, want) || m.deployment(live).Stopped || m.orders("n1") != orders || m.orders("n2") != "" {
				t.Errorf("%s in %s: the move is %+v, with the orders %q and %q", want, phase, r, m.orders("n1"), m.orders("n2"))
			}
			m.wantVolumes("data@n1")
			m.wantVolumeNodes(live, "n1")
			if err := m.state().CheckVolumePlacement(m.deployment(live), "n1"); err != nil {
				t.Errorf("%s in %s: %v", want, phase, err)
			}
			if written := phase == RestoreWriting; len(m.state().VolumeSnapshots("blog")) > 0 || (p.VolumeGeneration("data", "n2") > 0) != written ||
				slices.ContainsFunc(p.StaleVolumes, func(v StaleVolume) bool { return v.Node != "n2" || !v.Deleting }) {
				t.Errorf("%s in %s: snapshots or copies are left: %+v", want, phase, p.StaleVolumes)
			}
		}
	}
}

func TestMoveWithAnUnreachableSource(t *testing.T) {
	m, live := movingBlog(t, RestoreStopping)
	m.ok(NodeStatus{ID: "n1", State: NodeAway})
	if r := m.state().Project("blog").Restore; r.Phase != RestoreFailed || m.deployment(live).Stopped || m.state().LatestSnapshot("blog", "data", "n1") == nil {
		t.Errorf("the move is %+v, the service is still stopped, or the snapshot is gone", r)
	}
	m, _ = movingBlog(t, RestoreWriting)
	m.ok(NodeStatus{ID: "n1", State: NodeAway})
	m.moveUntil("blog", RestoreComplete)
	m.wantVolumes("data@n2")
}

func TestMoveRefusesAFinalSnapshotOfRunningServices(t *testing.T) {
	m, _ := movingBlog(t, RestoreSyncing)
	m.ok(SnapshotReport{Ref: m.state().VolumeSnapshot("blog", 2).Ref(), Root: digest("root")})
	if r := m.state().Project("blog").Restore; r.Phase != RestoreFailed {
		t.Errorf("the move is %+v", r)
	}
}

func TestSlowRoundsOfAMoveAreRepeated(t *testing.T) {
	m, _ := movingBlog(t, RestoreCopying)
	for round := 1; round <= maxMoveRounds; round++ {
		m.moveUntil("blog", RestoreVerifying)
		report := m.state().Project("blog").MoveReport()
		for range shortMoveRound / 1000 { // each entry takes a second
			report.Done++
			m.ok(report)
		}
		if got := *m.state().Project("blog").Restore.Move; got.Round != round || got.Done != report.Done {
			t.Fatalf("the move is %+v in round %d", got, round)
		}
		report.Finished = true
		m.ok(report)
		m.refuse(errs.StaleReport, report)
	}
	if r := m.state().Project("blog").Restore; r.Phase != RestoreSyncing || r.Previous != maxMoveRounds {
		t.Errorf("the move is %+v", r)
	}
}

func TestMoveOfComposeServices(t *testing.T) {
	m := forServices(t)
	id := m.deployServices(1, []Service{
		service("a", 1, withVolume("x")), service("b", 1, withVolume("x"), withVolume("y")), service("c", 1, withVolume("y")),
		service("d", 1, withVolume("other")), service("web", 1, routed),
	})
	m.ok(ProjectStop{Project: "shop", Services: []string{"c"}})
	m.finishAllRepairs()
	m.refuse(errs.NotFound, MoveStart{ID: nth(50), Project: "shop", Service: "web"})
	m.refuse(errs.NotFound, MoveStart{ID: nth(50), Project: "shop", To: "n9"})
	m.refuse(errs.Invalid, MoveStart{ID: nth(50), Project: "shop", Service: "a", Volume: "x"})
	m.refuse(errs.Conflict, MoveStart{ID: nth(50), Project: "shop", To: "n1"})
	m.ok(NodeDrain{ID: "n2"})
	m.refuse(errs.Conflict, MoveStart{ID: nth(50), Project: "shop", To: "n2"})
	m.ok(MoveStart{ID: nth(50), Project: "shop", Service: "a"})
	m.moveUntil("shop", RestoreWriting)
	m.finishAllRepairs()
	m.moveUntil("shop", RestoreComplete)
	m.placeAll("n3")
	if got := listVolumes(m.state().Project("shop").Volumes); got != "other@n1 x@n3 y@n3" {
		t.Errorf("the volumes are %q", got)
	}
	if got := m.nodesOf(id, "a") + m.nodesOf(id, "b") + m.nodesOf(id, "c") + m.nodesOf(id, "d"); got != "n3n3n1" || !m.member(id, "c").Stopped {
		t.Errorf("the services run on %q", got)
	}
	m.ok(NodeDrain{ID: "n2", Undrain: true})
	m.refuse(errs.Invalid, MoveStart{ID: nth(51), Project: "shop", To: "n2"}) // the volumes are on two nodes

	next := m.deployServices(2, []Service{service("a", 2, withVolume("x")), service("c", 2, withVolume("y")), service("d", 2, withVolume("other"))})
	if got := m.nodesOf(next, "a") + m.nodesOf(next, "d"); got != "n3n1" {
		t.Errorf("after a deployment, the services run on %q", got)
	}
}

// A cluster that is restored from a backup removes the nodes of a move that was in progress, in any order.
func TestMoveEndsWhenBothNodesAreRemoved(t *testing.T) {
	for _, order := range [][]string{{"n1", "n2"}, {"n2", "n1"}} {
		for _, phase := range movePhases {
			m, live := movingBlog(t, phase)
			for _, node := range order {
				m.ok(NodeRemove{ID: node})
				m.ok(NodeLeft{ID: node})
			}
			p := m.state().Project("blog")
			if p.Restore.Phase != RestoreFailed || m.deployment(live).Stopped || m.orders("n1")+m.orders("n2") != "" {
				t.Errorf("%v in %s: the move is %+v, with the orders %q and %q", order, phase, p.Restore, m.orders("n1"), m.orders("n2"))
			}
			if len(p.Volumes) != 1 || p.Volumes[0].Node != "n1" || p.Volumes[0].Missing == "" || len(p.StaleVolumes) > 0 {
				t.Errorf("%v in %s: the volumes are %+v, and the stale ones %+v", order, phase, p.Volumes, p.StaleVolumes)
			}
		}
	}
}

func TestDrainingTheTargetFailsAMove(t *testing.T) {
	for _, phase := range movePhases {
		m, live := movingBlog(t, phase)
		m.ok(ClusterLevel{Level: Level9})
		m.ok(NodeDrain{ID: "n2"})
		if r := m.state().Project("blog").Restore; r.Phase != RestoreFailed || r.Error != "node n2 is being drained" || m.deployment(live).Stopped {
			t.Errorf("in %s: the move is %+v", phase, r)
		}
		m.wantVolumes("data@n1")
	}
}

func TestAMoveWithoutItsSourceCompletesOnADrainedNode(t *testing.T) {
	m, _ := movingBlog(t, RestoreWriting)
	m.ok(ClusterLevel{Level: Level9})
	m.ok(NodeStatus{ID: "n1", State: NodeAway})
	m.ok(NodeDrain{ID: "n2"})
	m.ok(NodeStatus{ID: "n2", State: NodeDrained})
	m.moveUntil("blog", RestoreComplete)
	for _, r := range collect(m.state().PendingRepairs("n2")) {
		m.ok(RepairReport{ID: r.ID, Node: "n2", Attempt: r.Attempt, Instance: Instance{Node: "n2"}})
	}
	if m.wantVolumes("data@n2"); m.state().Node("n2").Drain != NodeDraining {
		t.Errorf("a node that runs a service is %s", m.state().Node("n2").Drain)
	}
}

// The final snapshot of a move must wait for a container that the previous move is still starting.
func TestAServiceIsStoppingUntilItsPendingStartHasEnded(t *testing.T) {
	m, live := movingBlog(t, RestoreComplete)
	m.finishRepairs("n1")
	m.ok(MoveStart{ID: nth(51), Project: "blog", To: "n3"})
	m.moveUntil("blog", RestoreStopping)
	if d := m.deployment(live); len(d.Instances) > 0 || !m.state().StoppingOn(d, "n2") {
		t.Errorf("the service counts as stopped, with the instances %+v and the orders %q", d.Instances, m.orders("n2"))
	}
	if m.finishRepairs("n2"); m.state().StoppingOn(m.deployment(live), "n2") {
		t.Error("the service is still stopping")
	}
}

func TestAReplicasVolumeStaysCurrentUntilItRunsAgain(t *testing.T) {
	for name, test := range map[string]struct {
		after func(*machine)
		want  []string
	}{
		"moved": {func(m *machine) { m.moveUntil("blog", RestoreComplete) }, []string{"n2", "n3"}},
		"stopped": {func(m *machine) {
			m.moveUntil("blog", RestoreComplete)
			m.placeAll("n2")
			m.ok(ProjectStop{Project: "blog"})
		}, []string{"n2", "n3"}},
		"failed": {func(m *machine) { m.ok(NodeStatus{ID: "n1", State: NodeLost}) }, []string{"n1", "n2"}},
	} {
		t.Run(name, func(t *testing.T) {
			m, two := forTrash(t), exclusive(1)
			two.Spec.Replicas, two.Spec.Container.Overlap = 2, true
			m.serve(two, "n1", "n2")
			m.ok(MoveStart{ID: nth(50), Project: "blog", From: "n1", To: "n3"})
			m.moveUntil("blog", RestoreStopping)
			m.finishAllRepairs()
			test.after(m)
			m.placeAll("n2")
			s, p := m.state(), m.state().Project("blog")
			if current, expected := nodesWith(s.CurrentVolumes(p)), nodesWith(s.ExpectedVolumes(p)); !slices.Equal(current, test.want) || !slices.Equal(expected, test.want) {
				t.Errorf("the current volumes are on %v, and a backup expects them on %v; want %v", current, expected, test.want)
			}
		})
	}
}

// noteBlogHealth records the health of the live deployment of blog on a node.
func (m *machine) noteBlogHealth(node string, statuses ...HealthStatus) {
	m.t.Helper()
	for _, status := range statuses {
		m.ok(HealthNote{Deployment: m.state().Project("blog").Active, Status: status, Instances: []InstanceNote{{Node: node, Status: status}}})
	}
}

func (m *machine) failMoveSnapshot() {
	m.t.Helper()
	v := m.state().VolumeSnapshot("blog", m.state().Project("blog").Restore.Snapshot)
	m.ok(SnapshotReport{Ref: v.Ref(), Error: "the Docker engine does not respond"})
}

func TestAFailedMoveKeepsItsSnapshotsUntilTheSourceWorks(t *testing.T) {
	cancel := func(m *machine) { m.ok(MoveCancel{Project: "blog"}) }
	for name, test := range map[string]struct {
		fail func(*machine)
		kept int // from Level9 on
	}{
		"healthy":         {cancel, 0},
		"failed snapshot": {(*machine).failMoveSnapshot, 1},
		"unknown":         {func(m *machine) { m.noteBlogHealth("n1", HealthUnknown); cancel(m) }, 1},
		"stopped":         {func(m *machine) { m.moveUntil("blog", RestoreStopping); cancel(m) }, 1},
	} {
		for level, want := range map[Level]int{Level8: 0, Level9: test.kept} {
			m, _ := movingBlog(t, RestoreSyncing)
			if level == Level9 {
				m.ok(ClusterLevel{Level: level})
			}
			test.fail(m)
			if name == "failed snapshot" {
				m.noteBlogHealth("n1", HealthHealthy) // unchanged since before the failure
			}
			if got := len(m.state().VolumeSnapshots("blog")); got != want {
				t.Errorf("%s at level %d: %d snapshots are kept, want %d", name, level, got, want)
			}
			if m.noteBlogHealth("n1", HealthUnknown, HealthHealthy); len(m.state().VolumeSnapshots("blog")) > 0 {
				t.Errorf("%s at level %d: snapshots are left after the source has recovered", name, level)
			}
		}
	}
}

func TestAMoveKeepsItsSnapshotOfDataThatWasDeletedMeanwhile(t *testing.T) {
	m, _ := movingBlog(t, RestoreCopying)
	m.ok(ClusterLevel{Level: Level9})
	report := func(size int64) uint64 {
		v := m.state().VolumeSnapshot("blog", m.state().Project("blog").Restore.Snapshot)
		m.ok(SnapshotReport{Ref: v.Ref(), Root: digest("root"), Sizes: map[string]int64{"data": size}})
		return v.Number
	}
	first := report(1 << 20)
	m.moveUntil("blog", RestoreStopping)
	report(0)
	m.moveUntil("blog", RestoreComplete)
	m.placeAll("n2")
	if m.noteBlogHealth("n2", HealthUnhealthy, HealthHealthy); m.state().VolumeSnapshot("blog", first) == nil {
		t.Error("the only copy of the data is deleted")
	}
}

func TestTurningSnapshotsOffKeepsTheSnapshotOfAnEarlierMove(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(MoveStart{ID: nth(50), Project: "blog", To: "n2"})
	m.moveUntil("blog", RestoreComplete)
	m.placeAll("n2")
	final, off := m.state().Project("blog").Restore.Snapshot, exclusive(2)
	off.Spec.Snapshots.Off = true
	m.serve(off, "n2")
	if m.noteBlogHealth("n2", HealthUnhealthy, HealthHealthy); m.state().SnapshotPolicy(m.state().Project("blog")).Enabled() || m.state().VolumeSnapshot("blog", final) == nil {
		t.Error("the snapshot is deleted, or the schedule is still on")
	}
}

func TestAMoveKeepsTheSnapshotOfAVolumeThatWasLost(t *testing.T) {
	for _, owner := range []string{"n1", "n2"} { // after a failed and a completed move
		for _, replace := range []Body{nil, VolumeAcceptEmpty{Project: "blog"}, VolumeAdopt{Project: "blog"}} {
			m, _ := movingBlog(t, RestoreSyncing)
			if m.ok(ClusterLevel{Level: Level9}); owner == "n1" {
				m.failMoveSnapshot()
			} else {
				m.moveUntil("blog", RestoreComplete)
				m.placeAll(owner)
			}
			report := func(id string) {
				found := FoundVolume{Name: "data", ID: id, Generation: m.state().Project("blog").VolumeGeneration("data", owner)}
				m.ok(VolumesReport{Project: "blog", Node: owner, Volumes: []FoundVolume{found}})
			}
			if report(""); replace != nil {
				m.ok(replace)
				report("another volume")
				m.placeAll(owner)
			}
			m.noteBlogHealth(owner, HealthUnhealthy, HealthHealthy)
			if !slices.ContainsFunc(m.state().VolumeSnapshots("blog"), func(v *VolumeSnapshot) bool { return v.Trigger == SnapshotMove }) {
				t.Errorf("after %T on %s, the only copy of the data is deleted", replace, owner)
			}
		}
	}
}
