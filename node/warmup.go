package node

import (
	"context"
	"time"

	"kontiki/fsm"
)

const (
	// placeLimit and resumeLimit bound how long one project can keep a node, and so all its other projects, out of a load balancer.
	placeLimit  = 10 * time.Minute
	resumeLimit = 20 * time.Second
	// orderGrace is how long the leader has to order a placement. Without an order, the project cannot be placed.
	orderGrace = 3 * time.Second
)

// awaitProjects waits until the node has started the projects that no other node serves, as after a restore, a recovery or a
// reboot. It does not wait for a project that has failed to start: that is reported by the project's health.
func (n *Node) awaitProjects(ctx context.Context) {
	began := time.Now()
	active := began // when the leader was last seen to be still placing
	for {
		s := n.fsm.State()
		w := warmupOf(s, n.ID(), n.agent.Settled)
		if loop := n.loop.Load(); w.placing || loop == nil || loop.Status().Passes == 0 || s.Node(n.ID()) == nil || s.Node(n.ID()).Engine == "" {
			active = time.Now()
		}
		waits := w.placing || w.unplaced && time.Since(active) < orderGrace || w.resuming && time.Since(began) < resumeLimit
		if !waits || time.Since(began) >= placeLimit {
			return
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return
		}
	}
}

// warmup is what a node still has to do for the active deployments that no other node serves.
type warmup struct {
	placing  bool // one is being placed here, in the first attempt
	unplaced bool // one has no replica and no order, and this node is the only member
	resuming bool // one is being checked and started after the node's start
}

func warmupOf(s *fsm.State, node string, settled func(project, deployment string) bool) (w warmup) {
	attempts := map[string]int{}
	for r := range s.PendingRepairs(node) {
		if r.Kind == fsm.RepairPlace {
			attempts[r.Deployment] = r.Attempt
		}
	}
	alone := true
	for n := range s.Nodes() {
		alone = alone && n.ID == node
	}
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		switch {
		case len(d.Instances) == 0:
			w.placing = w.placing || attempts[d.ID] == 1
			w.unplaced = w.unplaced || alone && attempts[d.ID] == 0
		case len(d.Instances) == 1 && d.Serves(node):
			w.resuming = w.resuming || !settled(d.Project, d.ID)
		}
	}
	return w
}
