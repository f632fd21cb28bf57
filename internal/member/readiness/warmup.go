package readiness

import (
	"context"
	"time"

	"kontiki/fsm"
)

const (
	// warmupTimeout bounds the whole wait.
	warmupTimeout = 10 * time.Minute
	// stallTimeout and resumeTimeout bound how long one project can keep a node, and so its other projects, out of a load balancer.
	stallTimeout  = time.Minute
	resumeTimeout = 20 * time.Second
	// orderGrace is how long the leader has to order a placement. Without an order, the project cannot be placed.
	orderGrace = 3 * time.Second
)

// AwaitProjects waits until the node has started the projects that no other node serves, as after a restore, a recovery or a
// reboot. It does not wait for a project that has failed to start: that is reported by the project's health. settled
// reports whether the agent has finished starting a deployment, and reconciled whether this node leads and has completed a pass.
func (t *Tracker) AwaitProjects(ctx context.Context, settled func(project, deployment string) bool, reconciled func() bool) {
	start := time.Now()
	active := start              // when the leader was last seen to be still placing
	progress, served := start, 0 // when another project was last seen to be served
	for {
		s := t.Replica.State()
		w := warmupOf(s, t.Node, settled)
		if w.placing || !reconciled() || s.Node(t.Node) == nil || s.Node(t.Node).Engine == "" {
			active = time.Now()
		}
		if w.served > served {
			progress, served = time.Now(), w.served
		}
		if !w.waits(time.Since(start), time.Since(progress), time.Since(active)) {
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
	if total >= warmupTimeout || w.served > 0 && stalled >= stallTimeout {
		return false
	}
	return w.placing || w.unplaced && idle < orderGrace || w.resuming && total < resumeTimeout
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
