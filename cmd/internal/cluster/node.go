package cluster

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newNode(a *cli.App, onMachines []*cobra.Command) *cobra.Command {
	return cli.Group("node", "List, add, drain and remove nodes", nil, append(onMachines,
		cli.SameAs("peers list", newPeerList(a)), cli.SameAs("peers remove", newPeerRemove(a)), newNodeImpact(a), newNodeDrain(a), newNodeUndrain(a), newNodeFailover(a), newNodeProfile(a))...)
}
