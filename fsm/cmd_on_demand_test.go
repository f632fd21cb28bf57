package fsm

import (
	"bytes"
	"strings"
	"testing"

	"kontiki/errs"
)

// drained returns a machine with two deployments of blog. The first was replaced and has stopped.
func drained(t testing.TB, change ...func(*DeploymentCreate)) (m *machine, old string) {
	m = docked(t)
	b := ofImage(1, "blog")
	for _, c := range change {
		c(&b)
	}
	old = m.serve(b, "n1")
	m.serve(ofImage(2, "blog"), "n1")
	m.finishRepairs("n1")
	return m, old
}

// place orders a deployment to be placed on a node and completes the order.
func (m *machine) place(id, node string) {
	m.t.Helper()
	m.ok(RepairOrder{Repair: RepairPlace, Node: node, Project: m.deployment(id).Project, Deployment: id, Reason: "test"})
	r := first(m.t, m.state().PendingRepairs(node))
	m.ok(RepairReport{ID: r.ID, Node: node, Attempt: 1, Instance: Instance{Node: node, Container: "c"}})
}

// A replaced deployment runs again while it is requested. Its status and the project are unchanged.
func TestAReleaseOnDemand(t *testing.T) {
	m, id := drained(t)
	before, project := *m.deployment(id), *m.state().Project("blog")
	m.ok(ReleaseWanted{ID: id})
	d := m.deployment(id)
	if !d.OnDemand() || !d.Live() || !d.OwnHostOnly() || !d.Routable() || d.WantedAt != m.state().LogTime || first(t, m.state().OnDemand()) != d {
		t.Fatalf("it is %+v", d)
	}
	m.place(id, "n2")
	if got := m.deployment(id); !got.Serves("n2") || m.orders("n2") != "" {
		t.Fatalf("it serves on %+v, and n2 is ordered %q", got.Instances, m.orders("n2"))
	}
	m.ok(HealthNote{Deployment: id, Status: HealthUnhealthy, Instances: []InstanceNote{{Node: "n2", Status: HealthUnhealthy}}})
	m.ok(ReleaseWanted{ID: id})
	d = m.deployment(id)
	if d.WantedAt != m.state().LogTime || count(m.state().OwnHostOnly()) != 1 {
		t.Errorf("it is wanted since %d, the log is at %d", d.WantedAt, m.state().LogTime)
	}
	if d.Status != before.Status || d.Phase != before.Phase || d.PhaseUpdatedAt != before.PhaseUpdatedAt || d.FinishedAt != before.FinishedAt ||
		len(d.Events) != len(before.Events) || len(d.Steps) != len(before.Steps) {
		t.Errorf("it was %+v and is %+v", before, d)
	}
	p := m.state().Project("blog")
	if p.Active != project.Active || p.Health != project.Health || p.ModifyIndex != project.ModifyIndex {
		t.Errorf("the project was %+v and is %+v", project, p)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(snapshotBytes(t, m.f))); err != nil || count(restored.State().OnDemand()) != 1 || hashOf(restored) != m.hash() {
		t.Errorf("after a snapshot it is %+v, %v", restored.State().Deployment(id), err)
	}
}

// Only a leader that has seen the latest request can stop the deployment. A node that reports its start too late is
// ordered to stop it, and keeps its image.
func TestAReleaseOnDemandStops(t *testing.T) {
	m, id := drained(t)
	m.refuse(errs.StaleReport, ReleaseUnwanted{ID: id, Reason: "test"})
	m.refuse(errs.NotFound, ReleaseUnwanted{ID: nth(77)})
	m.ok(ReleaseWanted{ID: id})
	seen := m.deployment(id).WantedAt
	m.place(id, "n1")
	m.ok(RepairOrder{Repair: RepairPlace, Node: "n2", Project: "blog", Deployment: id, Reason: "test"})
	m.ok(ReleaseWanted{ID: id})
	m.refuse(errs.StaleReport, ReleaseUnwanted{ID: id, WantedAt: seen, Reason: "idle"})
	m.ok(ReleaseUnwanted{ID: id, WantedAt: m.deployment(id).WantedAt, Reason: "idle"})
	if d := m.deployment(id); d.Live() || d.Routable() || len(d.Instances) != 0 || count(m.state().OnDemand()) != 0 || m.orders("n1") != "retire:1" {
		t.Fatalf("it is %+v, and n1 is ordered %q", d, m.orders("n1"))
	}
	m.ok(RepairReport{ID: first(t, m.state().PendingRepairs("n2")).ID, Node: "n2", Attempt: 1, Instance: Instance{Node: "n2", Container: "c"}})
	if m.deployment(id).Serves("n2") || m.orders("n2") != "retire:1" {
		t.Errorf("n2 is ordered %q", m.orders("n2"))
	}
	m.ok(ReleaseWanted{ID: id}) // although it is draining on n1
	m.finishRepairs("n1")
	if d := m.deployment(id); !d.OnDemand() || len(d.Instances) != 0 {
		t.Errorf("it is %+v", d)
	}
}

// A retiring deployment always stops, even if it is requested in the meantime. It is then placed again.
func TestAReleaseOnDemandThatWasStopped(t *testing.T) {
	m, id := drained(t)
	m.ok(ReleaseWanted{ID: id})
	m.place(id, "n1")
	m.refuse(errs.Conflict, RepairOrder{Repair: RepairRetire, Node: "n1", Project: "blog", Deployment: id, Reason: "test"}) // it is the only replica
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.place(id, "n2")
	m.ok(RepairOrder{Repair: RepairRetire, Node: "n1", Project: "blog", Deployment: id, Reason: "test"})
	if m.deployment(id).Serves("n1") {
		t.Error("somebody is led to what drains")
	}
	m.finishRepairs("n1")
	if d := m.deployment(id); !d.OnDemand() || !d.Serves("n2") || d.Serves("n1") {
		t.Errorf("it is %+v", d)
	}
}

// A lost node may still have to stop a replaced deployment's containers. They neither block a request for it nor count
// as serving it.
func TestAReleaseOnDemandOfALostNode(t *testing.T) {
	m := docked(t)
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	id := m.serve(ofImage(1, "blog"), "n2")
	m.serve(ofImage(2, "blog"), "n1")
	m.refuse(errs.StaleReport, ReleaseWanted{ID: id})
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.ok(ReleaseWanted{ID: id})
	if d := m.deployment(id); !d.OnDemand() || len(d.Instances) != 0 || m.orders("n2") != "retire:1" {
		t.Fatalf("it is %+v", d)
	}
	m.place(id, "n1")
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.finishRepairs("n2")
	m.ok(ReleaseWanted{ID: id})
	if d := m.deployment(id); !d.Serves("n1") || d.Serves("n2") {
		t.Errorf("it is %+v", d)
	}
}

func TestOnDemandStartRejections(t *testing.T) {
	m := docked(t)
	first := m.serve(ofImage(1, "blog"), "n1")
	m.refuse(errs.NotFound, ReleaseWanted{ID: nth(77)})
	m.refuse(errs.Conflict, ReleaseWanted{ID: first}) // it is live
	site := m.activate(2, "blog")
	m.refuse(errs.StaleReport, ReleaseWanted{ID: first}) // it is draining
	m.serve(ofImage(3, "blog"), "n1")
	m.refuse(errs.Conflict, ReleaseWanted{ID: site})
	b := ofImage(4, "blog")
	b.Preview = true
	m.refuse(errs.Conflict, ReleaseWanted{ID: m.serve(b, "n1")})
	m.refuse(errs.Conflict, ReleaseWanted{ID: m.create(5, "blog")})
	m.finishRepairs("n1")
	m.ok(ReleaseWanted{ID: first})
	m.ok(DeploymentCollect{ID: first, Reason: "test"})
	if d := m.deployment(first); d.WantedAt != 0 || d.Live() || d.Routable() {
		t.Errorf("retention has taken it, and it is %+v", d)
	}
	m.refuse(errs.Conflict, ReleaseWanted{ID: first})
}

func volumes(overlap bool) func(*DeploymentCreate) {
	return func(b *DeploymentCreate) {
		volumeAt("/data")(&b.Spec)
		b.Spec.Container.Overlap = overlap
	}
}

// Only the live deployment may use exclusive volumes, even if others are requested.
func TestVolumesKeepReleasesFromStartingOnDemand(t *testing.T) {
	m, id := drained(t, volumes(false))
	if err := m.refuse(errs.Conflict, ReleaseWanted{ID: id}); !strings.Contains(err.Message, "volumes") || !strings.Contains(err.Hint, "rollback") {
		t.Errorf("the reason is %q, %q", err.Message, err.Hint)
	}
	m, id = drained(t, volumes(true))
	m.ok(ReleaseWanted{ID: id})
	m.place(id, "n2")
	next := m.begin(exclusive(3), "n1")
	m.until(next, PhaseUpdatingRoutes)
	if d := m.deployment(id); d.OnDemand() || m.orders("n2") != "retire:1" {
		t.Fatalf("it is %+v, and n2 is ordered %q", d, m.orders("n2"))
	}
	m.finishRepairs("n2")
	m.refuse(errs.Conflict, ReleaseWanted{ID: id})
	m.until(next, PhaseActive)
	m.refuse(errs.Conflict, ReleaseWanted{ID: id})
	m.serve(ofImage(4, "blog"), "n1")
	m.ok(ReleaseWanted{ID: id})
}

func TestAnOnDemandStopNamesTheDeploymentByNumber(t *testing.T) {
	m, id := drained(t, volumes(true))
	m.ok(ReleaseWanted{ID: id})
	m.place(id, "n2")
	next := m.begin(exclusive(3), "n1")
	m.ok(ClusterLevel{Level: Level9})
	m.until(next, PhaseUpdatingRoutes)
	if r := first(t, m.state().PendingRepairs("n2")); !strings.HasSuffix(r.Reason, "deployment #3") {
		t.Errorf("the reason is %q", r.Reason)
	}
}

// An on-demand deployment affects neither a rollback to it nor the deletion of its project.
func TestOnDemandDeploymentsBlockNothing(t *testing.T) {
	m, id := drained(t)
	m.ok(ReleaseWanted{ID: id})
	m.place(id, "n2")
	m.ok(DeploymentRollback{ID: nth(3), Project: "blog", Target: id})
	m.ok(DeploymentStart{ID: nth(3), Builder: "n1", Targets: []string{"n1", "n2"}})
	m.until(nth(3), PhaseActive)
	if d := m.deployment(id); !d.OnDemand() || !d.Serves("n2") || m.state().Project("blog").Active != nth(3) {
		t.Errorf("it is %+v", d)
	}
	m.ok(RepairOrder{Repair: RepairPlace, Node: "n3", Project: "blog", Deployment: id, Reason: "test"})
	m.ok(ProjectDelete{Name: "blog"})
	if m.state().Deployment(id) != nil || count(m.state().OnDemand()) != 0 || m.orders("n3") != "forget:none" {
		t.Errorf("n3 is ordered %q", m.orders("n3"))
	}
}

// A deployment is routable while it is placed on its first node, because that node probes its host before it counts as
// serving.
func TestLiveDeploymentIsRoutableBeforePlacement(t *testing.T) {
	m := docked(t)
	b := ofImage(1, "blog")
	b.Preview = true
	id := m.serve(b, "n2")
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.ok(NodeRemove{ID: "n2"})
	if d := m.deployment(id); len(d.Instances) != 0 || !d.Routable() {
		t.Errorf("it is %+v", d)
	}
}

// With on-demand starts disabled, a request neither starts a replaced deployment nor keeps one running.
func TestNothingStartsOnDemandWhenDisabled(t *testing.T) {
	m, id := drained(t)
	m.ok(ReleaseWanted{ID: id})
	off := m.state().Settings()
	off.OnDemand = "off"
	m.ok(m.settings(off))
	if err := m.refuse(errs.NotFound, ReleaseWanted{ID: id}); !strings.Contains(err.Message, "on demand") || !strings.Contains(err.Hint, "on_demand=on") {
		t.Errorf("the reason is %q, %q", err.Message, err.Hint)
	}
	m.ok(ReleaseUnwanted{ID: id, WantedAt: m.deployment(id).WantedAt, Reason: "test"})
	m.refuse(errs.NotFound, ReleaseWanted{ID: id})
	off.OnDemand = "on"
	m.ok(m.settings(off))
	m.ok(ReleaseWanted{ID: id})
}

// At most two deployments of a project run on demand at a time. Others can start once those have stopped.
func TestOnDemandStartsAreLimited(t *testing.T) {
	m := docked(t)
	var old []string
	for n := range 4 {
		old = append(old, m.serve(ofImage(n+1, "blog"), "n1"))
	}
	other := m.serve(ofImage(5, "shop"), "n1")
	m.serve(ofImage(6, "shop"), "n1")
	for range 4 {
		m.finishRepairs("n1")
	}
	m.ok(ReleaseWanted{ID: old[0]})
	m.ok(ReleaseWanted{ID: old[2]})
	if err := m.refuse(errs.Unavailable, ReleaseWanted{ID: old[1]}); !strings.Contains(err.Message, "2 other versions") || !strings.Contains(err.Hint, "15m") {
		t.Errorf("the reason is %q, %q", err.Message, err.Hint)
	}
	m.ok(ReleaseWanted{ID: other}) // the limit is per project
	m.ok(ReleaseWanted{ID: old[0]})
	m.ok(ReleaseUnwanted{ID: old[2], WantedAt: m.deployment(old[2]).WantedAt, Reason: "test"})
	m.ok(ReleaseWanted{ID: old[1]})
}

// A replaced site stays on its nodes. If they are all lost, it starts on demand like a container, and stays on its new
// node.
func TestASiteWhoseNodesAreLostStartsOnDemand(t *testing.T) {
	m := docked(t)
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	id := m.begin(creation(1, "blog"), "n2")
	m.until(id, PhaseActive)
	m.activate(2, "blog")
	m.refuse(errs.Conflict, ReleaseWanted{ID: id}) // it serves
	m.ok(NodeStatus{ID: "n2", State: NodeAway})
	m.refuse(errs.Conflict, ReleaseWanted{ID: id}) // the node may be back soon
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.ok(ReleaseWanted{ID: id})
	if d := m.deployment(id); !d.OnDemand() || !d.Live() || !d.Routable() || !d.Serves("n2") {
		t.Fatalf("it is %+v", d)
	}
	m.ok(ReleaseWanted{ID: id}) // a second request
	m.ok(ReleaseUnwanted{ID: id, WantedAt: m.deployment(id).WantedAt, Reason: "no node has room"})
	if d := m.deployment(id); d.OnDemand() || !d.Serves("n2") || m.orders("n2") != "" {
		t.Errorf("it is %+v, and n2 is ordered %q", d, m.orders("n2"))
	}
	m.ok(ReleaseWanted{ID: id})
	m.place(id, "n1")
	if d := m.deployment(id); d.OnDemand() || d.Live() || !d.Routable() || !d.Serves("n1") || !d.Serves("n2") || m.orders("n1") != "" {
		t.Errorf("it is %+v, and n1 is ordered %q", d, m.orders("n1"))
	}
	m.refuse(errs.Conflict, ReleaseWanted{ID: id}) // it serves again
	m.ok(DeploymentCollect{ID: id, Reason: "test"})
	m.ok(NodeStatus{ID: "n1", State: NodeLost})
	m.refuse(errs.Conflict, ReleaseWanted{ID: id})
}
