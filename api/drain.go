package api

import "kontiki/fsm"

// DrainPlan is the response to GET /api/cluster/peers/{id}/drain: the deployments that the node serves, and where a drain
// would move them.
type DrainPlan struct {
	Node  string        `json:"node"`
	State fsm.NodeState `json:"state"`           // the node's state, as displayed to users
	Drain fsm.NodeState `json:"drain,omitempty"` // draining or drained, even if the node is unreachable; "" if no drain was requested
	Moves []DrainMove   `json:"moves"`           // sorted by project; empty when the node serves nothing
	// Jobs lists, as project/job, the jobs that have an unfinished run on the node. The drain is not complete before those runs are.
	Jobs []string `json:"jobs,omitempty"`
	// Unchecked is set if the node has containers and no recent report, so that DrainMove.Databases is unknown.
	Unchecked bool `json:"unchecked,omitempty"`
}

// DrainMove is a deployment that a drain moves off the node.
type DrainMove struct {
	Project    string           `json:"project"`
	Service    string           `json:"service,omitempty"`
	Deployment string           `json:"deployment"`
	Number     uint64           `json:"number"`
	Kind       fsm.ArtifactKind `json:"kind,omitempty"`
	Stay       []string         `json:"stay,omitempty"` // other nodes that already serve the deployment
	To         []string         `json:"to,omitempty"`   // nodes on which replacement replicas are started first
	Preview    bool             `json:"preview,omitempty"`
	Volumes    bool             `json:"volumes,omitempty"` // the deployment has volumes on the node and moves only with them
	// Unmanaged is set, together with Volumes, if a host path or driver volume keeps the replica on the node. It cannot be moved.
	Unmanaged bool `json:"unmanaged,omitempty"`
	// Role is set for a member of a replicated database. A primary first switches over. The member then is replaced on To, or stays if that is empty.
	Role ReplicationRole `json:"role,omitempty"`
	// NoPrimary is set while the member's database has no primary. The switchover or failover may need this node.
	NoPrimary bool `json:"no_primary,omitempty"`
	// StaysWith names a service that cannot leave the node and shares files with this one. If volumes are the reason, Volumes is set.
	StaysWith string `json:"stays_with,omitempty"`
	// Folders lists the writable mounts from the source. What the replica wrote to them does not move with it.
	Folders []string `json:"folders,omitempty"`
	// Databases names the databases and uploads that the replica has written outside its volumes. They do not move with it.
	Databases string `json:"databases,omitempty"`
}
