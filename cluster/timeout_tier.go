package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
)

// timeoutTiers are the sets of Raft timeouts that a cluster can use, fastest first. The current tier is replicated
// (fsm.ClusterTiming). The leader measures its followers' response times and moves to a slower tier before the delays
// cause it to lose leadership.
//
// Nodes switch tiers at slightly different moments, so a leader always sends heartbeats often enough for every tier
// (sendHeartbeats).
var timeoutTiers = [fsm.TimingSteps]Timing{
	{Heartbeat: DefaultHeartbeat, Election: DefaultElection, Lease: DefaultLease},
	{Heartbeat: 500 * time.Millisecond, Election: 500 * time.Millisecond, Lease: 400 * time.Millisecond},
	{Heartbeat: 1500 * time.Millisecond, Election: 1500 * time.Millisecond, Lease: 1200 * time.Millisecond},
}

const (
	// The cluster moves to a slower tier when at least lateThreshold of the last lateWindow seconds had late
	// responses.
	lateThreshold, lateWindow = 2, 10
	// stableSeconds is the number of seconds for which all responses must be fast before the cluster returns to a faster tier.
	stableSeconds = 600
	// flapping is the number of leader changes within a minute after which the cluster also moves to a slower tier.
	flapping = 3
)

// chooseTier returns the tier to use. delays holds the quorum's response time for each recent second, newest last.
func chooseTier(now int, delays []time.Duration) int {
	late := 0
	for _, d := range delays[max(0, len(delays)-lateWindow):] {
		if d > timeoutTiers[now].Lease/3 {
			late++
		}
	}
	switch {
	case late >= lateThreshold && now+1 < len(timeoutTiers):
		return now + 1
	case now > 0 && len(delays) >= stableSeconds && slices.Max(delays) < timeoutTiers[now-1].Lease/8:
		return now - 1
	}
	return now
}

// tiered reports whether the node follows the cluster's timeout tier. Custom timeouts are never adjusted.
func (t Timing) tiered() bool {
	return t.Heartbeat == DefaultHeartbeat && t.Election == DefaultElection && t.Lease == DefaultLease
}

// tierState holds the timeout tier that Raft currently uses.
type tierState struct {
	step      atomic.Int32 // the effective tier: the slower of committed and floor
	mu        sync.Mutex   // held while Raft is reconfigured
	committed int
	floor     int // minimum tier that this node chose while it had no leader; see timeout_floor.go
	leading   bool
	spare     bool // this node is a non-voter that receives fewer heartbeats (non_voters.go)
	// leaderExited is set during the election after the leader's process has exited (leader_probe.go).
	leaderExited bool
}

// timing returns this node's effective timeouts.
func (c *Cluster) timing() Timing {
	t := c.cfg.Timing
	if step := c.tierState.step.Load(); step > 0 {
		s := timeoutTiers[step]
		t.Heartbeat, t.Election, t.Lease, t.Hold = s.Heartbeat, s.Election, s.Lease, max(t.Hold, 4*s.Election)
	}
	return t
}

// SetStep switches the running node to the committed timeout tier. It may be called repeatedly with the same value. It
// does nothing if the node has custom timeouts.
func (c *Cluster) SetStep(step int) {
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	if step != c.tierState.committed {
		c.setTier(step, 0)
	}
}

// setFloor sets the node's minimum tier, until a different tier is committed.
func (c *Cluster) setFloor(step int) {
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	if step != c.tierState.floor {
		c.setTier(c.tierState.committed, step)
	}
}

// setTier applies a committed tier and a floor.
func (c *Cluster) setTier(committed, floor int) {
	step := max(committed, floor)
	if !c.cfg.Timing.tiered() || step < 0 || step >= len(timeoutTiers) {
		return
	}
	c.tierState.committed, c.tierState.floor = committed, floor
	if was := c.tierState.step.Swap(int32(step)); int(was) == step {
		return
	}
	c.applyTiming()
	t := c.timing()
	c.log.Info("Raft timeouts changed", "heartbeat", t.Heartbeat, "election", t.Election, "lease", t.Lease, "committed", step == committed)
}

// committedTier returns the cluster's committed timeout tier.
func (c *Cluster) committedTier() int {
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	return c.tierState.committed
}

// applyRoleTimeouts switches Raft between the timeouts of a leader and those of a follower.
func (c *Cluster) applyRoleTimeouts(leading bool) {
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	c.tierState.leading = leading
	c.applyTiming()
}

func (c *Cluster) applyTiming() {
	t := c.timing()
	if c.tierState.leading {
		// Extend the lease to the heartbeat timeout, because even on a healthy cluster the last contact with a follower
		// may be one heartbeat interval old. This is safe: no follower starts an election before that timeout.
		if c.cfg.Timing.tiered() {
			t.Lease = t.Heartbeat
		}
		t = t.leading()
	} else if c.tierState.spare {
		t.Heartbeat = max(t.Heartbeat, nonVoterTimeout)
		t.Election = max(t.Election, t.Heartbeat)
	} else if c.tierState.leaderExited {
		t = exitedTiming
	}
	if err := changeTiming(c.raft, t); err != nil {
		c.log.Error("cannot change the Raft timeouts", "err", err)
	}
}

// reload changes Raft's reloadable configuration. The lock prevents concurrent changes from overwriting each other.
func (c *Cluster) reload(change func(*raft.ReloadableConfig)) error {
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	conf := c.raft.ReloadableConfig()
	change(&conf)
	return c.raft.ReloadConfig(conf)
}

// changeTiming changes the timeouts and the leader lease of a running Raft. Raft requires that the lease never exceeds
// the heartbeat timeout, so a shorter lease is set before the timeouts and a longer lease after them. The caller holds
// tierState.mu.
func changeTiming(r *raft.Raft, t Timing) error {
	timeouts := r.ReloadableConfig()
	if err := setLeaderLease(r, min(t.Lease, timeouts.HeartbeatTimeout)); err != nil {
		return err
	}
	timeouts.HeartbeatTimeout, timeouts.ElectionTimeout = t.Heartbeat, t.Election
	if err := r.ReloadConfig(timeouts); err != nil {
		return wrap("change the Raft timeouts", err)
	}
	return setLeaderLease(r, t.Lease)
}

// ManageTiming adapts the cluster's timeout tier to the measured response times until ctx is done. Run it on the
// leader, with the current term.
func (c *Cluster) ManageTiming(ctx context.Context, term uint64) {
	if !c.cfg.Timing.tiered() {
		return
	}
	c.transport.delays.take()
	var delays []time.Duration
	fresh := true
	for range loop.AfterEvery(ctx, time.Second) {
		if d, ok := majorityDelay(c.transport.delays.take(), c.Members()); ok {
			delays = append(delays[max(0, len(delays)-stableSeconds+1):], d)
		}
		next := chooseTier(int(c.tierState.step.Load()), delays)
		if fresh && c.isFlapping() {
			next = min(next+1, len(timeoutTiers)-1)
		}
		fresh = false
		if next == c.committedTier() || !c.cfg.Machine.Level().Has(feature.AdaptiveTimeouts) {
			continue
		}
		cmd := fsm.NewCommand(fsm.ClusterTiming{Step: next}, fsm.NodeActor(c.cfg.NodeID))
		cmd.Term = term
		if _, err := c.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot adjust the cluster's Raft timeouts", "step", next, "err", err)
		}
		delays = nil
	}
}

// isFlapping reports whether the leader has changed repeatedly although all voters are reachable. A new leader needs this
// signal, because it has no measurements of the delays that deposed its predecessor.
func (c *Cluster) isFlapping() bool {
	reachable, all := c.voters()
	return reachable == all && c.view.changesWithin(time.Minute) >= flapping
}

// delays records how long followers take to respond to heartbeats, and how late this node is in sending them.
type delays struct {
	mu    sync.Mutex
	worst map[string]time.Duration
}

func (d *delays) add(id string, late time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.worst == nil {
		d.worst = map[string]time.Duration{}
	}
	d.worst[id] = max(d.worst[id], late)
}

// take returns the longest delay of each node since the previous call.
func (d *delays) take() map[string]time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	worst := d.worst
	d.worst = nil
	return worst
}

// majorityDelay returns how long the leader took to hear from a quorum: its own delay plus the delay of the slowest
// follower that it needs for the quorum. A single slow or unreachable voter does not threaten the leadership. The
// result is false if too few followers responded.
func majorityDelay(worst map[string]time.Duration, members []Member) (time.Duration, bool) {
	var all []time.Duration
	var own time.Duration
	others := 0
	for _, m := range members {
		switch {
		case m.Leader:
			own = worst[m.ID]
		case m.Voter:
			others++
			if d, ok := worst[m.ID]; ok {
				all = append(all, d)
			}
		}
	}
	needed := (others + 1) / 2 // followers needed for a quorum, not counting the leader
	if needed == 0 || len(all) < needed {
		return 0, needed == 0
	}
	slices.SortFunc(all, cmp.Compare)
	return own + all[needed-1], true
}
