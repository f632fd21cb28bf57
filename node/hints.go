package node

import (
	"context"
	"net/http"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
	"kontiki/inventory"
	"kontiki/pki"
)

const (
	hintPause = 50 * time.Millisecond // window in which a project's events are coalesced
	hintLimit = 2 * time.Second       // timeout for sending hints to the leader
	hintAgain = 500 * time.Millisecond
	mostHints = 1000 // per batch; more are replaced by one hint for the whole node
)

// hints notifies the current leader of changes on this node. Delivery is best effort: the leader's next full pass finds
// anything that is lost.
type hints struct {
	n    *Node
	feed chan inventory.Hint // read by this node's reconciliation loop while it leads
	wake chan struct{}

	mu      sync.Mutex
	pending map[string]string // project → what
}

func newHints(n *Node) *hints {
	return &hints{n: n, feed: make(chan inventory.Hint, 4*mostHints), wake: make(chan struct{}, 1), pending: map[string]string{}}
}

// tell queues a hint that a project has changed, or the whole node if project is "".
func (h *hints) tell(project, what string) {
	h.mu.Lock()
	if len(h.pending) >= mostHints {
		clear(h.pending)
		project, what = "", "too many changes to list"
	}
	if _, known := h.pending[project]; !known {
		h.pending[project] = what
	}
	h.mu.Unlock()
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

func (h *hints) take() []inventory.Hint {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []inventory.Hint
	for p, what := range h.pending {
		out = append(out, inventory.Hint{Node: h.n.ID(), Project: p, What: what})
	}
	clear(h.pending)
	return out
}

// run sends hints until ctx is cancelled. The first is sent at once, and those that follow closely are batched.
func (h *hints) run(ctx context.Context) {
	for {
		select {
		case <-h.wake:
		case <-ctx.Done():
			return
		}
		if told := h.take(); len(told) > 0 {
			h.send(ctx, told)
		}
		select {
		case <-time.After(hintPause):
		case <-ctx.Done():
			return
		}
	}
}

// send delivers hints to the leader. It retries once, because the leader may be changing.
func (h *hints) send(ctx context.Context, told []inventory.Hint) {
	for _, t := range told {
		h.n.cfg.Logger.Info("a project changed on this node", "project", t.Project, "what", t.What)
	}
	err := h.post(ctx, told)
	if err != nil {
		select {
		case <-time.After(hintAgain):
		case <-ctx.Done():
			return
		}
		err = h.post(ctx, told)
	}
	if err != nil && ctx.Err() == nil {
		h.n.cfg.Logger.Debug("failed to report a change to the leader; its next pass will find it", "error", err)
	}
}

func (h *hints) post(ctx context.Context, told []inventory.Hint) error {
	leader, _, _ := h.n.cluster.Leader()
	if leader == h.n.ID() {
		h.offer(told)
		return nil
	}
	if leader == "" {
		return errs.New(errs.NoLeader, "node %q does not know a leader", h.n.ID())
	}
	return h.n.askPeer(ctx, leader, peer.Call{Method: http.MethodPost, Path: "/hint", In: told, Within: hintLimit}, nil)
}

// offer passes hints to the local reconciliation loop. If the queue is full they are dropped, and the next full pass
// finds the changes.
func (h *hints) offer(told []inventory.Hint) {
	for _, t := range told {
		select {
		case h.feed <- t:
		default:
			return
		}
	}
}

// takeHints receives another node's hints on the leader.
func (n *Node) takeHints(r *http.Request, told []inventory.Hint) (int, error) {
	if len(told) > mostHints+1 {
		return 0, errs.New(errs.TooMany, "too many hints: %d exceeds the limit of %d", len(told), mostHints+1)
	}
	if !n.cluster.IsLeader() {
		return 0, errs.New(errs.NotLeader, "node %q is not the leader", n.ID())
	}
	for i := range told {
		told[i].Node = pki.NodeID(*r.TLS) // a node may report only its own changes
	}
	n.hints.offer(told)
	return 1, nil
}

// watchEngine turns events of this node's serving containers into hints.
func (n *Node) watchEngine(ctx context.Context) {
	if n.containers == nil {
		return
	}
	n.containers.Watch(ctx, func(c engine.Change) {
		if c.Recovered {
			n.agent.EngineAnswers()
		}
		switch {
		case c.All:
			n.hints.tell("", c.Description)
		case c.Deployment == "" && n.servesSite(c.Project), c.Deployment != "" && n.agent.Settled(c.Project, c.Deployment):
			n.hints.tell(c.Project, "container: "+c.Description)
		}
	})
}

// servesSite reports whether this node serves a live or preview static site of the project.
func (n *Node) servesSite(project string) bool {
	for d := range n.fsm.State().DeploymentsOf(project, 0) {
		if d.Live() && !d.IsImage() && d.Serves(n.ID()) {
			return true
		}
	}
	return false
}

// watchSites turns file changes in this node's live sites into hints. It verifies each change first, because the node
// makes most of them itself.
func (n *Node) watchSites(ctx context.Context) {
	served := func() map[string]string {
		out := map[string]string{}
		for d := range n.fsm.State().DeploymentsIn(fsm.StatusActive) {
			if !d.IsImage() && d.Serves(n.ID()) {
				out[d.Project] = d.ID
			}
		}
		return out
	}
	err := n.local.Watch(ctx, served, func(projects []string) {
		for _, p := range n.agent.Amiss(ctx, projects) {
			n.hints.tell(p, "files")
		}
	})
	if err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("cannot watch site files; the leader's periodic passes will check them instead", "error", err)
	}
}
