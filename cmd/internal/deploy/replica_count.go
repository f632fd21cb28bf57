package deploy

import (
	"context"
	"fmt"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// FetchNodes returns the cluster's nodes. On error it returns nil, and replica counts fall back to the committed state.
func FetchNodes(ctx context.Context, c *client.Client) []api.Peer {
	peers, err := c.Peers(ctx)
	if err != nil {
		return nil
	}
	return peers.Items
}

// replicasDiffer reports whether a live deployment has more or fewer instances than target nodes.
func replicasDiffer(d fsm.Deployment) bool {
	return d.Status == fsm.StatusActive && len(d.Instances) != len(d.Targets)
}

// Serving returns a deployment's serving and desired replica counts. Without nodes, it uses only the committed state.
func Serving(d fsm.Deployment, nodes []api.Peer) string {
	if d.Live() && len(nodes) > 0 { // first, because a restored deployment has no targets
		return api.CountReplicas(d, nodes).String()
	}
	if len(d.Targets) == 0 {
		return "-"
	}
	if d.Stopped {
		return "0 of 0"
	}
	if len(d.Services) > 0 {
		return startedServices(d)
	}
	on := 0
	for _, i := range d.Instances {
		if i.Status == "" || i.Status.Serving() {
			on++
		}
	}
	return fmt.Sprintf("%d of %d", min(on, len(d.Targets)), len(d.Targets))
}

// startedServices returns how many long-running replicas of a parent deployment (a deployment with services) have a
// container, such as "2 of 3".
func startedServices(d fsm.Deployment) string {
	started, all := 0, 0
	for _, s := range d.Services {
		if !s.OneShot && s.Health.Status != fsm.HealthStopped {
			started, all = started+len(s.Instances), all+max(1, len(s.Instances))
		}
	}
	return fmt.Sprintf("%d of %d", started, all)
}
