package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/internal/base/buildinfo"
)

func newPeers(a *app) *cobra.Command {
	list := newPeerList(a)
	return group("peers", "List and remove the cluster's nodes", list.RunE, list, newPeerRemove(a))
}

func newPeerList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the nodes", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runPeers(c.Context(), a) },
	}
}

func runPeers(ctx context.Context, a *app) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return err
	}
	a.cacheNodes(peers.Items)
	return printList(a, peers.Items, peersHead, func(p api.Peer) []string { return peerRows([]api.Peer{p})[0] })
}

var peersHead = []string{"node", "role", "state", "health", "reachable", "index?", "lag?", "engine?", "version?", "api?", "ingress?"}

func peerRows(peers []api.Peer) [][]string {
	rows := make([][]string, len(peers))
	for i, p := range peers {
		reachable, index, lag := "yes", fmt.Sprint(p.MatchIndex), fmt.Sprint(p.Lag)
		if !p.Reachable {
			reachable, index, lag = "no", "-", "-"
		}
		rows[i] = []string{p.ID, p.Role, string(p.Shown()), orDash(string(p.Health.Status)), reachable, index, lag, orDash(p.Engine), orDash(buildinfo.Display(p.Version)), p.APIAddr, p.IngressAddr}
	}
	return rows
}
