package fsm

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
	Digest     string     `json:"digest,omitempty"`
	// Object depends on Kind. For RepairRemove it is the kind:id to remove, and for RepairPlace the part to repair. For
	// RepairFetchBlob it is ObjectDamaged if a corrupt copy is being replaced.
	Object  string    `json:"object,omitempty"`
	Reason  string    `json:"reason"`
	State   StepState `json:"state"` // pending, done or abandoned; a failed attempt leaves the repair pending
	Attempt int       `json:"attempt"`
	Outcome
	Indexes
}

// Outcome holds a repair's timestamps and result message.
type Outcome struct {
	OrderedAt  Time   `json:"ordered_at"`
	FinishedAt Time   `json:"finished_at,omitzero"`
	Message    string `json:"message,omitempty"`
}
