package project

import (
	"fmt"
	"strings"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// sharedBridgeRows returns a row that names the first projects on the shared bridge, if there are any.
func sharedBridgeRows(projects []string) [][]string {
	if len(projects) == 0 {
		return nil
	}
	return [][]string{{"network", "not isolated (on the shared Docker bridge network): " + cli.FirstNames(projects)}}
}

// networkRows describes the network of a single-container deployment.
func networkRows(d *fsm.Deployment) [][]string {
	if d.OnSharedBridge() {
		return [][]string{{"network", "shared Docker bridge; to isolate the project, set network.private in kontiki.yaml"}}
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
		rows = append(rows, []string{"port", fmt.Sprintf("%s on every node, forwarded to container port %d", p, p.Target)})
	}
	return rows
}
