package node

import (
	"context"
	"time"

	"kontiki/fsm"
)

const (
	// placeLimit bounds the whole wait.
	placeLimit = 10 * time.Minute
	// stallLimit and resumeLimit bound how long one project can keep a node, and so its other projects, out of a load balancer.
	stallLimit  = time.Minute
	resumeLimit = 20 * time.Second
	// orderGrace is how long the leader has to order a placement. Without an order, the project cannot be placed.
	orderGrace = 3 * time.Second
)

// awaitProjects waits until the node has started the projects that no other node serves, as after a restore, a recovery or a
// reboot. It does not wait for a project that has failed to start: that is reported by the project's health.
func (n *Node) awaitProjects(ctx context.Context) {
	began := time.Now()
	active := began              // when the leader was last seen to be still placing
	progress, served := began, 0 // when another project was last seen to be served
	for {
		s := n.fsm.State()
		w := warmupOf(s, n.ID(), n.agent.Settled)
		if loop := n.loop.Load(); w.placing || loop == nil || loop.Status().Passes == 0 || s.Node(n.ID()) == nil || s.Node(n.ID()).Engine == "" {
			active = time.Now()
		}
		if w.served > served {
			progress, served = time.Now(), w.served
		}
		if !w.waits(time.Since(began), time.Since(progress), time.Since(active)) {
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
	served   int  // active deployments that have a replica, on any node
}

// waits reports whether the node stays unready, given how long it has waited in total, since another project was served, and since
// the leader last placed one.
func (w warmup) waits(total, stalled, idle time.Duration) bool {
	if total >= placeLimit || w.served > 0 && stalled >= stallLimit {
		return false
	}
	return w.placing || w.unplaced && idle < orderGrace || w.resuming && total < resumeLimit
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
		w.served += min(len(d.Instances), 1)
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
