package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Nodes at one log index have one state. When they have not, such as after a fault of a disk or of memory, nothing in the log
// mends it: each goes on from what it has. So the leader has all of them hash their state at one index from time to time. What a
// majority of the voters has is right. A node that has something else loses its vote and begins anew, with a snapshot of the
// leader; below Level2 that is left to an operator, as it always is when no majority agrees.

const (
	compareEvery = 45 * time.Second // so that a difference is found within a minute
	compareFirst = 10 * time.Second // after the beginning of a term
	compareAgain = 3 * time.Second  // when a difference was found
	compareShare = 100              // of a node's time one part at most goes into it
	compareLimit = 30 * time.Second // for a node to answer
	// compareSettle is how long a node may take to let its users go and begin anew.
	compareSettle = time.Minute
	// sameAgain is how long a node is left alone that differs although it was filled anew: something else is wrong there.
	sameAgain = time.Hour
	// astrayFor is for how long such a node serves nobody after the leader has said so; it says it at each comparison.
	astrayFor = 2 * time.Minute
)

// states is what this node, as leader, knows of the others' states.
type states struct {
	mu    sync.Mutex
	check api.StateCheck
	// unproven are members that had no vote when this node began to lead: an earlier leader may have taken it because of their
	// state. They get none until theirs is found to be right.
	unproven map[string]bool
}

func (s *states) get() *api.StateCheck {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.check
	out.Differ, out.Replaced = maps.Clone(out.Differ), maps.Clone(out.Replaced)
	return &out
}

func (s *states) change(f func(*api.StateCheck)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.check)
}

// begin forgets everything. It is called when this node begins to lead, with the members that have no vote, and when it ends.
func (s *states) begin(without []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.check, s.unproven = api.StateCheck{}, map[string]bool{}
	for _, id := range without {
		s.unproven[id] = true
	}
}

// prove takes note of who has the right state. It gives the unproven members that have not answered.
func (s *states) prove(hashes map[string]string, right string) (open []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.unproven {
		switch hashes[id] {
		case "":
			open = append(open, id)
		case right:
			delete(s.unproven, id)
		}
	}
	return open
}

// apart reports whether a node is to have no vote: it is given the others' state, or was and differs again, or nobody knows yet.
func (s *states) apart(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	what := s.check.Differ[id]
	return s.unproven[id] || what == api.StateReplacing || what == api.StateAgain
}

// verdict is what the hashes of one index say.
type verdict struct {
	right  string   // what a majority of the voters has; "" without one
	differ []string // nodes that have something else, sorted
	split  bool     // voters differ, and none of their states has a majority
}

// judge is a pure function. A node without a hash has not answered, which says nothing of its state.
func judge(voters []string, hashes map[string]string) verdict {
	var v verdict
	have := map[string]int{}
	for _, id := range voters {
		if h := hashes[id]; h != "" {
			have[h]++
		}
	}
	for h, n := range have {
		if n > len(voters)/2 {
			v.right = h
		}
	}
	v.split = v.right == "" && len(have) > 1
	for id, h := range hashes {
		if v.right != "" && h != v.right {
			v.differ = append(v.differ, id)
		}
	}
	slices.Sort(v.differ)
	return v
}

// compareStates is part of the leader's role.
func (n *Node) compareStates(ctx context.Context) {
	var last verdict
	whole := uint64(0) // the index at which all had the same
	wait, limit := min(compareFirst, n.comparePause(0)), compareLimit
	open := n.states.prove(nil, "")
	if len(open) > 0 { // somebody waits for a vote: a node that hangs must not hold that up
		wait, limit = 0, compareAgain
	}
	for {
		if !n.awaitComparison(ctx, wait, open) {
			return
		}
		if whole > 0 && n.fsm.Applied() == whole {
			continue // nothing was committed since
		}
		h, hashing, err := n.hashes(ctx, limit)
		wait, limit = n.comparePause(hashing), compareLimit
		if err != nil {
			wait = min(wait, compareAgain)
			continue // whether there is a leader is for others to say
		}
		now := judge(n.voting(), h.Hashes)
		open = n.states.prove(h.Hashes, cmp.Or(now.right, h.Hashes[n.ID()]))
		whole = 0
		if h.Equal {
			whole = h.Index
		}
		n.note(h, now)
		if n.fsm.Level() >= fsm.Level2 && len(now.differ) > 0 {
			wait = min(wait, compareAgain)
			if slices.Equal(now.differ, last.differ) { // nothing is overwritten for what was seen once
				n.mendStates(ctx, h, now)
			}
		}
		last = now
	}
}

// awaitComparison waits for the next comparison, which comes sooner when one of the nodes that have not answered is in contact. It reports
// false when the leader's role ends before.
func (n *Node) awaitComparison(ctx context.Context, wait time.Duration, open []string) bool {
	for end := time.Now().Add(wait); ; {
		select {
		case <-time.After(min(time.Until(end), compareAgain)):
		case <-ctx.Done():
			return false
		}
		if !time.Now().Before(end) || slices.ContainsFunc(open, n.inContact) {
			return true
		}
	}
}

// inContact reports whether a node of the cluster answers this leader.
func (n *Node) inContact(id string) bool {
	return n.fsm.State().Node(id) != nil && n.silence()[id] < compareAgain
}

// comparePause is how long to wait after a comparison for which a node hashed its state for so long; waiting for others costs nothing.
func (n *Node) comparePause(hashing time.Duration) time.Duration {
	usual := compareEvery
	if full := n.fsm.State().Settings().FullPass.Std(); full > 0 {
		usual = min(usual, full)
	}
	return max(usual, compareShare*hashing)
}

// note remembers what was found, for the alerts, and logs what is new.
func (n *Node) note(h api.Hashes, v verdict) {
	n.states.change(func(c *api.StateCheck) {
		was := c.Differ
		c.Index, c.Split, c.Differ, c.Missing = h.Index, v.split, map[string]string{}, slices.Sorted(maps.Keys(h.Errors))
		for _, id := range v.differ {
			c.Differ[id] = was[id]
			if was[id] == "" {
				c.Differ[id] = api.StateFound
				n.cfg.Logger.Error("the state of a node differs from that of the majority", "differs", id, "index", h.Index)
			}
		}
		for id, what := range was { // one that does not answer has no vote again for that
			if h.Hashes[id] == "" && (what == api.StateReplacing || what == api.StateAgain) {
				c.Differ[id] = what
			} else if c.Differ[id] == "" {
				n.cfg.Logger.Info("a node has the state of the majority again", "node_id", id, "index", h.Index)
			}
		}
		if v.split {
			n.cfg.Logger.Error("no majority of the voters has the same state: the cluster cannot repair this by itself", "index", h.Index, "hashes", h.Hashes)
		}
	})
}

// mendStates has the first node that differs begin anew; a leader that differs makes way for one that does not.
func (n *Node) mendStates(ctx context.Context, h api.Hashes, v verdict) {
	if slices.Contains(v.differ, n.ID()) {
		for _, id := range n.voting() {
			if h.Hashes[id] == v.right {
				n.cfg.Logger.Warn("this leader's state differs from that of the majority: it hands over leadership", "to", id, "error", n.cluster.HandOver(ctx, id))
				return
			}
		}
	}
	for _, id := range v.differ {
		if at, before := n.states.get().Replaced[id]; before {
			switch ago := time.Since(time.UnixMilli(int64(at))); {
			case ago < compareSettle:
				continue
			case ago < sameAgain:
				n.states.change(func(c *api.StateCheck) { c.Differ[id] = api.StateAgain })
				if err := n.order(ctx, id, "/astray", compareAgain); err != nil {
					n.cfg.Logger.Warn("a node whose state differs again could not be told to stop serving users", "differs", id, "error", err)
				}
				continue
			}
		}
		n.states.change(func(c *api.StateCheck) { c.Differ[id] = api.StateReplacing }) // from here on it is to have no vote
		if err := n.replaceState(ctx, id); err != nil {
			n.cfg.Logger.Warn("the state of a node that differs could not be replaced yet", "differs", id, "error", err)
			return
		}
		n.states.change(func(c *api.StateCheck) {
			if c.Replaced == nil {
				c.Replaced = map[string]fsm.Time{}
			}
			c.Replaced[id] = fsm.Now()
		})
		return
	}
}

// replaceState waits until a node has no vote, which ManageMembers takes, and orders it to begin anew.
func (n *Node) replaceState(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, compareLimit)
	defer cancel()
	for slices.Contains(n.voting(), id) {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return errs.New(errs.QuorumLoss, "node %s keeps its vote: without it the cluster would have no majority", id)
		}
	}
	if err := n.cluster.Compact(ctx); err != nil {
		return err
	}
	return n.order(ctx, id, "/anew", compareLimit)
}

// order has a node do what only its leader may say.
func (n *Node) order(ctx context.Context, id, path string, limit time.Duration) error {
	err := n.askPeer(ctx, id, peer.Call{Method: http.MethodPost, Path: path, Within: limit}, nil)
	if n.fsm.State().Node(id) == nil {
		return nil // it was removed meanwhile
	}
	return err
}

// ErrAnew ends Run when the leader has found that this node's state is not that of the others. The caller opens the node
// again, in the same process or another one: it then begins with an empty log and is given the leader's state.
var ErrAnew = errors.New("the node's state is not that of the other nodes: it is started again, to be given theirs")

// ordered is an error unless this node's leader asks.
func (n *Node) ordered(r *http.Request) error {
	leader, _, _ := n.cluster.Leader()
	asker := pki.NodeID(*r.TLS) // there is none without, for known has looked
	if asker == leader && leader != n.ID() {
		return nil
	}
	return errs.New(errs.NotLeader, "node %q is not the leader, and must not replace the state of node %q", asker, n.ID())
}

// takeAstray takes the leader's word that this node's state is not that of the others, though it was given theirs.
func (n *Node) takeAstray(w http.ResponseWriter, _ *http.Request) {
	n.astray.Store(int64(time.Since(n.began) + astrayFor))
	peer.Answer(w, true)
}

// isAstray says why the node serves nobody, nil unless its state is not that of the others.
func (n *Node) isAstray() error {
	if int64(time.Since(n.began)) >= n.astray.Load() {
		return nil
	}
	return errs.New(errs.Unavailable, "the state of node %q differs from that of the other nodes", n.ID()).WithHint("check its disk and its memory")
}

// takeAnew takes the leader's order to begin anew.
func (n *Node) takeAnew(w http.ResponseWriter, r *http.Request) {
	if err := n.cluster.BeginAnew(); err != nil {
		peer.Refuse(w, err)
		return
	}
	n.cfg.Logger.Error("this node's state differs from that of the other nodes, and is replaced by theirs", "leader", pki.NodeID(*r.TLS))
	peer.Answer(w, true)
	n.beginAnew()
}
