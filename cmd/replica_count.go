package cmd

import (
	"context"
	"fmt"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// fetchNodes returns the cluster's nodes. On error it returns nil, and replica counts fall back to the committed state.
func fetchNodes(ctx context.Context, c *client.Client) []api.Peer {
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

// serving returns a deployment's serving and desired replica counts. Without nodes, it uses only the committed state.
func serving(d fsm.Deployment, nodes []api.Peer) string {
	if len(d.Targets) == 0 {
		return "-"
	}
	if d.Stopped {
		return "0 of 0"
	}
	if d.IsParent() && (!d.Live() || len(nodes) == 0) {
		return startedServices(d)
	}
	if d.Live() && len(nodes) > 0 {
		return api.CountReplicas(d, nodes).String()
	}
	on := 0
	for _, i := range d.Instances {
		if i.Status == "" || i.Status.Serving() {
			on++
		}
	}
	return fmt.Sprintf("%d of %d", min(on, len(d.Targets)), len(d.Targets))
}
