package rest

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
	"kontiki/internal/reconcile/placement"
)

// Observer queries the leader and the nodes. Monitor and Raft may be nil.
type Observer struct {
	Monitor Monitor
	Members Members
	Raft    func() monitor.RaftStats
}

// Members manages the membership of the Raft group.
type Members interface {
	// Admit adds a node that presents a join token. It can fail with errs.JoinToken, errs.RemovedPeer or
	// errs.IdentityMismatch.
	Admit(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error)
	// CheckRemoval fails with errs.QuorumLoss if removing the node would cost the cluster its quorum.
	CheckRemoval(id string) error
	// Status returns the Raft status of every node.
	Status(ctx context.Context) (api.ClusterStatus, error)
	// Hashes returns the state hash of every node at the same log index.
	Hashes(ctx context.Context) (api.Hashes, error)
}

// Monitor queries the leader from any node. Every method can fail with errs.NoLeader, or with errs.Unavailable if the
// leader is unreachable.
type Monitor interface {
	Status(ctx context.Context) (api.LeaderStatus, error)
	// Trigger runs a full reconciliation pass over all nodes. If dry is true, it only reports the commands that it
	// would propose.
	Trigger(ctx context.Context, dry bool) (api.Pass, error)
	// Stuck returns the deployments that are stuck, by the leader's clock.
	Stuck(ctx context.Context) ([]api.StuckDeployment, error)
}

// QueryLeader is how long to wait for the leader when a response is still useful without it.
const QueryLeader = 500 * time.Millisecond

// LeaderStatus returns the leader's status, or nil and the reason if it is unavailable.
func (s *Observer) LeaderStatus(ctx context.Context) (*api.LeaderStatus, string) {
	if s.Monitor == nil {
		return nil, "this node cannot query the leader"
	}
	ctx, cancel := context.WithTimeout(ctx, QueryLeader)
	defer cancel()
	status, err := s.Monitor.Status(ctx)
	if err != nil {
		return nil, errs.From(err).Message
	}
	return &status, ""
}

// electionWait is how long AwaitLeaderStatus waits for a new leader.
const electionWait = 2 * time.Second

// AwaitLeaderStatus is like LeaderStatus, but waits for an election. It is for plans, which would otherwise lack warnings or
// choose other nodes.
func (s *Observer) AwaitLeaderStatus(ctx context.Context) (*api.LeaderStatus, string) {
	for until := time.Now().Add(electionWait); ; time.Sleep(electionWait / 20) {
		status, unknown := s.LeaderStatus(ctx)
		if status != nil || s.Monitor == nil || ctx.Err() != nil || time.Now().After(until) {
			return status, unknown
		}
	}
}

// ClusterView queries the nodes and the leader concurrently, so that their timeouts do not add up in an unhealthy
// cluster. It fails only if this node cannot report its own status.
func (s *Observer) ClusterView(ctx context.Context, state *fsm.State) (monitor.View, error) {
	out := monitor.View{State: state, Now: fsm.Now()}
	if s.Raft != nil {
		out.Changes = s.Raft().Changes
	}
	var wg sync.WaitGroup
	wg.Go(func() { out.Leader, out.Unknown = s.LeaderStatus(ctx) })
	group, err := s.Members.Status(ctx)
	wg.Wait()
	if err != nil {
		return monitor.View{}, fmt.Errorf("failed to get the cluster status: %w", err)
	}
	out.Group = group
	monitor.Describe(state, out.Group.Peers, out.Leader)
	return out, nil
}

// HostsOf returns the leader's information about the nodes' disks and engines. leader is nil if it is unreachable.
func HostsOf(leader *api.LeaderStatus) map[string]placement.Host {
	hosts := map[string]placement.Host{}
	if leader != nil {
		for id, n := range leader.Nodes {
			hosts[id] = placement.Host{Disk: n.Disk, Engine: n.Engine, Down: n.EngineDown.Std(), Usage: n.Usage, Databases: n.DatabaseFiles}
		}
	}
	return hosts
}

// Hosts returns the leader's information about the nodes. It is empty if the leader is unreachable.
func (s *Observer) Hosts(ctx context.Context) map[string]placement.Host {
	leader, _ := s.AwaitLeaderStatus(ctx)
	return HostsOf(leader)
}
