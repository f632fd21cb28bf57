package cmd

import (
	"github.com/spf13/cobra"
)

func newNode(a *app, cleanup *cobra.Command) *cobra.Command {
	return group("node", "List, drain, remove and clean up nodes", nil,
		sameAs("peers list", newPeerList(a)), sameAs("peers remove", newPeerRemove(a)), newNodeImpact(a), newNodeDrain(a), newNodeUndrain(a), newNodeFailover(a), cleanup)
}
