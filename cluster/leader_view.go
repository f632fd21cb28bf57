package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// view is this node's view of the cluster: the current leader and, on the leader, which followers are unreachable.
type view struct {
	elections atomic.Uint64

	mu      sync.Mutex
	leader  Member      // the ID is "" when there is no leader
	term    uint64      // the latest term that had a leader
	changes []time.Time // times of recent leader changes, newest last
	since   time.Time
	changed chan struct{} // closed and replaced when leader changes
	// heartbeats is used only on the leader, to measure how long each follower has been unreachable. It holds the
	// follower's last successful heartbeat in the newest term or, if none has succeeded, the first one that was sent.
	heartbeats map[string]heartbeat
}

func (v *view) init() {
	v.since, v.changed, v.heartbeats = time.Now(), make(chan struct{}), map[string]heartbeat{}
}

// current returns the leader (zero if none), the time of the last change, and a channel that is closed at the next
// change.
func (v *view) current() (leader Member, since time.Time, changed <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.leader, v.since, v.changed
}

func (v *view) interested(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState:
		return true
	}
	return false
}

// heartbeat is one heartbeat that this node sent to a follower as the leader of a term.
type heartbeat struct {
	to     string
	term   uint64
	sent   time.Time
	failed bool
	paced  bool // it was delayed, so the member may have been reachable long after the previous one
}

// recordHeartbeat records the result of a heartbeat. For a failure it keeps the send time of the last successful
// heartbeat. Raft also reports failures, but without their term: a late failure from an earlier term would count
// against the current term, and would never be cleared.
func (v *view) recordHeartbeat(h heartbeat) {
	v.mu.Lock()
	defer v.mu.Unlock()
	last, known := v.heartbeats[h.to]
	switch {
	case known && h.term < last.term:
		return
	case known && h.term == last.term && h.failed && (last.failed || !h.paced):
		h.sent = last.sent
	}
	v.heartbeats[h.to] = h
}

// watch keeps the view up to date. It treats a Raft observation only as a signal to ask Raft for the current leader
// again, so that a dropped observation cannot leave the view stale.
func (c *Cluster) watch(observations <-chan raft.Observation) {
	for {
		c.view.update(c.leaderAddress(), c.raft.CurrentTerm())
		select {
		case o := <-observations:
			c.view.note(o.Data)
		case <-c.life.ctx.Done():
			return
		}
	}
}

func (v *view) update(address raft.ServerAddress, term uint64) {
	id, addr := splitAddress(address)
	v.mu.Lock()
	defer v.mu.Unlock()
	if id != "" && term > v.term {
		if v.term > 0 {
			v.changes = append(v.changes[max(0, len(v.changes)-maxChanges+1):], time.Now())
		}
		v.term = term
	}
	if id == v.leader.ID && addr == v.leader.Addr {
		return
	}
	v.leader, v.since = Member{ID: id, Addr: addr, Leader: id != ""}, time.Now()
	close(v.changed)
	v.changed = make(chan struct{})
}

const (
	// changeSpan is the window in which Stats counts leader changes; maxChanges is how many are remembered.
	changeSpan = 10 * time.Minute
	maxChanges = 1000
)

// changesWithin returns the number of leader changes within the last span.
func (v *view) changesWithin(span time.Duration) (n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, at := range v.changes {
		if time.Since(at) <= span {
			n++
		}
	}
	return n
}

func (v *view) note(data any) {
	if data == raft.Candidate {
		v.elections.Add(1)
	}
}

// PeerHealth returns how long each other member has been unreachable, by this node's clock, or 0 if it is responding. A
// new leader cannot have detected a failure yet, so at first it reports at least 1ns, which means unknown. The result
// is empty on a follower.
func (c *Cluster) PeerHealth() map[string]time.Duration {
	return c.aged(c.failureDurations())
}

// aged changes each duration of 0 (healthy) to 1ns (unknown) if the leader was elected only recently. A new leader
// cannot yet know that a member is healthy, because a heartbeat to a suspended node fails only after Timing.Try.
func (c *Cluster) aged(health map[string]time.Duration) map[string]time.Duration {
	if _, since, _ := c.view.current(); time.Since(since) >= 2*c.cfg.Timing.Try {
		return health
	}
	for id, silent := range health {
		health[id] = max(silent, 1)
	}
	return health
}

// failureDurations returns how long heartbeats to each other member have been failing in this term, or 0 if they succeed. It is
// empty on a follower.
func (c *Cluster) failureDurations() map[string]time.Duration {
	out := map[string]time.Duration{}
	if !c.IsLeader() {
		return out
	}
	members, term := c.Members(), c.raft.CurrentTerm()
	c.view.mu.Lock()
	defer c.view.mu.Unlock()
	for _, m := range members {
		if m.ID == c.cfg.NodeID {
			continue
		}
		out[m.ID] = 0
		if last := c.view.heartbeats[m.ID]; last.failed && last.term == term {
			out[m.ID] = max(time.Since(last.sent), 1)
		}
	}
	return out
}
