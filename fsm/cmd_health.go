package fsm

import "kontiki/errs"

// HealthNote updates the health of a live deployment and its instances. The leader commits a HealthNote whenever the health
// changes. A project has the health of its active deployment; previews do not affect the project's health.
type HealthNote struct {
	Deployment string         `cbor:"deployment"`
	Status     HealthStatus   `cbor:"well"`
	Reason     string         `cbor:"reason,omitempty"`
	Instances  []InstanceNote `cbor:"instances,omitempty"` // each element identifies its instance by node ID

	// Well is used by NewCommand if Status is empty.
	//
	// Deprecated: Use Status.
	Well HealthStatus `cbor:"-"`
}

// InstanceNote is the part of a HealthNote about one instance.
type InstanceNote struct {
	Node     string       `cbor:"node"`
	Status   HealthStatus `cbor:"well"`
	Reason   string       `cbor:"reason,omitempty"`
	Restarts int          `cbor:"restarts,omitempty"`
	Run      ContainerRun `cbor:"run,omitzero" level:"8"`

	// Well is used by NewCommand if Status is empty.
	//
	// Deprecated: Use Status.
	Well HealthStatus `cbor:"-"`
}

// Kind implements Body.
func (HealthNote) Kind() Kind { return "health.note" }

func init() { register(false, applyHealthNote, func(b HealthNote) string { return b.Deployment }) }

// maxReason is the size limit of a health reason, in bytes.
const maxReason = 1000

func checkHealth(w HealthStatus, reason string) error {
	if !w.known() || len(reason) > maxReason || !Printable(reason) {
		return errs.New(errs.BadCommand, "invalid health status %q with reason %q", clip(string(w)), clip(reason))
	}
	return nil
}

func (b HealthNote) check(d *Deployment) error {
	if err := checkHealth(b.Status, b.Reason); err != nil {
		return err
	}
	for _, i := range b.Instances {
		if err := checkHealth(i.Status, i.Reason); err != nil {
			return err
		}
		if i.Restarts < 0 {
			return errs.New(errs.BadCommand, "invalid restart count %d on node %q", i.Restarts, clip(i.Node))
		}
		if !d.Serves(i.Node) {
			return errs.New(errs.StaleReport, "deployment %s does not run on node %q", d.ID, clip(i.Node))
		}
	}
	return nil
}

func applyHealthNote(t *tx, _ Command, b HealthNote) (any, error) {
	d := t.state().Deployment(b.Deployment)
	if d == nil {
		return nil, notFound("deployment", b.Deployment)
	}
	if !d.Live() || d.IsParent() {
		return nil, errs.New(errs.StaleReport, "deployment %s is %s and no longer serves traffic", d.ID, d.Status)
	}
	if err := b.check(d); err != nil {
		return nil, err
	}
	c := d.clone()
	for _, note := range b.Instances {
		for i := range c.Instances {
			if x := &c.Instances[i]; x.Node == note.Node {
				x.Condition, x.Restarts, x.Run = x.withStatus(note.Status, note.Reason, t.now), note.Restarts, note.Run
			}
		}
	}
	if c.IsChild() {
		c.Health = c.Health.withStatus(b.Status, b.Reason, t.now)
	}
	put(t, tableDeployments, c, &c.Indexes)
	if d.Status != StatusActive {
		return nil, nil
	}
	t.releaseMoveSnapshots(d.Project)
	p := *t.state().Project(d.Project)
	status, reason := b.Status, b.Reason
	if d.IsChild() {
		status, reason = t.state().servicesHealth(t.state().ActiveOf(&p))
	}
	if health := p.Health.withStatus(status, reason, t.now); health.Status != p.Health.Status || health.Reason != p.Health.Reason {
		p.Health = health
		put(t, tableProjects, &p, &p.Indexes)
	}
	return nil, nil
}
