// Package statecheck detects and repairs nodes whose state has diverged.
//
// Nodes at the same log index must have the same state. If a disk or memory fault makes a node's state diverge, the log
// cannot repair it, so the leader periodically compares state hashes at one index. The hash that a majority of the
// voters has is taken as correct. A diverged node loses its vote and resyncs from the leader's snapshot. If the
// cluster's feature level is below Level2, or if no majority agrees, an operator must intervene.
package statecheck

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Raft is the part of cluster.Cluster that the check uses.
type Raft interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	LeaderID() string
	Voters() []string
	Silence() map[string]time.Duration
	HandOver(ctx context.Context, to string) error
	Compact(ctx context.Context) error
	RequestResync() error
}

// Checker runs the state check on one node. All exported fields are required. It is safe for concurrent use.
type Checker struct {
	Node    string // this node's ID
	Replica *fsm.FSM
	Raft    Raft
	Peers   peer.Members
	// Restart is called when the leader has told this node to resync. The node must then be closed and opened again.
	Restart func()
	Logger  *slog.Logger

	results                                 // used while this node is the leader
	divergedUntil atomic.Pointer[time.Time] // time until which this node must not serve; nil if it never diverged
}

// Serve registers the handlers for other nodes' requests.
func (c *Checker) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /hash/{index}", peer.Serve(c.serveHash))
	mux.HandleFunc("POST "+pathResync, c.leaderOnly(c.handleResync))
	mux.HandleFunc("POST "+pathDiverged, c.leaderOnly(c.handleDiverged))
}

// URL paths of the leader's commands.
const (
	pathResync   = "/anew"
	pathDiverged = "/astray"
)

const (
	interval      = 45 * time.Second // time between comparisons; short enough to detect divergence within a minute
	firstDelay    = 10 * time.Second // delay after the start of a term
	retryInterval = 3 * time.Second  // interval after a difference was found
	timeShare     = 100              // hashing takes at most 1/timeShare of a node's time
	nodeTimeout   = 30 * time.Second // timeout per node
	// resyncTime is how long a node may take to drain its traffic and resync.
	resyncTime = time.Minute
	// resyncCooldown is the minimum time between two resyncs of one node. A node that diverges again within this time
	// has a fault that a resync cannot fix.
	resyncCooldown = time.Hour
	// divergedFor is how long a node that diverged again stops serving after each notice from the leader. The notice is
	// repeated at each comparison.
	divergedFor = 2 * time.Minute
)

// Lead runs the periodic state comparison on the leader.
func (c *Checker) Lead(ctx context.Context) {
	var last verdict
	equalAt := uint64(0) // the last index at which all hashes were equal
	wait, limit := min(firstDelay, c.nextDelay(0)), nodeTimeout
	unreachable := c.verify(nil, "")
	// An unverified node is waiting to become a voter. Compare at once and with a short timeout, so that an
	// unresponsive node does not delay the promotion.
	if len(unreachable) > 0 {
		wait, limit = 0, retryInterval
	}
	for {
		if !c.awaitComparison(ctx, wait, unreachable) {
			return
		}
		if equalAt > 0 && c.Replica.Applied() == equalAt {
			continue // nothing was committed since the last comparison
		}
		h, hashing, err := c.hashes(ctx, limit)
		wait, limit = c.nextDelay(hashing), nodeTimeout
		if err != nil {
			wait = min(wait, retryInterval)
			continue // usually there is no leader, which is reported elsewhere
		}
		now := compare(c.Raft.Voters(), h.Hashes)
		unreachable = c.verify(h.Hashes, cmp.Or(now.majority, h.Hashes[c.Node]))
		equalAt = 0
		if h.Equal {
			equalAt = h.Index
		}
		c.record(h, now)
		if c.Replica.Level().Has(feature.Resync) && len(now.differ) > 0 {
			wait = min(wait, retryInterval)
			if slices.Equal(now.differ, last.differ) { // resync only after seeing the same difference twice
				c.resyncDiverged(ctx, h, now)
			}
		}
		last = now
	}
}

// awaitComparison waits for the next comparison, which comes early if one of the unreachable nodes becomes reachable. It
// returns false if ctx is cancelled first.
func (c *Checker) awaitComparison(ctx context.Context, wait time.Duration, unreachable []string) bool {
	for end := time.Now().Add(wait); ; {
		if backoff.For(ctx, min(time.Until(end), retryInterval)) != nil {
			return false
		}
		if !time.Now().Before(end) || slices.ContainsFunc(unreachable, c.inContact) {
			return true
		}
	}
}

// inContact reports whether this leader has had recent contact with the node.
func (c *Checker) inContact(id string) bool {
	return c.Replica.State().Node(id) != nil && c.Raft.Silence()[id] < retryInterval
}

// nextDelay returns the delay before the next comparison, given the time spent hashing. Time spent waiting for other
// nodes uses no CPU and does not count.
func (c *Checker) nextDelay(hashing time.Duration) time.Duration {
	usual := interval
	if full := c.Replica.State().Settings().FullPass.Std(); full > 0 {
		usual = min(usual, full)
	}
	return max(usual, timeShare*hashing)
}

// record records the result for the alerts and logs any changes.
func (c *Checker) record(h api.Hashes, v verdict) {
	c.change(func(check *api.StateCheck) {
		previous := check.Differ
		check.Index, check.Split, check.Differ, check.Missing = h.Index, v.split, map[string]string{}, slices.Sorted(maps.Keys(h.Errors))
		for _, id := range v.differ {
			check.Differ[id] = previous[id]
			if previous[id] == "" {
				check.Differ[id] = api.StateFound
				c.Logger.Error("a node's copy of the cluster state differs from that of the majority", "differs", id, "index", h.Index)
			}
		}
		for id, what := range previous { // keep a diverged node's status if it did not respond, so that it cannot regain its vote
			if h.Hashes[id] == "" && (what == api.StateReplacing || what == api.StateAgain) {
				check.Differ[id] = what
			} else if check.Differ[id] == "" {
				c.Logger.Info("a node's state matches the majority again", "node_id", id, "index", h.Index)
			}
		}
		if v.split {
			c.Logger.Error("the cluster state differs between nodes, and no majority agrees on one state. This cannot be repaired automatically", "index", h.Index, "hashes", h.Hashes)
		}
	})
}

// resyncDiverged resyncs the first diverged node. A diverged leader transfers leadership to a correct node instead.
func (c *Checker) resyncDiverged(ctx context.Context, h api.Hashes, v verdict) {
	if slices.Contains(v.differ, c.Node) {
		for _, id := range c.Raft.Voters() {
			if h.Hashes[id] == v.majority {
				c.Logger.Warn("this leader's state differs from that of the majority: transferring leadership", "to", id, "error", c.Raft.HandOver(ctx, id))
				return
			}
		}
	}
	for _, id := range v.differ {
		if at, before := c.Result().Replaced[id]; before {
			switch ago := time.Since(time.UnixMilli(int64(at))); {
			case ago < resyncTime:
				continue
			case ago < resyncCooldown:
				c.Exclude(id)
				if err := c.command(ctx, id, pathDiverged, retryInterval); err != nil {
					c.Logger.Warn("failed to take a node out of service after repeated state mismatches", "differs", id, "error", err)
				}
				continue
			}
		}
		c.change(func(check *api.StateCheck) { check.Differ[id] = api.StateReplacing }) // from now on the node must not vote
		if err := c.resync(ctx, id); err != nil {
			c.Logger.Warn("failed to resync a node whose state differs from the majority", "differs", id, "error", err)
			return
		}
		c.change(func(check *api.StateCheck) {
			if check.Replaced == nil {
				check.Replaced = map[string]fsm.Time{}
			}
			check.Replaced[id] = fsm.Now()
		})
		return
	}
}

// resync waits until ManageMembers has demoted the node, then tells it to resync.
func (c *Checker) resync(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for slices.Contains(c.Raft.Voters(), id) {
		if backoff.For(ctx, 50*time.Millisecond) != nil {
			return errs.New(errs.QuorumLoss, "cannot demote node %s: the cluster would lose its quorum", id)
		}
	}
	if err := c.Raft.Compact(ctx); err != nil {
		return err
	}
	return c.command(ctx, id, pathResync, nodeTimeout)
}

// command sends a leader-only command to a node.
func (c *Checker) command(ctx context.Context, id, path string, limit time.Duration) error {
	err := c.Peers.Do(ctx, id, peer.Call{Method: http.MethodPost, Path: path, Within: limit}, nil)
	if c.Replica.State().Node(id) == nil {
		return nil // the node was removed in the meantime
	}
	return err
}

// leaderOnly wraps a handler so that only this node's leader may call it.
func (c *Checker) leaderOnly(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		caller := pki.NodeID(*r.TLS) // peer requests always use TLS
		if caller != c.Raft.LeaderID() || caller == c.Node {
			peer.Refuse(w, errs.New(errs.NotLeader, "node %q is not the leader, so it cannot make node %q resync its state", caller, c.Node))
			return
		}
		next(w, r)
	}
}

// handleDiverged handles the leader's notice that this node has diverged again after a resync.
func (c *Checker) handleDiverged(w http.ResponseWriter, _ *http.Request) {
	c.divergedUntil.Store(new(time.Now().Add(divergedFor)))
	peer.Respond(w, true)
}

// Diverged returns an error while the node must not serve because its state has diverged.
func (c *Checker) Diverged() error {
	if until := c.divergedUntil.Load(); until == nil || !time.Now().Before(*until) {
		return nil
	}
	return errs.New(errs.Unavailable, "the state of node %q differs from that of the other nodes", c.Node).WithHint("check the node's disk and memory for hardware faults")
}

// handleResync handles the leader's command to resync from a snapshot.
func (c *Checker) handleResync(w http.ResponseWriter, r *http.Request) {
	if err := c.Raft.RequestResync(); err != nil {
		peer.Refuse(w, err)
		return
	}
	c.Logger.Error("this node's state differs from that of the other nodes: resyncing from the leader's snapshot", "leader", pki.NodeID(*r.TLS))
	peer.Respond(w, true)
	c.Restart()
}
