package dashboard

import (
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// replicaStatus is the state of a deployment's replicas on each node.
type replicaStatus struct {
	api.ReplicaCount
	Nodes     []nodeState
	NodesUsed int
}

// nodeState is the state of a deployment on one node.
type nodeState struct{ Node, State, Class string }

// confirm returns the project's recorded health, or unknown if its replicas can no longer be observed.
func (s replicaStatus) confirm(state string) string {
	return string(s.Confirm(fsm.HealthStatus(state)))
}

// Text lists the nodes and their states as text, for screen readers and tooltips.
func (s replicaStatus) Text() string {
	text := make([]string, len(s.Nodes))
	for i, n := range s.Nodes {
		text[i] = n.Node + " " + n.State
	}
	return strings.Join(text, ", ")
}

// healthClasses are the CSS classes of replicas by their health.
var healthClasses = map[fsm.HealthStatus]string{fsm.HealthHealthy: "up", fsm.HealthDegraded: "warn", fsm.HealthStarting: "go", fsm.HealthUnhealthy: "x", fsm.HealthUnknown: "q", fsm.HealthStopped: "no"}

// bySeverity orders health from best to worst. A node with several replicas shows the worst.
var bySeverity = []fsm.HealthStatus{fsm.HealthStopped, fsm.HealthHealthy, fsm.HealthDegraded, fsm.HealthStarting, fsm.HealthUnknown, fsm.HealthUnhealthy}

func replicaStatusOf(d fsm.Deployment, nodes []api.Peer) replicaStatus {
	s := replicaStatus{ReplicaCount: api.CountReplicas(d, nodes)}
	instances := d.AllInstances()
	for _, n := range nodes {
		l := nodeState{Node: n.ID, State: "none", Class: "no"}
		worst := -1
		for _, i := range instances {
			if i.Node == n.ID {
				worst = max(worst, slices.Index(bySeverity, api.ReplicaHealth(i, n)))
			}
		}
		if worst >= 0 {
			l.State, l.Class = string(bySeverity[worst]), healthClasses[bySeverity[worst]]
			s.NodesUsed++
		}
		s.Nodes = append(s.Nodes, l)
	}
	return s
}
