package fsm

// NodeState is a node's status, as determined by the leader.
type NodeState string

// The node states.
const (
	NodeReady NodeState = "ready"
	NodeAway  NodeState = "away" // briefly unreachable: gets no new work
	NodeLost  NodeState = "lost" // unreachable for a long time: its replicas are placed elsewhere
	// NodeLeaving means that the node is being removed. It gets no new work, but keeps serving until it no longer has
	// the only replica of any deployment.
	NodeLeaving NodeState = "leaving"
	// The following states are stored in Node.Drain, independently of the node's reachability.

	// NodeDraining is being drained: its replicas are placed elsewhere first and then stopped.
	NodeDraining NodeState = "draining"
	NodeDrained  NodeState = "drained" // the node has no replicas and gets no work until it is undrained
)

// Unreachable reports whether the node is away or lost.
func (s NodeState) Unreachable() bool { return s == NodeAway || s == NodeLost }

// Node is a member of the cluster.
type Node struct {
	ID          string       `json:"id"`
	ClusterAddr string       `json:"cluster_addr"` // host:port for Raft and the other nodes
	APIAddr     string       `json:"api_addr"`     // host:port of the API
	IngressAddr string       `json:"ingress_addr"` // host:port of the ingress
	Engine      string       `json:"engine,omitempty"`
	Platform    string       `json:"platform,omitempty" level:"4"` // its Docker engine's platform, such as linux/arm64; "" if unknown
	Version     string       `json:"version,omitempty"`
	Incarnation string       `json:"incarnation,omitempty"` // changes when the node's data directory is replaced
	State       NodeState    `json:"state"`
	Reason      string       `json:"reason,omitempty"` // reason for the current State
	StateAt     Time         `json:"state_at"`
	JoinedAt    Time         `json:"joined_at"`
	Removals    HeldRemovals `json:"removals,omitzero"`
	// Drain is NodeDraining or NodeDrained once a drain has been requested, regardless of State.
	Drain NodeState `json:"drain,omitempty"`
	// DrainAt is when the drain was requested. It is 0 if the node is not draining or drained, or if an earlier version
	// committed the drain.
	DrainAt Time `json:"drain_at,omitzero"`
	// RebalanceIndex is the log index at which the node was undrained, stopped being lost or was skipped by a placement.
	// It is 0 once the leader has moved the node's share of the replicas back to it; see NodeRebalanced.
	RebalanceIndex uint64 `json:"rebalance_index,omitempty" level:"9"`
	// Certificate describes the certificate that the node authenticates with. It is zero until the node has reported
	// it.
	Certificate NodeCertificate `json:"certificate,omitzero" level:"7"`
	// Info is nil until the node has reported its labels and capacity.
	Info *NodeInfo `json:"info,omitempty" level:"8"`
	// Machine has the hardware addresses, separated by spaces, of the machine from which the node may write to the cluster's generation
	// in S3. It is empty until the node has reported them in that generation.
	Machine string `json:"-" cbor:"machine,omitempty" level:"9"`
	Indexes
}

// TakesWork reports whether the node is schedulable: it is ready and is not draining or drained.
func (n *Node) TakesWork() bool { return n.State == NodeReady && n.Drain == "" }

// Shown returns the state to display: the drain state of a ready node that has one, and otherwise State.
func (n *Node) Shown() NodeState {
	if n.State == NodeReady && n.Drain != "" {
		return n.Drain
	}
	return n.State
}

// The values of Node.Engine once the node has started. EngineDocker runs containers; EngineEmbedded serves only static
// sites.
const (
	EngineDocker   = "docker"
	EngineEmbedded = "embedded"
)

// HasDocker reports whether the node runs containers.
func (n *Node) HasDocker() bool { return n.Engine == EngineDocker }

// Runs reports whether the node can run the deployment. Containers require a Docker engine and an image for its
// platform.
func (n *Node) Runs(d *Deployment) bool {
	return !d.IsImage() || n.HasDocker() && (d.Artifact == nil || d.Artifact.Image == nil || d.Artifact.Image.RunsOn(n.Platform))
}

// RemovedNode records the ID of a permanently removed node. That ID is never accepted again.
type RemovedNode struct {
	ID string `json:"id"`
	At Time   `json:"at"`
	Indexes
}
