package api

import (
	"cmp"
	"slices"

	"kontiki/fsm"
)

// UsageMinutes is the length of a Measured series in minutes.
const UsageMinutes = 60

// Usage is the response to GET /api/monitoring/usage: the resource usage of machines and containers. Nodes also
// exchange it with each other.
type Usage struct {
	Nodes      []NodeUsage      `json:"nodes"`      // sorted by ID; empty for a caller without a cluster role
	Containers []ContainerUsage `json:"containers"` // running containers, sorted by project, deployment and node
	// Unknown holds, by node ID, the reason why a node reported no usage.
	Unknown map[string]string `json:"unknown,omitempty"`
}

// NodeUsage is the total resource usage of a machine.
type NodeUsage struct {
	Node   string   `json:"node"`
	At     fsm.Time `json:"at,omitzero"`      // time of the last measurement, by the node's clock
	Engine string   `json:"engine,omitempty"` // name and version, such as docker 28.5.1; omitted if the node has no engine
	Cores  int      `json:"cores"`
	CPU    Measured `json:"cpu"`    // per cent of all cores
	Memory Measured `json:"memory"` // bytes
}

// ContainerUsage is the resource usage of a container.
type ContainerUsage struct {
	Project    string   `json:"project"`
	Deployment string   `json:"deployment,omitempty"` // omitted for a project's static file server
	Node       string   `json:"node"`
	Container  string   `json:"container"` // container ID
	CPU        Measured `json:"cpu"`       // per cent of one core
	Memory     Measured `json:"memory"`    // bytes, without the page cache
}

// Measured holds a metric's values over the last hour.
type Measured struct {
	Now   *float64 `json:"now"`             // latest value; null if it was not measured in the last minute
	Max   *float64 `json:"max"`             // highest value in the last hour; null if it was never measured
	Limit float64  `json:"limit,omitempty"` // omitted if there is no limit
	// Series has UsageMinutes values, one per minute, oldest first. Missing measurements are null.
	Series []*float64 `json:"series"`
}

// Sort sorts the nodes and containers into response order.
func (u *Usage) Sort() {
	slices.SortFunc(u.Nodes, func(a, b NodeUsage) int { return cmp.Compare(a.Node, b.Node) })
	slices.SortFunc(u.Containers, func(a, b ContainerUsage) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Deployment, b.Deployment), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Container, b.Container))
	})
}
