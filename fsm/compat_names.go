package fsm

import (
	"cmp"
	"encoding/json"
	"slices"
)

// This file keeps the exported names from version 0.1.0 available under their old spelling. Deprecated fields are never
// encoded, so they are not part of the log, of snapshots or of the state hash, and Apply must not read them.

// Well is the former name of HealthStatus.
//
// Deprecated: Use HealthStatus.
type Well = HealthStatus

// The former names of the health statuses.
//
// Deprecated: Use HealthHealthy, HealthDegraded, HealthUnhealthy, HealthStarting and HealthUnknown.
const (
	WellHealthy   = HealthHealthy
	WellDegraded  = HealthDegraded
	WellUnhealthy = HealthUnhealthy
	WellStarting  = HealthStarting
	WellUnknown   = HealthUnknown
)

// Wanted is the former name of OnDemand.
//
// Deprecated: Use OnDemand.
func (d *Deployment) Wanted() bool { return d.OnDemand() }

// Aside is the former name of OwnHostOnly.
//
// Deprecated: Use OwnHostOnly.
func (d *Deployment) Aside() bool { return d.OwnHostOnly() }

// Wanted is the former name of OnDemand.
//
// Deprecated: Use OnDemand.
func (s *State) Wanted() func(yield func(*Deployment) bool) { return s.OnDemand() }

// LiveAside is the former name of OwnHostOnly.
//
// Deprecated: Use OwnHostOnly.
func (s *State) LiveAside() func(yield func(*Deployment) bool) { return s.OwnHostOnly() }

// Wantable is the former name of CheckOnDemand.
//
// Deprecated: Use CheckOnDemand.
func (s *State) Wantable(d *Deployment) error { return s.CheckOnDemand(d) }

// UnmarshalJSON decodes the condition and sets its deprecated field.
func (c *Condition) UnmarshalJSON(b []byte) error {
	type plain Condition
	err := json.Unmarshal(b, (*plain)(c))
	c.fillDeprecated()
	return err
}

// UnmarshalJSON decodes the whole instance. Without this method, the promoted method of the embedded Condition would be
// used, and would decode only the Condition.
func (i *Instance) UnmarshalJSON(b []byte) error {
	type plain Instance
	err := json.Unmarshal(b, &struct {
		*plain
		UnmarshalJSON struct{} `json:"-"` // hides the method that plain inherits from Condition
	}{plain: (*plain)(i)})
	i.fillDeprecated()
	return err
}

func (c *Condition) fillDeprecated() { c.Well = c.Status }

// fillDeprecated sets the deprecated fields of an object that was decoded from CBOR. An UnmarshalCBOR method would change the
// decoder's error messages, which are part of the state at Level1.
func fillDeprecated(object any) {
	switch o := object.(type) {
	case *Project:
		o.Health.fillDeprecated()
	case *Deployment:
		for i := range o.Instances {
			o.Instances[i].fillDeprecated()
		}
	}
}

// withoutDeprecated returns the body with the values of its deprecated fields moved to their replacement
// fields.
func withoutDeprecated(body Body) Body {
	var note HealthNote
	switch b := body.(type) {
	case HealthNote:
		note = b
	case *HealthNote:
		note = *b
	default:
		return body
	}
	note.Status, note.Instances = cmp.Or(note.Status, note.Well), slices.Clone(note.Instances)
	for i, n := range note.Instances {
		note.Instances[i].Status = cmp.Or(n.Status, n.Well)
	}
	return note
}
