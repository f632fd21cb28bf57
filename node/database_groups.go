package node

import (
	"context"

	"kontiki/fsm"
	"kontiki/internal/database/groups"
	"kontiki/internal/reconcile/placement"
)

// openGroupLink connects this node with its members of replicated databases.
func (n *Node) openGroupLink() {
	n.groupLink = &groups.Link{Node: n.ID(), Replica: n.fsm, OpenSecret: n.secrets.OpenSecret, Peers: n.callPeer, Logger: n.cfg.Logger,
		Changed: func(project string) { n.hints.Notify(project, "a database member has changed") }}
	if n.containers != nil {
		n.groupLink.Supervisor = n.containers.FindSupervisor
	}
}

// readyMembers implements agent.Apps.ReadyMembers.
func (n *Node) readyMembers(ctx context.Context, g *fsm.DatabaseGroup) (nodes []string) {
	for _, m := range n.groupLink.Status(ctx, n.fsm.State(), g).Members {
		if m.Ready {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// leadDatabases makes the decisions of replicated databases while this node is the leader.
func (n *Node) leadDatabases(ctx context.Context, term uint64) {
	l := &groups.Leader{Node: n.ID(), Replica: n.fsm, Fetch: n.groupLink.Fetch, Propose: n.cluster.Propose, Fenced: n.fenced, Logger: n.cfg.Logger,
		Hosts: func() map[string]placement.Host {
			if loop := n.leader.Loop(); loop != nil {
				return loop.Status().Hosts
			}
			return nil
		}}
	l.Lead(ctx, term)
}
