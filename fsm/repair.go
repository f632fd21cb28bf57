package fsm

import (
	"fmt"

	"kontiki/internal/base/feature"
)

// RepairKind is what a repair does.
type RepairKind string

// The repairs.
const (
	RepairPlace     RepairKind = "place"      // make the node serve a live deployment
	RepairCleanup   RepairKind = "cleanup"    // remove a deployment's data from the node
	RepairForget    RepairKind = "forget"     // remove a deleted project's data from the node
	RepairFetchBlob RepairKind = "fetch_blob" // hold a copy of a blob
	RepairDropBlob  RepairKind = "drop_blob"  // remove a blob that nothing references
	RepairRestart   RepairKind = "restart"    // replace an unhealthy container or server
	RepairRemove    RepairKind = "remove"     // remove an orphan, which Object names as kind:id
	RepairRetire    RepairKind = "retire"     // drain and stop a superseded deployment's containers; keep its image

	RepairFetchImage RepairKind = "fetch_image" // fetch a live deployment's image in advance, to be ready for a failover; from Level8 on
)

// Repair is a task that is assigned to one node, outside of a deployment's phases. It is committed before the node acts, and
// the node then reports the result.
type Repair struct {
	ID         string     `json:"id"`
	Kind       RepairKind `json:"kind"`
	Node       string     `json:"node"`
	Project    string     `json:"project,omitempty"`
	Deployment string     `json:"deployment,omitempty"`
	// Service and Number identify Deployment for users. They are set only in API responses; see State.WithDeployment.
	Service string `json:"service,omitempty" cbor:"-"`
	Number  uint64 `json:"number,omitempty" cbor:"-"`
	Digest  string `json:"digest,omitempty"`
	// Object depends on Kind. For RepairRemove it is the kind:id to remove, and for RepairPlace the part to repair. For
	// RepairFetchBlob it is ObjectDamaged if a corrupt copy is being replaced.
	Object  string    `json:"object,omitempty"`
	Reason  string    `json:"reason"`
	State   StepState `json:"state"` // pending, done or abandoned; a failed attempt leaves the repair pending
	Attempt int       `json:"attempt"`
	Outcome
	Indexes
}

// WithDeployment returns a repair as the API shows it: a copy with Service and Number, unless its deployment has been pruned.
func (s *State) WithDeployment(r *Repair) *Repair {
	d := s.Deployment(r.Deployment)
	if d == nil || d.Project != r.Project {
		return r
	}
	c := *r
	c.Service, c.Number = d.Service, d.Number
	return &c
}

// Target returns the repair's project, followed by a slash and the service if that is known.
func (r *Repair) Target() string {
	if r.Service == "" {
		return r.Project
	}
	return r.Project + "/" + r.Service
}

// deploymentName returns how a repair's reason refers to a deployment.
func (t *tx) deploymentName(d *Deployment) string {
	if t.has(feature.RepairWording) {
		return fmt.Sprint("#", d.Number)
	}
	return d.ID
}

// Outcome holds a repair's timestamps and result message.
type Outcome struct {
	OrderedAt  Time   `json:"ordered_at"`
	FinishedAt Time   `json:"finished_at,omitzero"`
	Message    string `json:"message,omitempty"`
}
