package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/internal/base/feature"
)

// ServiceEdits records how updates have changed a service since its compose file was last deployed; from Level9 on.
type ServiceEdits struct {
	Input  string        `cbor:"input,omitempty"` // the service's Input before the first update; "" if unknown
	Update ServiceUpdate `cbor:"update"`          // the settings that were changed
}

// edits returns the edits of the service that d runs. Updates below Level9 did not record which settings they changed, so
// all editable settings count as changed.
func (d *Deployment) edits() ServiceEdits {
	switch c := d.Spec.Container; {
	case d.Edits != nil:
		return *d.Edits
	case d.Edited():
		return ServiceEdits{Update: ServiceUpdate{Port: &c.Port, Resources: &c.Resources, Health: new(d.Spec.Health),
			Volumes: append([]Volume{}, c.NamedVolumes()...), Overlap: &c.Overlap}}
	}
	return ServiceEdits{Input: d.Input}
}

// recordEdits adds the settings that u changes to the edits of the new child c, before u is applied to it.
func (c *Deployment) recordEdits(u ServiceUpdate) {
	edits, next := c.edits(), u.Over(c.Spec)
	keys := c.Spec.ChangedKeys(next)
	changes := func(prefix string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, prefix) })
	}
	if changes("port") {
		edits.Update.Port = u.Port
	}
	if changes("resources") {
		edits.Update.Resources = u.Resources
	}
	if changes("health") {
		edits.Update.Health = &next.Health
	}
	if changes("volumes") {
		edits.Update.Volumes = u.Volumes
	}
	if changes("overlap") {
		edits.Update.Overlap = u.Overlap
	}
	c.Edits = &edits
}

// KeepsEdits reports whether d keeps the edited settings and replica counts of its services, because it only applies changed
// variables to a deployment that was live.
func (s *State) KeepsEdits(d *Deployment) bool {
	return s.Has(feature.ServiceEdits) && d.Rebuilds != "" && !s.Promotes(d)
}

// editedWorkload returns the workload whose edits d keeps for a service, or nil.
func (s *State) editedWorkload(d *Deployment, service string) *Deployment {
	if w := s.Workload(s.Deployment(d.Rebuilds), service); s.KeepsEdits(d) && w != nil && w.Edited() {
		return w
	}
	return nil
}

// WithEdits returns a service that d declares, with the edited settings that d keeps.
func (s *State) WithEdits(d *Deployment, service Service) Service {
	if w := s.editedWorkload(d, service.Name); w != nil {
		service.Spec = w.edits().Update.Over(service.Spec)
	}
	return service
}

// keepEdits applies the edits that d keeps to c, its new child. The service keeps running if its variables are unchanged.
func (s *State) keepEdits(d, c *Deployment) error {
	w := s.editedWorkload(d, c.Service)
	if w == nil {
		return nil
	}
	edits, input := w.edits(), w.Input
	if c.Input != edits.Input {
		input = editedPrefix + d.ID
	}
	c.Spec, c.Edits, c.Input = edits.Update.Over(c.Spec), &ServiceEdits{Input: c.Input, Update: edits.Update}, input
	var err error
	if m := s.Deployment(d.Rebuilds).Member(c.Service); c.Scale > 1 && c.Scale != m.ScaledFrom { // the file's replica count applies
		err = s.checkScale(c, Replicas(c.Scale))
	}
	return cmp.Or(err, c.Spec.validateAt(s.Level()))
}
