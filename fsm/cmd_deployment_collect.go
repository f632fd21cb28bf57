package fsm

import "kontiki/errs"

// DeploymentCollect garbage collects a deployment's artifact and orders nodes to remove their copies.
type DeploymentCollect struct {
	ID     string `cbor:"id"`
	Reason string `cbor:"reason"`
}

// Kind implements Body.
func (DeploymentCollect) Kind() Kind { return "deployment.collect" }

func init() {
	register(true, applyDeploymentCollect, func(b DeploymentCollect) string { return b.ID })
}

func applyDeploymentCollect(t *tx, _ Command, b DeploymentCollect) (any, error) {
	d := t.state().Deployment(b.ID)
	if d == nil {
		return nil, notFound("deployment", b.ID)
	}
	if err := d.collectable(t.state()); err != nil {
		return nil, err
	}
	t.collect(d, b.Reason)
	return nil, nil
}

func (t *tx) collect(d *Deployment, reason string) {
	c := d.clone()
	c.Collected, c.WantedAt = true, 0
	t.event(c, "", eventCollected, reason)
	put(t, tableDeployments, c, &c.Indexes)
	t.orderCleanups(c, t.nodesWithData(c), reason)
	if c.IsParent() {
		t.collectMembers(c, reason)
	}
}

// collectable returns nil if the deployment may be garbage collected, and otherwise an error that explains why not.
func (d *Deployment) collectable(s *State) error {
	switch {
	case d.Collected:
		return errs.New(errs.Exists, "deployment %s was already garbage collected", d.ID)
	case d.IsChild():
		return errs.New(errs.Conflict, "cannot garbage collect %s separately: it is one service of a larger deployment", d.ID)
	case d.Status != StatusSuperseded && d.Status != StatusPreview:
		return errs.New(errs.Conflict, "deployment %s is %s and cannot be garbage collected", d.ID, d.Status)
	}
	if j := s.JobUsing(d); j != nil {
		return errs.New(errs.Conflict, "job %s is still running, so deployment %s cannot be garbage collected", j.Spec.Name, d.ID)
	}
	if r := s.RollbackInto(d.ID); r != nil {
		return errs.New(errs.Conflict, "rollback %s still needs deployment %s", r.ID, d.ID)
	}
	return nil
}

// nodesWithData returns the nodes that may store data for the deployment: the nodes that worked on it or serve it. For an
// image deployment, the result includes every node with a Docker engine, because the state keeps no record of a replica
// that was added later and then retired.
func (t *tx) nodesWithData(d *Deployment) []string {
	var nodes []string
	for _, x := range d.Steps {
		if x.Node != "" {
			nodes = with(nodes, x.Node)
		}
	}
	for _, i := range d.Instances {
		nodes = with(nodes, i.Node)
	}
	for n := range t.state().Nodes() {
		if d.IsImage() && n.HasDocker() {
			nodes = with(nodes, n.ID)
		}
	}
	return nodes
}
