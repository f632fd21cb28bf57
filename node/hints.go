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
	hintPause = 50 * time.Millisecond // in which what happens to one project is one hint
	hintLimit = 2 * time.Second       // for the leader to take hints
	hintAgain = 500 * time.Millisecond
	mostHints = 1000 // told at a time; of more the node as a whole is told
)

// hints tells the leader that something has changed here, whoever that is. What is lost the leader's next full pass finds.
type hints struct {
	n    *Node
	feed chan inventory.Hint // of this node's own loop, while it leads
	wake chan struct{}

	mu      sync.Mutex
	pending map[string]string // project → what
}

func newHints(n *Node) *hints {
	return &hints{n: n, feed: make(chan inventory.Hint, 4*mostHints), wake: make(chan struct{}, 1), pending: map[string]string{}}
}

// tell has the leader told that something of the project, or with "" of the node as a whole, has changed.
func (h *hints) tell(project, what string) {
	h.mu.Lock()
	if len(h.pending) >= mostHints {
		clear(h.pending)
		project, what = "", "many things have changed"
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

// run sends hints until ctx ends: the first one at once, and what comes right after it together.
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

// send gives hints to the leader. When that fails there may be another one in a moment, which is tried once.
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
		h.n.cfg.Logger.Debug("a change was not reported to the leader; its next pass finds it", "error", err)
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

// offer gives hints to this node's own loop; what it has no room for its next full pass finds.
func (h *hints) offer(told []inventory.Hint) {
	for _, t := range told {
		select {
		case h.feed <- t:
		default:
			return
		}
	}
}

// takeHints takes another node's hints for the loop, when this node leads.
func (n *Node) takeHints(r *http.Request, told []inventory.Hint) (int, error) {
	if len(told) > mostHints+1 {
		return 0, errs.New(errs.TooMany, "%d hints at once are over the limit of %d", len(told), mostHints+1)
	}
	if !n.cluster.IsLeader() {
		return 0, errs.New(errs.NotLeader, "node %q is not the leader", n.ID())
	}
	for i := range told {
		told[i].Node = pki.NodeID(*r.TLS) // nobody speaks for another node
	}
	n.hints.offer(told)
	return 1, nil
}

// watchEngine tells of what happens to the containers of what serves here.
func (n *Node) watchEngine(ctx context.Context) {
	if n.containers == nil {
		return
	}
	n.containers.Watch(ctx, func(c engine.Change) {
		if c.Back {
			n.agent.EngineAnswers()
		}
		switch {
		case c.All:
			n.hints.tell("", c.What)
		case c.Deployment == "" && n.servesSite(c.Project), c.Deployment != "" && n.agent.Settled(c.Project, c.Deployment):
			n.hints.tell(c.Project, "container: "+c.What)
		}
	})
}

// servesSite reports whether this node serves a site of the project, what is active or a preview.
func (n *Node) servesSite(project string) bool {
	for d := range n.fsm.State().DeploymentsOf(project, 0) {
		if d.Live() && !d.IsImage() && d.Serves(n.ID()) {
			return true
		}
	}
	return false
}

// watchSites tells of what happens to the releases and links of what serves here. What it is told of it looks at first: most
// of it this node has done itself.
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
		n.cfg.Logger.Warn("the sites' files cannot be watched; the leader's passes check them", "error", err)
	}
}
