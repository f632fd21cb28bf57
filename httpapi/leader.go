package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

// queryLeader is how long to wait for the leader when a response is still useful without it.
const queryLeader = 500 * time.Millisecond

// leaderStatus returns the leader's status, or nil and the reason if it is unavailable.
func (s *server) leaderStatus(ctx context.Context) (*api.LeaderStatus, string) {
	if s.Monitor == nil {
		return nil, "this node cannot query the leader"
	}
	ctx, cancel := context.WithTimeout(ctx, queryLeader)
	defer cancel()
	status, err := s.Monitor.Status(ctx)
	if err != nil {
		return nil, errs.From(err).Message
	}
	return &status, ""
}

// clusterView queries the nodes and the leader concurrently, so that their timeouts do not add up in an unhealthy
// cluster. It fails only if this node cannot report its own status.
func (s *server) clusterView(ctx context.Context, state *fsm.State) (monitor.View, error) {
	out := monitor.View{State: state, Now: fsm.Now()}
	if s.Raft != nil {
		out.Changes = s.Raft().Changes
	}
	var wg sync.WaitGroup
	wg.Go(func() { out.Leader, out.Unknown = s.leaderStatus(ctx) })
	group, err := s.Members.Status(ctx)
	wg.Wait()
	if err != nil {
		return monitor.View{}, fmt.Errorf("get the cluster status: %w", err)
	}
	out.Group = group
	monitor.Describe(state, out.Group.Peers, out.Leader)
	return out, nil
}

// trigger makes the leader run a full reconciliation pass now.
func (s *server) trigger(c *call) error {
	if s.Monitor == nil {
		return notHere("reconciler")
	}
	dry, err := c.query.flag("dry_run")
	if err != nil {
		return err
	}
	defer c.takeLong()()
	pass, err := s.Monitor.Trigger(c.Request.Context(), dry)
	if err != nil {
		return err
	}
	if pass.Commands == nil {
		pass.Commands = []api.PlannedCommand{}
	}
	s.stamp(c, s.Replica.State().Index)
	return c.reply(http.StatusOK, pass)
}

func (s *server) stuck(c *call) error {
	if s.Monitor == nil {
		return notHere("leader monitor")
	}
	if _, err := s.view(c); err != nil {
		return err
	}
	found, err := s.Monitor.Stuck(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.StuckDeployments{Items: []api.StuckDeployment{}} // encode as [], not as null
	for _, d := range found {
		if c.canView(d.Project) {
			out.Items = append(out.Items, d)
		}
	}
	slices.SortFunc(out.Items, func(a, b api.StuckDeployment) int {
		return cmp.Or(cmp.Compare(b.Idle, a.Idle), cmp.Compare(a.Deployment, b.Deployment))
	})
	return c.reply(http.StatusOK, out)
}
