// Package cluster implements the commands that configure, monitor and repair a cluster and its nodes.
package cluster

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// Commands returns the package's top-level commands. onMachines are the subcommands of kontiki node that act on a machine.
func Commands(a *cli.App, onMachines ...*cobra.Command) []*cobra.Command {
	return []*cobra.Command{newPeers(a), newNode(a, onMachines), newSettings(a), newCertificate(a), newChannel(a), newSecrets(a),
		newAuthority(a), newFence(a), newGC(a), newRemovals(a), newRepairs(a), newReconcile(a), newAlerts(a), newStuck(a),
		newMirror(a), newStats(a), newUsage(a), newLogLevel(a), newHashes(a)}
}
