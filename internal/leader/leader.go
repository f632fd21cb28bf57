// Package leader connects the nodes with the leader's reconciliation loop. Nodes send it hints and inventories, and
// forward API requests that only the leader can serve. All types are safe for concurrent use.
package leader

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/internal/reconcile"
)

// Raft is the part of cluster.Cluster that this package uses.
type Raft interface {
	LeaderID() string
	IsLeader() bool
}

// Leader gives any node access to the leader's reconciliation loop. All exported fields are required, except FullPass.
type Leader struct {
	Node     string // this node's ID
	Replica  *fsm.FSM
	Raft     Raft
	Peers    peer.Members
	FullPass time.Duration // overrides the cluster's full-pass interval
	// Complete fills in the parts of the status that come from the leader's other tasks.
	Complete func(status *api.LeaderStatus)

	term atomic.Pointer[term] // nil unless this node is the leader
}

// term is a period in which this node is the leader.
type term struct {
	loop  *reconcile.Loop
	since fsm.Time
}

// Run runs the reconciliation loop until ctx is cancelled. The caller cancels ctx when this node loses leadership.
func (l *Leader) Run(ctx context.Context, loop *reconcile.Loop) {
	l.term.Store(&term{loop: loop, since: fsm.Now()})
	defer l.term.Store(nil)
	loop.Run(ctx)
}

// Loop returns the reconciliation loop, or nil if this node does not run it.
func (l *Leader) Loop() *reconcile.Loop {
	if t := l.term.Load(); t != nil {
		return t.loop
	}
	return nil
}

// Local returns the leader's status and the stuck deployments without sending a request. ok is false if this node does
// not run the loop.
func (l *Leader) Local() (status api.LeaderStatus, stuck []api.StuckDeployment, ok bool) {
	t := l.term.Load()
	if t == nil {
		return status, nil, false
	}
	return l.status(t), l.stuck(t.loop), true
}

// triggerTimeout is the timeout for a manually triggered pass, which waits for every node.
const triggerTimeout = time.Minute

// Status returns the leader's status.
func (l *Leader) Status(ctx context.Context) (out api.LeaderStatus, err error) {
	if t := l.leading(); t != nil {
		return l.status(t), nil
	}
	return out, l.forward(ctx, http.MethodGet, "/reconcile/status", &out)
}

// Stuck returns the deployments that are stuck, by the leader's clock.
func (l *Leader) Stuck(ctx context.Context) (out []api.StuckDeployment, err error) {
	if t := l.leading(); t != nil {
		return l.stuck(t.loop), nil
	}
	return out, l.forward(ctx, http.MethodGet, "/reconcile/stuck", &out)
}

// Trigger runs a full pass on the leader. If dry is true, it only returns the commands that the pass would propose.
func (l *Leader) Trigger(ctx context.Context, dry bool) (out api.Pass, err error) {
	ctx, cancel := context.WithTimeout(ctx, triggerTimeout)
	defer cancel()
	if t := l.leading(); t != nil {
		return l.trigger(ctx, t.loop, dry)
	}
	path := "/reconcile/trigger"
	if dry {
		path += "?dry=1"
	}
	return out, l.forward(ctx, http.MethodPost, path, &out)
}

// Serve registers the handlers for the requests that other nodes forward.
func (l *Leader) Serve(mux *http.ServeMux) {
	mux.Handle("GET /reconcile/status", handle(l, func(_ *http.Request, t *term) (api.LeaderStatus, error) { return l.status(t), nil }))
	mux.Handle("GET /reconcile/stuck", handle(l, func(_ *http.Request, t *term) ([]api.StuckDeployment, error) { return l.stuck(t.loop), nil }))
	mux.Handle("POST /reconcile/trigger", handle(l, func(r *http.Request, t *term) (api.Pass, error) {
		return l.trigger(r.Context(), t.loop, r.URL.Query().Get("dry") != "")
	}))
}

// Action is an operation that any node can request and only the leader performs.
type Action[T any] struct {
	Leader *Leader
	Path   string // URL path of the POST request to the leader
	Run    func(ctx context.Context) (T, error)
}

// Do runs the action on the leader.
func (a Action[T]) Do(ctx context.Context) (out T, err error) {
	if a.Leader.leading() != nil {
		return a.Run(ctx)
	}
	return out, a.Leader.forward(ctx, http.MethodPost, a.Path, &out)
}

// Serve registers the handler for the requests that other nodes forward.
func (a Action[T]) Serve(mux *http.ServeMux) {
	mux.Handle("POST "+a.Path, handle(a.Leader, func(r *http.Request, _ *term) (T, error) { return a.Run(r.Context()) }))
}

// leading returns the current term if this node is the leader and runs the loop, and otherwise nil.
func (l *Leader) leading() *term {
	if t := l.term.Load(); t != nil && l.Raft.IsLeader() {
		return t
	}
	return nil
}

// forward sends a request to the leader, which must be another node.
func (l *Leader) forward(ctx context.Context, method, path string, out any) error {
	leader := l.Raft.LeaderID()
	if l.Replica.State().Node(leader) == nil || leader == l.Node { // a newly elected leader has no loop yet
		return errs.New(errs.NoLeader, "node %q has no known leader", l.Node).WithHint("retry in a moment")
	}
	err := l.Peers.Do(ctx, leader, peer.Call{Method: method, Path: path}, out)
	if errs.CodeOf(err) == errs.NotLeader {
		return errs.New(errs.NoLeader, "node %q is no longer the leader: %w", leader, err).WithHint("retry in a moment")
	}
	return err
}

// handle returns a handler that fails unless this node is the leader.
func handle[T any](l *Leader, serve func(r *http.Request, t *term) (T, error)) http.Handler {
	return peer.Serve(func(r *http.Request) (out T, err error) {
		t := l.leading()
		if t == nil {
			return out, errs.New(errs.NotLeader, "node %q is not the leader", l.Node)
		}
		return serve(r, t)
	})
}
