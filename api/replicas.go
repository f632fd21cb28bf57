package api

import (
	"fmt"
	"slices"

	"kontiki/fsm"
)

// ReplicaCount is how many replicas of a live deployment serve requests.
type ReplicaCount struct {
	Serving int // replicas that are healthy or degraded
	Unknown int // replicas without a recent health observation
	Wanted  int
}

// ReplicaHealth returns the health of an instance on a node. It is unknown while the node is unreachable.
func ReplicaHealth(i fsm.Instance, n Peer) fsm.HealthStatus {
	if i.Status == "" || !n.Reachable || n.State.Unreachable() {
		return fsm.HealthUnknown
	}
	return i.Status
}

// CountReplicas counts the replicas of a live deployment on the cluster's nodes. For a deployment with several
// services, it returns the sum over all services.
func CountReplicas(d fsm.Deployment, nodes []Peer) ReplicaCount {
	var c ReplicaCount
	if len(d.Services) > 0 {
		for _, s := range d.Services {
			one := CountService(s, nodes)
			c = ReplicaCount{c.Serving + one.Serving, c.Unknown + one.Unknown, c.Wanted + one.Wanted}
		}
		return c
	}
	if d.Stopped {
		return c
	}
	for _, n := range nodes {
		if d.IsImage() && !n.HasDocker() {
			continue
		}
		for _, i := range d.Instances {
			switch health := ReplicaHealth(i, n); {
			case i.Node != n.ID:
			case health.Serving():
				c.Serving++
			case health == fsm.HealthUnknown:
				c.Unknown++
			}
		}
		if n.State != fsm.NodeLeaving && n.Drain == "" {
			c.Wanted++
		}
	}
	if d.Spec.Replicas > 0 {
		c.Wanted = min(c.Wanted, int(d.Spec.Replicas))
	}
	if d.OwnHostOnly() {
		c.Wanted = min(c.Wanted, len(d.Targets))
	}
	c.Wanted = max(c.Wanted, 1)
	// Cap the count, because a replica briefly runs on two nodes while it is being moved.
	c.Serving = min(c.Serving, c.Wanted)
	return c
}

// CountService counts the containers of one service of a live deployment. A one-shot, finished or stopped service has none.
func CountService(s fsm.ServiceStatus, nodes []Peer) ReplicaCount {
	if s.OneShot || s.Health.Finished() || s.Health.Status == fsm.HealthStopped {
		return ReplicaCount{}
	}
	d := fsm.Deployment{Source: fsm.Source{Type: fsm.SourceImage}, Spec: fsm.Spec{Replicas: 1}}
	if d.Instances = s.Instances; s.Global { // a global service wants one replica per instance, not per node: placement constraints may exclude nodes
		d.Spec.Replicas = fsm.Replicas(max(1, len(s.Instances)))
	}
	if s.Postgres == fsm.PostgresReplicated {
		d.Spec.Replicas = fsm.DatabaseGroupSize
	}
	return CountReplicas(d, nodes)
}

// String returns "2 of 3", or "? of 3" when no replica is known to be serving and some are unknown.
func (c ReplicaCount) String() string {
	if c.Serving == 0 && c.Unknown > 0 {
		return fmt.Sprintf("? of %d", c.Wanted)
	}
	return fmt.Sprintf("%d of %d", c.Serving, c.Wanted)
}

// Confirm takes a project's health as stored in the cluster state. It returns that health, or unknown if none of the
// project's replicas can be observed. The stored health can be out of date, because nothing updates it while there is
// no leader.
func (c ReplicaCount) Confirm(health fsm.HealthStatus) fsm.HealthStatus {
	if c.Serving == 0 && c.Unknown > 0 && health != fsm.HealthUnhealthy {
		return fsm.HealthUnknown
	}
	return health
}

// StoppingOn returns the sorted nodes that still have a container of a stopped service of d.
func StoppingOn(d fsm.Deployment) (nodes []string) {
	for _, i := range d.AllInstances() {
		if i.Status == fsm.HealthStopped {
			nodes = append(nodes, i.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
