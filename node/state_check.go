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

// Nodes at the same log index must have the same state. If a disk or memory fault makes one diverge, the log cannot
// repair it, so the leader periodically compares state hashes at one index. The hash that a majority of the voters has
// is taken as correct. A diverged node loses its vote and resyncs from the leader's snapshot. Below Level2, or if no
// majority agrees, an operator must intervene.

const (
	compareEvery = 45 * time.Second // so that a difference is found within a minute
	compareFirst = 10 * time.Second // delay after the start of a term
	compareAgain = 3 * time.Second  // interval after a difference was found
	compareShare = 100              // hashing takes at most 1/compareShare of a node's time
	compareLimit = 30 * time.Second // timeout per node
	// compareSettle is how long a node may take to drain its traffic and resync.
	compareSettle = time.Minute
	// sameAgain is how long after a resync a node that diverges again is not resynced, because something else is wrong
	// with it.
	sameAgain = time.Hour
	// divergedFor is how long such a node stops serving after the leader's notice, which is repeated at each comparison.
	divergedFor = 2 * time.Minute
)

// states holds the leader's results of the state comparison.
type states struct {
	mu    sync.Mutex
	check api.StateCheck
	// unproven are the members that had no vote when this node became leader. An earlier leader may have demoted them
	// for diverging, so they get no vote until their state is verified.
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

// begin resets the results. It is called with the non-voters when this node becomes leader, and with nil when it steps
// down.
func (s *states) begin(without []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.check, s.unproven = api.StateCheck{}, map[string]bool{}
	for _, id := range without {
		s.unproven[id] = true
	}
}

// prove marks the members with the right hash as verified, and returns the unproven members that did not respond.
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

// apart reports whether a node must not vote because it is resyncing, has diverged again or is not verified yet.
func (s *states) apart(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	what := s.check.Differ[id]
	return s.unproven[id] || what == api.StateReplacing || what == api.StateAgain
}

// verdict is the result of comparing the hashes at one index.
type verdict struct {
	right  string   // the hash that a majority of the voters has; "" if none
	differ []string // nodes with another hash, sorted
	split  bool     // the voters disagree and no hash has a majority
}

// judge compares the hashes. A node without a hash did not respond and is ignored.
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

// compareStates runs the periodic state comparison on the leader.
func (n *Node) compareStates(ctx context.Context) {
	var last verdict
	whole := uint64(0) // the last index at which all hashes were equal
	wait, limit := min(compareFirst, n.comparePause(0)), compareLimit
	open := n.states.prove(nil, "")
	if len(open) > 0 { // a node is waiting for its vote, and a hung node must not delay that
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
			continue // a missing leader is reported elsewhere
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
			if slices.Equal(now.differ, last.differ) { // resync only after seeing the same difference twice
				n.resyncDiverged(ctx, h, now)
			}
		}
		last = now
	}
}

// awaitComparison waits for the next comparison, which comes early if one of the open nodes becomes reachable. It
// returns false if ctx is cancelled first.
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

// inContact reports whether this leader has had recent contact with the node.
func (n *Node) inContact(id string) bool {
	return n.fsm.State().Node(id) != nil && n.silence()[id] < compareAgain
}

// comparePause returns the delay before the next comparison, given the time spent hashing. Time spent waiting for other
// nodes is free and does not count.
func (n *Node) comparePause(hashing time.Duration) time.Duration {
	usual := compareEvery
	if full := n.fsm.State().Settings().FullPass.Std(); full > 0 {
		usual = min(usual, full)
	}
	return max(usual, compareShare*hashing)
}

// note records the result for the alerts and logs any changes.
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
		for id, what := range was { // not responding must not restore a node's vote
			if h.Hashes[id] == "" && (what == api.StateReplacing || what == api.StateAgain) {
				c.Differ[id] = what
			} else if c.Differ[id] == "" {
				n.cfg.Logger.Info("a node's state matches the majority again", "node_id", id, "index", h.Index)
			}
		}
		if v.split {
			n.cfg.Logger.Error("no majority of the voters has the same state: the cluster cannot repair this by itself", "index", h.Index, "hashes", h.Hashes)
		}
	})
}

// resyncDiverged resyncs the first diverged node. A diverged leader transfers leadership to a correct node instead.
func (n *Node) resyncDiverged(ctx context.Context, h api.Hashes, v verdict) {
	if slices.Contains(v.differ, n.ID()) {
		for _, id := range n.voting() {
			if h.Hashes[id] == v.right {
				n.cfg.Logger.Warn("this leader's state differs from that of the majority: transferring leadership", "to", id, "error", n.cluster.HandOver(ctx, id))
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
					n.cfg.Logger.Warn("failed to tell a node that diverged again to stop serving traffic", "differs", id, "error", err)
				}
				continue
			}
		}
		n.states.change(func(c *api.StateCheck) { c.Differ[id] = api.StateReplacing }) // from here on it must not vote
		if err := n.replaceState(ctx, id); err != nil {
			n.cfg.Logger.Warn("failed to resync a diverged node", "differs", id, "error", err)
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

// replaceState waits until ManageMembers has demoted the node, then tells it to resync.
func (n *Node) replaceState(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, compareLimit)
	defer cancel()
	for slices.Contains(n.voting(), id) {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return errs.New(errs.QuorumLoss, "cannot demote node %s: the cluster would lose its quorum", id)
		}
	}
	if err := n.cluster.Compact(ctx); err != nil {
		return err
	}
	return n.order(ctx, id, "/anew", compareLimit)
}

// order sends a leader-only command to a node.
func (n *Node) order(ctx context.Context, id, path string, limit time.Duration) error {
	err := n.askPeer(ctx, id, peer.Call{Method: http.MethodPost, Path: path, Within: limit}, nil)
	if n.fsm.State().Node(id) == nil {
		return nil // it was removed meanwhile
	}
	return err
}

// ErrAnew is returned by Run when the leader has found that this node's state has diverged. The caller must open the
// node again, in the same or a new process. It then starts with an empty log and receives the leader's snapshot.
var ErrAnew = errors.New("the node's state differs from that of the other nodes: it is started again to resync from the leader")

// ordered returns an error unless the request comes from this node's leader.
func (n *Node) ordered(r *http.Request) error {
	leader, _, _ := n.cluster.Leader()
	asker := pki.NodeID(*r.TLS) // peerHandler has already checked that TLS is set
	if asker == leader && leader != n.ID() {
		return nil
	}
	return errs.New(errs.NotLeader, "node %q is not the leader, and must not replace the state of node %q", asker, n.ID())
}

// handleDiverged handles the leader's notice that this node has diverged again after a resync.
func (n *Node) handleDiverged(w http.ResponseWriter, _ *http.Request) {
	n.divergedUntil.Store(int64(time.Since(n.began) + divergedFor))
	peer.Answer(w, true)
}

// checkDiverged returns an error while the node must not serve because its state has diverged.
func (n *Node) checkDiverged() error {
	if int64(time.Since(n.began)) >= n.divergedUntil.Load() {
		return nil
	}
	return errs.New(errs.Unavailable, "the state of node %q differs from that of the other nodes", n.ID()).WithHint("check its disk and its memory")
}

// handleResync handles the leader's command to resync from a snapshot.
func (n *Node) handleResync(w http.ResponseWriter, r *http.Request) {
	if err := n.cluster.BeginAnew(); err != nil {
		peer.Refuse(w, err)
		return
	}
	n.cfg.Logger.Error("this node's state differs from that of the other nodes, and is replaced by theirs", "leader", pki.NodeID(*r.TLS))
	peer.Answer(w, true)
	n.startResync()
}
