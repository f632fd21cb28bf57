package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/buildinfo"
)

func newPeers(a *cli.App) *cobra.Command {
	list := newPeerList(a)
	return cli.Group("peers", "List and remove the cluster's nodes", list.RunE, list, newPeerRemove(a))
}

func newPeerList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the nodes", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			peers, err := c.Peers(ctx)
			if err != nil {
				return err
			}
			a.CacheNodes(peers.Items)
			return cli.PrintList(a, peers.Items, PeersHead, func(p api.Peer) []string { return PeerRows([]api.Peer{p})[0] })
		}),
	}
}

// PeersHead is the header for PeerRows.
var PeersHead = []string{"node", "role", "state", "health", "reachable", "index?", "lag?", "engine?", "version?", "api?", "ingress?"}

// PeerRows returns a table row for each node.
func PeerRows(peers []api.Peer) [][]string {
	rows := make([][]string, len(peers))
	for i, p := range peers {
		reachable, index, lag := "yes", fmt.Sprint(p.MatchIndex), fmt.Sprint(p.Lag)
		if !p.Reachable {
			reachable = "no"
		}
		if !p.Reachable || p.MatchIndex == 0 { // a token that is limited to projects sees no index
			index, lag = "-", "-"
		}
		rows[i] = []string{p.ID, p.Role, string(p.Shown()), cli.OrDash(string(p.Health.Status)), reachable, index, lag, cli.OrDash(p.Engine), cli.OrDash(buildinfo.Display(p.Version)), p.APIAddr, p.IngressAddr}
	}
	return rows
}
