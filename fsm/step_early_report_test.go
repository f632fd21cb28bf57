package fsm

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
)

// ahead returns the report of a node's step, including results for the next n phases.
func (m *machine) ahead(id, node string, n int) StepReport {
	m.t.Helper()
	r := m.report(id, node)
	d := m.deployment(id).clone()
	last := &r
	for range n {
		d.Phase = m.state().Level().Next(d.Phase)
		last.Then = &StepReport{Deployment: id, Phase: d.Phase, Attempt: 1, Node: node}
		last = last.Then
		if d.RoleIn(d.Phase) == RoleBuilder {
			fill(d, m.dockerfile[id], last)
		}
	}
	return r
}

// Work done ahead shares log entries: two targets send five reports instead of ten, and every phase still has its own
// timeline event.
func TestReportsWithTheNextPhase(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	began := m.index - 2 // before it was created and started
	for _, c := range []struct {
		node string
		want Phase
	}{
		{"n1", PhaseCopyingFiles}, {"n1", PhaseCopyingFiles}, {"n2", PhaseUpdatingRoutes}, {"n2", PhaseUpdatingRoutes}, {"n1", PhaseActive},
	} {
		m.ok(m.ahead(id, c.node, 1))
		if d := m.deployment(id); d.Phase != c.want {
			t.Fatalf("after the report of %s it is in %s, want %s", c.node, d.Phase, c.want)
		}
	}
	d := m.deployment(id)
	if m.index != began+7 || d.Status != StatusActive || instances(d) != "n1=http://n1:80 n2=http://n2:80" || d.Artifact.Files != 3 {
		t.Errorf("%d entries, deployment %+v", m.index-began-2, d)
	}
	want := "pulling_source/n1/1/done building/n1/1/done copying_files/n1/1/done copying_files/n2/1/done " +
		"creating_symlinks/n1/1/done creating_symlinks/n2/1/done updating_routes/n1/1/done updating_routes/n2/1/done " +
		"health_check/n1/1/done health_check/n2/1/done"
	if got := steps(d); got != want {
		t.Errorf("steps\n%s, want\n%s", got, want)
	}
	var entered []string
	for _, e := range d.Events {
		entered = append(entered, fmt.Sprint(e.Message, "@", e.Index-began))
	}
	if got := fmt.Sprint(entered); got != "[queued@1 entered pulling_source@2 entered building@3 entered copying_files@3 "+
		"entered creating_symlinks@5 entered updating_routes@5 entered health_check@7 active on n1, n2@7]" {
		t.Errorf("timeline %s", got)
	}
	if s := d.Step(PhaseHealthCheck, "n2"); s.Message != "done with updating_routes" || s.FinishedAt != m.lastTime() {
		t.Errorf("step %+v", s)
	}
}

// Work that one target has done ahead does not complete a phase for another target, and is not lost if that one fails.
func TestRunAheadWaitsForOtherNodes(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	m.until(id, PhaseCopyingFiles)
	m.ok(m.ahead(id, "n1", 3))
	if d := m.deployment(id); d.Phase != PhaseCopyingFiles || d.Step(PhaseCreatingSymlinks, "n1") != nil {
		t.Fatalf("it is in %s: %s", d.Phase, steps(d))
	}
	failed := m.report(id, "n2")
	failed.Failure = &Failure{Code: errs.DiskFull, Message: "no room"}
	m.ok(failed)
	m.ok(DeploymentRetry{ID: id, Phase: PhaseCopyingFiles, Node: "n2", Attempt: 1, Reason: "again"})
	for _, phase := range []Phase{PhaseCopyingFiles, PhaseCreatingSymlinks, PhaseUpdatingRoutes, PhaseHealthCheck} {
		d := m.deployment(id)
		if s := d.Step(phase, "n1"); d.Phase != phase || s.State != StepDone || d.Step(phase, "n2").State != StepPending {
			t.Fatalf("it is in %s: %s", d.Phase, steps(d))
		}
		m.ok(m.report(id, "n2"))
	}
	if d := m.deployment(id); d.Status != StatusActive {
		t.Errorf("it is %s", d.Status)
	}
}

// A node that is removed from a deployment and later reassigned loses the work that it did ahead.
func TestReassignmentDropsRunAheadResults(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	m.until(id, PhaseCopyingFiles)
	m.ok(m.ahead(id, "n1", 1))
	assign := DeploymentAssign{ID: id, Phase: PhaseCopyingFiles, Builder: "n1", Targets: []string{"n2"}, Reason: "n1 is away"}
	m.ok(assign)
	assign.Targets = []string{"n1", "n2"}
	m.ok(assign)
	m.ok(m.report(id, "n1"))
	m.ok(m.report(id, "n2"))
	if d := m.deployment(id); d.Phase != PhaseCreatingSymlinks || d.Step(PhaseCreatingSymlinks, "n1").State != StepPending {
		t.Errorf("it is in %s: %s", d.Phase, steps(d))
	}
}

func TestAheadRefusals(t *testing.T) {
	m := docked(t)
	id := m.start(1, "blog")
	builder := m.ahead(id, "n1", 1)
	image := m.begin(ofImage(2, "shop"), "n1")
	of := m.ahead(image, "n1", 1)
	m.refuse(errs.BadCommand, of) // an image is not built
	for name, change := range map[string]func(r, then *StepReport){
		"a failure ahead":      func(_, n *StepReport) { n.Artifact, n.Held, n.Failure = nil, nil, &Failure{Code: errs.DiskFull} },
		"ahead of a failure":   func(r, _ *StepReport) { r.Failure = &Failure{Code: errs.DiskFull} },
		"another node's":       func(_, n *StepReport) { n.Node = "n2" },
		"another deployment's": func(_, n *StepReport) { n.Deployment = image },
		"another attempt":      func(_, n *StepReport) { n.Attempt = 2 },
		"with a gap":           func(_, n *StepReport) { n.Phase = PhaseCopyingFiles },
		"no phase":             func(_, n *StepReport) { n.Phase = "lunch" },
		"in another role":      func(_, n *StepReport) { n.Then = &StepReport{StepKey: n.StepKey}; n.Then.Phase = PhaseCopyingFiles },
		"a bad artifact":       func(_, n *StepReport) { n.Artifact = &Artifact{Content: "x"} },
	} {
		t.Run(name, func(t *testing.T) {
			r, then := builder, *builder.Then
			r.Then = &then
			change(&r, &then)
			m.refuse(errs.BadCommand, r)
		})
	}
	r, then := builder, *builder.Then
	r.Then, then.Metadata = &then, map[string]string{"": "x"}
	m.refuse(errs.Invalid, r)
	m.ok(builder)
	for name, change := range map[string]func(then *StepReport){
		"an instance": func(n *StepReport) { n.Instance = &Instance{Node: "n1"} },
		"a blob":      func(n *StepReport) { n.Held = []Held{{Digest: digest("x")}} },
		"metadata":    func(n *StepReport) { n.Metadata = map[string]string{"a": "b"} },
		"a spec":      func(n *StepReport) { n.Spec = &Spec{} },
	} {
		t.Run(name, func(t *testing.T) {
			r := m.ahead(id, "n1", 1)
			change(r.Then)
			m.refuse(errs.BadCommand, r)
		})
	}
	r = m.ahead(id, "n1", 3)
	r.Then.Then.Then.Then = &StepReport{StepKey: r.StepKey}
	r.Then.Then.Then.Then.Phase = PhaseActive
	m.refuse(errs.BadCommand, r)
	m.ok(m.ahead(id, "n1", 3))
}

// A result that a builder reports ahead can fail the deployment, in the phase that it belongs to.
func TestDeploymentFinishesWithRunAheadResults(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	m.dockerfile = map[string]bool{id: true} // and no node has an engine
	m.ok(m.ahead(id, "n1", 1))
	if d := m.deployment(id); d.Status != StatusFailed || d.Failure.Code != errs.NoEngine || d.Failure.Phase != PhaseBuilding {
		t.Errorf("it is %s: %+v", d.Status, d.Failure)
	}
}

// then adds mostly valid results of work done ahead to a report.
func (w *world) then(d *Deployment, r *StepReport) {
	d = d.clone()
	for range rapid.SampledFrom([]int{0, 0, 0, 1, 1, 1, 2, 3}).Draw(w.T, "ahead") {
		if d.Phase = w.f.Level().Next(d.Phase); d.Phase == "" {
			return
		}
		r.Then = &StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: 1, Node: r.Node}
		if r = r.Then; d.RoleIn(d.Phase) == RoleBuilder {
			w.found(d, r)
		}
		switch rapid.IntRange(0, 19).Draw(w.T, "ahead wrong") {
		case 0:
			r.Node = someNodes.Draw(w.T, "ahead by")
		case 1:
			r.Phase = somePhases.Draw(w.T, "ahead in")
		case 2:
			r.Instance = &Instance{Node: r.Node}
		}
	}
}

// Reports of work done ahead are mixed randomly with failures, retries and reassignments. A step is done only if its
// node has reported it since it was last assigned, and no phase ends while a node is still working on it.
func TestRunAheadNeverReportsForAnotherNode(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := docked(t)
		id := m.begin(rapid.SampledFrom([]func(int, string) DeploymentCreate{creation, ofGit, ofImage}).Draw(rt, "source")(1, "blog"), "n1", "n2", "n3")
		w := &world{T: rt, f: m.f}
		said := map[[2]string]bool{} // phase and node
		for range rapid.IntRange(1, 40).Draw(rt, "commands") {
			d := m.deployment(id)
			if d.Status != StatusRunning {
				break
			}
			node := rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(rt, "node")
			attempt := 1
			if s := d.Step(d.Phase, node); s != nil {
				attempt = s.Attempt
			}
			key := StepKey{Deployment: id, Phase: d.Phase, Attempt: attempt, Node: node}
			switch rapid.IntRange(0, 9).Draw(rt, "what") {
			case 0:
				m.send(m.stamp(StepReport{StepKey: key, Failure: &Failure{Code: errs.DiskFull, Message: "no room"}}))
			case 1:
				m.send(m.stamp(DeploymentRetry{ID: id, Phase: d.Phase, Node: node, Attempt: attempt, Reason: "again"}))
			case 2:
				targets := rapid.SliceOfN(rapid.SampledFrom([]string{"n1", "n2", "n3"}), 1, 3).Draw(rt, "targets")
				if m.send(m.stamp(DeploymentAssign{ID: id, Phase: d.Phase, Builder: d.Builder, Targets: targets, Reason: "moved"}))[0].Err == nil {
					for k := range said { // a removed node's reports for later phases no longer count
						if k[1] != d.Builder && !slices.Contains(targets, k[1]) && Phase(k[0]).Order() >= d.Phase.Order() {
							delete(said, k)
						}
					}
				}
			default:
				r := StepReport{StepKey: key}
				fill(d, false, &r)
				w.then(d, &r)
				if m.send(m.stamp(r))[0].Err == nil {
					for n := &r; n != nil; n = n.Then {
						said[[2]string{string(n.Phase), n.Node}] = true
					}
				}
			}
			checkSaid(rt, m.deployment(id), said)
			checkInvariants(rt, m.state(), m.state())
		}
	})
}

func checkSaid(t *rapid.T, d *Deployment, said map[[2]string]bool) {
	for _, s := range d.Steps {
		if s.State == StepDone && !said[[2]string{string(s.Phase), s.Node}] {
			t.Fatalf("%s of %s is done and %s has not said so: %s", s.Phase, d.ID, s.Node, steps(d))
		}
	}
}
