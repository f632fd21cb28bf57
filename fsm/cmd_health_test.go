package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestHealthNote(t *testing.T) {
	m := three(t)
	id := m.activate(1, "blog")
	p := m.state().Project("blog")
	if p.Health.Status != HealthHealthy || p.Health.Since != m.lastTime() || m.deployment(id).Instances[0].Status != HealthHealthy {
		t.Errorf("what has just passed its checks is %+v, on %+v", p.Health, m.deployment(id).Instances)
	}
	m.ok(HealthNote{Deployment: id, Status: HealthDegraded, Reason: "1 of 2 serve", Instances: []InstanceNote{{Node: "n2", Status: HealthUnhealthy, Reason: "exited", Restarts: 3}}})
	since := m.lastTime()
	p, d := m.state().Project("blog"), m.deployment(id)
	if p.Health != (Condition{Status: HealthDegraded, Well: HealthDegraded, Reason: "1 of 2 serve", Since: since}) {
		t.Errorf("health is %+v", p.Health)
	}
	if d.Instances[0].Status != HealthHealthy || d.Instances[1].Condition != (Condition{Status: HealthUnhealthy, Well: HealthUnhealthy, Reason: "exited", Since: since}) || d.Instances[1].Restarts != 3 {
		t.Errorf("instances are %+v", d.Instances)
	}
	m.ok(HealthNote{Deployment: id, Status: HealthDegraded, Reason: "none is left of 2"})
	if p := m.state().Project("blog"); p.Health.Since != since || p.Health.Reason != "none is left of 2" {
		t.Errorf("another reason for the same makes it %+v", p.Health)
	}
	m.ok(HealthNote{Deployment: id, Status: HealthHealthy})
	if p := m.state().Project("blog"); p.Health != (Condition{Status: HealthHealthy, Well: HealthHealthy, Since: m.lastTime()}) {
		t.Errorf("health is %+v", p.Health)
	}
}

func TestHealthNoteRefusals(t *testing.T) {
	m := three(t)
	old := m.activate(1, "blog")
	id := m.activate(2, "blog")
	running := m.start(3, "blog")
	m.refuse(errs.NotFound, HealthNote{Deployment: nth(9), Status: HealthHealthy})
	for _, of := range []string{old, running} {
		m.refuse(errs.StaleReport, HealthNote{Deployment: of, Status: HealthHealthy})
	}
	m.refuse(errs.BadCommand, HealthNote{Deployment: id, Status: "fine"})
	m.refuse(errs.BadCommand, HealthNote{Deployment: id, Status: HealthDegraded, Reason: strings.Repeat("x", maxReason+1)})
	m.refuse(errs.BadCommand, HealthNote{Deployment: id, Status: HealthDegraded, Instances: []InstanceNote{{Node: "n1", Status: ""}}})
	m.refuse(errs.BadCommand, HealthNote{Deployment: id, Status: HealthDegraded, Instances: []InstanceNote{{Node: "n1", Status: HealthHealthy, Restarts: -1}}})
	m.refuse(errs.StaleReport, HealthNote{Deployment: id, Status: HealthDegraded, Instances: []InstanceNote{{Node: "n3", Status: HealthHealthy}}})
	note := m.stamp(HealthNote{Deployment: id, Status: HealthDegraded})
	note.Term = m.term + 1
	if r := m.send(note)[0]; errs.CodeOf(errOf(r)) != errs.StaleReport {
		t.Errorf("decided in another term: %+v", r)
	}
}

// A replaced deployment's health does not carry over to the next one.
func TestHealthOfTheNextDeployment(t *testing.T) {
	m := three(t)
	id := m.activate(1, "blog")
	m.ok(HealthNote{Deployment: id, Status: HealthUnhealthy, Reason: "exited"})
	m.activate(2, "blog")
	if p := m.state().Project("blog"); p.Health != (Condition{Status: HealthHealthy, Well: HealthHealthy, Since: m.lastTime()}) {
		t.Errorf("health is %+v", p.Health)
	}
}

// A preview's health does not affect its project's.
func TestHealthOfAPreview(t *testing.T) {
	m := three(t)
	m.activate(1, "blog")
	id, b := nth(2), creation(2, "blog")
	b.Preview = true
	m.ok(b)
	m.ok(DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1", "n2"}})
	m.until(id, PhaseActive)
	health := m.state().Project("blog").Health
	m.ok(HealthNote{Deployment: id, Status: HealthUnhealthy, Reason: "exited", Instances: []InstanceNote{{Node: "n1", Status: HealthUnhealthy, Reason: "exited"}}})
	if d, p := m.deployment(id), m.state().Project("blog"); d.Instances[0].Status != HealthUnhealthy || p.Health != health {
		t.Errorf("the preview's instances are %+v, the project is %+v", d.Instances, p.Health)
	}
	m.ok(DeploymentCollect{ID: id, Reason: "it is old"})
	m.refuse(errs.StaleReport, HealthNote{Deployment: id, Status: HealthHealthy})
}
