package reconcile

import (
	"slices"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// repairsOn returns the kinds of the repairs that a plan orders on a node.
func repairsOn(node string, plan []fsm.Body) (kinds []fsm.RepairKind) {
	for _, b := range plan {
		if o, ok := b.(fsm.RepairOrder); ok && o.Node == node && o.Deployment != "" {
			kinds = append(kinds, o.Repair)
		}
	}
	return kinds
}

func TestDrainRetiresABrokenReplicaInsteadOfRepairingIt(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	id := f.container("app", false)
	f.settle()
	node := f.nodesOf("app")[0]
	f.must(fsm.NodeDrain{ID: node})
	want := func(kind fsm.RepairKind) {
		t.Helper()
		o := f.observe()
		o.Inventories[node] = inventory.Report{Holdings: []inventory.Holding{{Project: "app", Deployment: id,
			Release: true, Current: true, Webroot: true, Container: &inventory.Container{State: "created"}}}}
		if got := repairsOn(node, Plan(f.f.State(), o)); !slices.Equal(got, []fsm.RepairKind{kind}) {
			t.Errorf("the repairs are %v, want %s", got, kind)
		}
	}
	want(fsm.RepairPlace) // it is the only replica
	f.pass()
	f.work()
	want(fsm.RepairRetire)
}

func TestDrainKeepsTheOnlyHealthyReplica(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	id := f.container("app", false, func(s *fsm.Spec) { s.Replicas = 2 })
	f.settle()
	f.must(fsm.NodeDrain{ID: "n1"})
	for _, status := range []fsm.HealthStatus{fsm.HealthUnhealthy, fsm.HealthHealthy} {
		f.must(fsm.HealthNote{Deployment: id, Status: fsm.HealthDegraded, Instances: []fsm.InstanceNote{{Node: "n2", Status: status}}})
		if got := repairsOn("n1", Plan(f.f.State(), f.observe())); slices.Contains(got, fsm.RepairRetire) != (status == fsm.HealthHealthy) {
			t.Errorf("while the other replica is %s, the repairs are %v", status, got)
		}
	}
}

// failRepairs reports more than manyAttempts failures of a node's pending repairs.
func (f *fleet) failRepairs(node, message string) {
	for range manyAttempts + 1 {
		for r := range f.f.State().PendingRepairs(node) {
			f.must(fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Failed: true, Message: message})
		}
	}
}

func TestDrainKeepsAReplicaWhileItsReplacementFails(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	f.container("app", false, func(s *fsm.Spec) { s.Replicas = 2 })
	f.settle()
	before := f.nodesOf("app")
	spare := slices.DeleteFunc(f.nodes(), func(n string) bool { return slices.Contains(before, n) })[0]
	f.must(fsm.NodeDrain{ID: before[0]})
	f.pass()
	f.failRepairs(spare, "docker_error: failed to start the container")
	if f.pass(); !slices.Equal(f.nodesOf("app"), before) {
		t.Fatalf("the replicas are on %v, want %v", f.nodesOf("app"), before)
	}
	if f.settle(); slices.Contains(f.nodesOf("app"), before[0]) {
		t.Error("the replica was not retired after its replacement started")
	}
}

func withVolume(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} }

// failIn advances a deployment to a phase, fails it with the code, and returns the node on which it failed.
func (f *fleet) failIn(id string, phase fsm.Phase, code errs.Code) string {
	for range 20 {
		f.pass()
		if d := f.f.State().Deployment(id); d.Phase == phase {
			node := d.Steps[len(d.Steps)-1].Node
			f.must(fsm.DeploymentFail{ID: id, Phase: phase, Failure: fsm.Failure{Phase: phase, Node: node, Code: code, Message: "failed"}})
			f.settle()
			return node
		}
		f.work()
	}
	f.fail.Fatalf("the deployment does not reach %s", phase)
	return ""
}

func TestNextDeploymentAvoidsAFailedBuilder(t *testing.T) {
	for _, tt := range []struct {
		phase fsm.Phase
		code  errs.Code
		spec  []func(*fsm.Spec)
		moves bool
	}{
		{fsm.PhasePullingSource, errs.GitFailed, nil, true},
		{fsm.PhaseBuilding, errs.Unavailable, nil, true},
		{fsm.PhaseBuilding, errs.BuildFailed, nil, false},
		{fsm.PhaseBuilding, errs.Unavailable, []func(*fsm.Spec){withVolume}, false},
	} {
		f := newFleet(t, fsm.LevelNewest, 2)
		failed := f.failIn(f.container("app", true, tt.spec...), tt.phase, tt.code)
		next := f.container("app", true, tt.spec...)
		f.pass()
		if builder := f.f.State().Deployment(next).Builder; builder == "" || (builder != failed) != tt.moves {
			t.Errorf("%+v: it failed on %s, and the next builder is %q", tt, failed, builder)
		}
	}
}

func TestNextDeploymentAvoidsAFailedEngine(t *testing.T) {
	for _, tt := range []struct {
		code  errs.Code
		spec  []func(*fsm.Spec)
		moves bool
	}{
		{errs.DockerError, nil, true},
		{errs.DockerTimeout, nil, true},
		{errs.Unhealthy, nil, false},
		{errs.DockerError, []func(*fsm.Spec){withVolume}, false},
	} {
		for _, inRepair := range []bool{false, true} {
			f := newFleet(t, fsm.LevelNewest, 2)
			live := f.container("app", true, tt.spec...)
			f.settle()
			node := f.nodesOf("app")[0]
			if inRepair {
				f.must(fsm.RepairOrder{Repair: fsm.RepairRestart, Node: node, Project: "app", Deployment: live})
				f.failRepairs(node, string(tt.code)+": failed")
				f.must(fsm.ProjectRestart{ID: f.nextID(), Project: "app"})
				for range 3 { // place the deployment before the repair can succeed
					f.pass()
				}
			} else {
				f.failIn(f.container("app", true, tt.spec...), fsm.PhaseCopyingFiles, tt.code)
				f.container("app", true, tt.spec...)
			}
			f.settle()
			if now := f.nodesOf("app"); len(now) != 1 || (now[0] != node) != tt.moves {
				t.Errorf("%+v, in a repair: %t: it failed on %s, and now runs on %v", tt, inRepair, node, now)
			}
		}
	}
}

func TestAReplicaThatItsNodeCannotStartIsReplaced(t *testing.T) {
	for _, tt := range []struct {
		nodes    int
		code     errs.Code
		spec     []func(*fsm.Spec)
		database string
		scan     inventory.ScanState
		want     int
	}{
		{nodes: 3, code: errs.DockerError, want: 2},
		{nodes: 3, code: errs.DiskFull, want: 2},
		{nodes: 1, code: errs.DockerError, want: 1},
		{nodes: 3, code: errs.Unhealthy, want: 1},
		{nodes: 3, code: errs.DockerError, spec: []func(*fsm.Spec){withVolume}, want: 1},
		{nodes: 3, code: errs.DockerError, database: "/app/db.sqlite", want: 1},
		{nodes: 3, code: errs.DockerError, scan: inventory.ScanPending, want: 1},
		{nodes: 3, code: errs.DockerError, scan: inventory.ScanFailed, want: 2},
	} {
		for _, kind := range []fsm.RepairKind{fsm.RepairPlace, fsm.RepairRestart} {
			f := newFleet(t, fsm.LevelNewest, tt.nodes)
			id := f.container("app", false, tt.spec...)
			f.settle()
			broken := f.nodesOf("app")[0]
			f.must(fsm.RepairOrder{Repair: kind, Node: broken, Project: "app", Deployment: id})
			f.failRepairs(broken, string(tt.code)+": failed")
			for range 4 { // only the other nodes' repairs succeed
				o := f.observe()
				o.Hosts = map[string]placement.Host{broken: {Databases: map[string]string{id: tt.database}, Unscanned: map[string]inventory.ScanState{id: tt.scan}}}
				for _, b := range Plan(f.f.State(), o) {
					f.must(b)
				}
				for _, node := range f.nodes() {
					for r := range f.f.State().PendingRepairs(node) {
						if r.Kind == fsm.RepairRetire {
							t.Fatalf("%+v, %s: the replica on %s is retired", tt, kind, node)
						} else if node != broken {
							f.must(fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Instance: fsm.Instance{Node: node}})
						}
					}
				}
			}
			if got := f.nodesOf("app"); len(got) != tt.want {
				t.Errorf("%+v, %s: it fails on %s, and the replicas are on %v", tt, kind, broken, got)
			}
			if f.settle(); len(f.nodesOf("app")) != 1 {
				t.Errorf("%+v, %s: after the repair, the replicas are on %v", tt, kind, f.nodesOf("app"))
			}
		}
	}
}
