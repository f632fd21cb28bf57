package cmd

import (
	"fmt"
	"strings"

	"kontiki/fsm"
)

// sharedBridgeRows returns a row that names the first projects on the shared bridge, if there are any.
func sharedBridgeRows(projects []string) [][]string {
	const limit = 5
	if len(projects) == 0 {
		return nil
	}
	names := strings.Join(projects[:min(len(projects), limit)], ", ")
	if len(projects) > limit {
		names += fmt.Sprintf(" and %d more", len(projects)-limit)
	}
	return [][]string{{"network", "not isolated, on the shared bridge: " + names}}
}

// networkRows describes the network of a single-container deployment.
func networkRows(d *fsm.Deployment) [][]string {
	if d.OnSharedBridge() {
		return [][]string{{"network", "shared bridge; to isolate it, set network.private in kontiki.yaml"}}
	}
	if !d.OnProjectNetwork() {
		return nil
	}
	n := d.Spec.Network
	rows := [][]string{{"network", "private"}}
	if len(n.Links) > 0 {
		rows = append(rows, []string{"links", strings.Join(n.Links, ", ")})
	}
	for _, p := range n.Ports {
		rows = append(rows, []string{"port", fmt.Sprintf("%s on every node, to container port %d", p, p.Target)})
	}
	return rows
}
