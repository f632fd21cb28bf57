package readiness

import (
	"context"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	// warmupTimeout is the total timeout of AwaitProjects.
	warmupTimeout = 10 * time.Minute
	// stallTimeout and resumeTimeout limit how long one slow project can keep a node unready. While the node is
	// unready, a load balancer sends it no traffic for its other projects either.
	stallTimeout  = time.Minute
	resumeTimeout = 20 * time.Second
	// orderGrace is how long to wait for the leader to order a placement. After that, the project is assumed to be
	// unschedulable.
	orderGrace = 3 * time.Second
)

// AwaitProjects waits until the node has started the projects that no other node serves, as after a restore, a recovery
// or a reboot. It does not wait for a project that has failed to start: the project's health reports that failure. The
// callback settled reports whether the agent has finished starting a deployment. The callback reconciled reports
// whether this node is the leader and has completed a pass.
func (t *Tracker) AwaitProjects(ctx context.Context, settled func(project, deployment string) bool, reconciled func() bool) {
	start := time.Now()
	active := start              // when the leader was last seen placing a project
	progress, served := start, 0 // progress is when the number of served projects last grew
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
		if backoff.For(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}

// warmup describes a node's remaining startup work for the active deployments that no other node serves.
type warmup struct {
	placing  bool // a deployment is in its first placement attempt on this node
	unplaced bool // a deployment has no replica and no pending placement, and this node is the only member
	resuming bool // a deployment is being resumed after the node's start
	served   int  // number of active deployments that have a replica on any node
}

// waits reports whether the node stays unready. total is how long it has waited, stalled is the time since the number
// of served projects last grew, and idle is the time since the leader last placed a project.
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
		case d.Stopped:
		case len(d.Instances) == 0:
			w.placing = w.placing || attempts[d.ID] == 1
			w.unplaced = w.unplaced || alone && attempts[d.ID] == 0
		case len(d.Instances) == 1 && d.Serves(node):
			w.resuming = w.resuming || !settled(d.Project, d.ID)
		}
	}
	return w
}
