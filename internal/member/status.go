package member

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/fsm"
	"kontiki/internal/peer"
)

// Raft is the part of cluster.Cluster that this package uses.
type Raft interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Leader() (id, addr string, term uint64)
	Members() []cluster.Member
	Contacts() []cluster.Member
	Status() cluster.Status
	CheckRemoval(id string) error
}

// Group reports the status of the Raft group, and raises the cluster's level.
type Group struct {
	Node, ClusterID string
	Replica         *fsm.FSM
	Raft            Raft
	Peers           peer.Members
	Committed       func() uint64     // the highest index that this node knows to be committed
	Fence           func() *api.Fence // this node's fence, or nil
	Steady          time.Duration     // how long all nodes must be ready before the level is raised
	Logger          *slog.Logger
}

// StatusTimeout is how long Status waits for a node.
const StatusTimeout = 500 * time.Millisecond

// CheckRemoval returns an error if removing the node would cost the cluster its quorum.
func (g *Group) CheckRemoval(id string) error { return g.Raft.CheckRemoval(id) }

// Status returns the Raft status of all nodes. A node that does not respond within StatusTimeout counts as unreachable.
func (g *Group) Status(ctx context.Context) (api.ClusterStatus, error) {
	return g.StatusWithin(ctx, StatusTimeout), nil
}

// StatusWithin is like Status, but with a custom timeout.
func (g *Group) StatusWithin(ctx context.Context, timeout time.Duration) api.ClusterStatus {
	leader, _, term := g.Raft.Leader()
	s := g.Replica.State()
	out := api.ClusterStatus{ID: g.ClusterID, Node: g.Node, Leader: leader, Term: term, Applied: g.Replica.Applied(),
		Commit: g.Committed(), Fence: g.Fence()}
	for node := range s.Nodes() {
		out.Peers = append(out.Peers, api.Peer{Node: *node})
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	statuses := make([]*cluster.Status, len(out.Peers))
	var wg sync.WaitGroup
	members := g.Raft.Members()
	for i := range out.Peers {
		out.Peers[i].Role = roleOf(out.Peers[i].ID, leader, members)
		wg.Go(func() { statuses[i] = g.fetchStatus(ctx, &out.Peers[i]) })
	}
	wg.Wait()
	out.Upgrade = upgradeProgress(s.Level(), out.Peers, statuses, g.Steady)
	highest := out.Applied
	for _, p := range out.Peers {
		highest = max(highest, p.MatchIndex)
	}
	for i := range out.Peers {
		out.Peers[i].Lag = highest - out.Peers[i].MatchIndex // MatchIndex is 0 for an unreachable node, so it lags by the whole log
	}
	return out
}

// fetchStatus requests a node's status, copies it into p and returns it. It returns nil if the node is unreachable.
func (g *Group) fetchStatus(ctx context.Context, p *api.Peer) *cluster.Status {
	var st cluster.Status
	if p.ID == g.Node {
		st, p.Reachable = g.Raft.Status(), true
	} else {
		p.Reachable = g.Peers.Do(ctx, p.ID, peer.Call{Path: "/cluster/status"}, &st) == nil
	}
	p.MatchIndex, p.LogWrite, p.LogStalled = st.Applied, fsm.Millis(st.Write.Milliseconds()), st.Stalled
	p.NoVote = (*api.NoVote)(st.NoVote)
	if !p.Reachable {
		return nil
	}
	return &st
}

func roleOf(id, leader string, members []cluster.Member) string {
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.ID == id })
	switch {
	case id == leader:
		return api.RoleLeader
	case i >= 0 && members[i].Voter:
		return api.RoleFollower
	}
	return api.RoleLearner
}
