package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// checkRetire checks that a live deployment is retired from a node only if another reachable node serves it, and only
// if there are too many replicas or the node is drained.
func checkRetire(t failer, s *fsm.State, o Observation, r fsm.RepairOrder) {
	t.Helper()
	d := s.Deployment(r.Deployment)
	if r.Repair != fsm.RepairCleanup && r.Repair != fsm.RepairRetire || d == nil || d.Status == fsm.StatusSuperseded && !d.Live() {
		return
	}
	others := 0
	for _, i := range d.Instances {
		silent, known := o.Silent[i.Node]
		back := known && silent == 0 // reachable again, which the plan records first
		if n := s.Node(i.Node); i.Node != r.Node && n != nil && (n.State != fsm.NodeLost || back) && n.Drain == "" {
			others++
		}
	}
	drained := s.Node(r.Node).Drain != "" || s.Node(r.Node).Engine == fsm.EngineEmbedded && d.IsImage() // it cannot serve the deployment
	if others == 0 || !drained && (d.Status != fsm.StatusActive || d.Spec.Replicas < 0 || others < max(1, int(d.Spec.Replicas))) {
		t.Fatalf("%+v puts away what is %s, and %d others serve it of %d", r, d.Status, others, d.Spec.Replicas)
	}
}

// checkRemove checks that a removed object was reported as an orphan by its own node, and that the state does not need
// it.
func checkRemove(t failer, s *fsm.State, o Observation, r fsm.RepairOrder) {
	t.Helper()
	named := slices.ContainsFunc(o.Zombies[r.Node], func(x inventory.Zombie) bool {
		return objectOf(x) == r.Object && x.Project == r.Project && x.Deployment == r.Deployment
	})
	if !named {
		t.Fatalf("%+v removes what nobody has named", r)
	}
	for range s.Projects("") {
		named = false
	}
	if named {
		t.Fatalf("%+v removes something by a state that is empty", r)
	}
	for d := range s.Deployments("") {
		live := d.Status == fsm.StatusQueued || d.Status == fsm.StatusRunning || d.Status == fsm.StatusActive || d.Status == fsm.StatusPreview
		if r.Object == "release:"+d.ID && (live && d.Serves(r.Node) || d.Status == fsm.StatusRunning) {
			t.Fatalf("%+v removes a release that is %s", r, d.Status)
		}
		kept := !d.Collected && d.Status != fsm.StatusFailed && d.Status != fsm.StatusCancelled
		if kept && d.Project == r.Project && d.Artifact != nil && d.Artifact.Image != nil && r.Object == "image:"+d.Artifact.Image.ID {
			t.Fatalf("%+v removes the image of %s, which is %s", r, d.ID, d.Status)
		}
		for _, i := range d.Instances {
			if i.Node == r.Node && i.Container != "" && r.Object == "container:"+i.Container {
				t.Fatalf("%+v removes the container of %s, which is %s", r, d.ID, d.Status)
			}
		}
	}
}
