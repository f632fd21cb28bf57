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
)

// timingSteps are the timings that a group lives by, the quickest first. Which of them is committed (fsm.ClusterTiming): the
// leader measures how late followers answer, and goes to the next step before that costs it the leadership.
//
// Nodes take a step up at slightly different moments. A leader of any step sends heartbeats often enough for all (beat).
var timingSteps = [fsm.TimingSteps]Timing{
	{Heartbeat: DefaultHeartbeat, Election: DefaultElection, Lease: DefaultLease},
	{Heartbeat: 500 * time.Millisecond, Election: 500 * time.Millisecond, Lease: 400 * time.Millisecond},
	{Heartbeat: 1500 * time.Millisecond, Election: 1500 * time.Millisecond, Lease: 1200 * time.Millisecond},
}

const (
	// strained is how many of the last strainSpan seconds must have had late answers before the next step is taken.
	strained, strainSpan = 2, 10
	// calm is for how many seconds all answers must have been early before a step is taken back.
	calm = 600
	// flapping is how many changes of leader within a minute are a reason for the next step as well.
	flapping = 3
)

// chooseStep gives the step to live by. delays has how late a majority's answers were in each of the last seconds, the newest
// last.
func chooseStep(now int, delays []time.Duration) int {
	late := 0
	for _, d := range delays[max(0, len(delays)-strainSpan):] {
		if d > timingSteps[now].Lease/3 {
			late++
		}
	}
	switch {
	case late >= strained && now+1 < len(timingSteps):
		return now + 1
	case now > 0 && len(delays) >= calm && slices.Max(delays) < timingSteps[now-1].Lease/8:
		return now - 1
	}
	return now
}

// stepped reports whether the node lives by the committed steps: timings other than the defaults hold as they are.
func (t Timing) stepped() bool {
	return t.Heartbeat == DefaultHeartbeat && t.Election == DefaultElection && t.Lease == DefaultLease
}

// pace is what Raft lives by now.
type pace struct {
	step      atomic.Int32 // in force: the longer of the next two
	mu        sync.Mutex   // held while Raft is told
	committed int
	floor     int // taken without a leader (floor.go)
	leading   bool
}

// timing gives what this node lives by now.
func (c *Cluster) timing() Timing {
	t := c.cfg.Timing
	if step := c.pace.step.Load(); step > 0 {
		s := timingSteps[step]
		t.Heartbeat, t.Election, t.Lease, t.Hold = s.Heartbeat, s.Election, s.Lease, max(t.Hold, 4*s.Election)
	}
	return t
}

// SetStep has the node live by a step of timings while it runs. It is called with what is committed, however often, and does
// nothing when the node was given timings of its own.
func (c *Cluster) SetStep(step int) {
	c.pace.mu.Lock()
	defer c.pace.mu.Unlock()
	if step != c.pace.committed {
		c.setPace(step, 0)
	}
}

// setFloor has the node live by a step at least, until another one is committed.
func (c *Cluster) setFloor(step int) {
	c.pace.mu.Lock()
	defer c.pace.mu.Unlock()
	if step != c.pace.floor {
		c.setPace(c.pace.committed, step)
	}
}

// setPace puts a committed step and a floor in force.
func (c *Cluster) setPace(committed, floor int) {
	step := max(committed, floor)
	if !c.cfg.Timing.stepped() || step < 0 || step >= len(timingSteps) {
		return
	}
	c.pace.committed, c.pace.floor = committed, floor
	if was := c.pace.step.Swap(int32(step)); int(was) == step {
		return
	}
	c.tellRaft()
	t := c.timing()
	c.log.Info("the timings have changed", "heartbeat", t.Heartbeat, "election", t.Election, "lease", t.Lease, "committed", step == committed)
}

// committedStep gives the step that the group lives by.
func (c *Cluster) committedStep() int {
	c.pace.mu.Lock()
	defer c.pace.mu.Unlock()
	return c.pace.committed
}

// retime has Raft live by the timings of a leader, or of a node that does not lead.
func (c *Cluster) retime(leading bool) {
	c.pace.mu.Lock()
	defer c.pace.mu.Unlock()
	c.pace.leading = leading
	c.tellRaft()
}

func (c *Cluster) tellRaft() {
	t := c.timing()
	if c.pace.leading {
		if c.cfg.Timing.stepped() { // contact is up to a beat old, and nobody stands for election before that
			t.Lease = t.Heartbeat
		}
		t = t.leading()
	}
	if err := changeTiming(c.raft, t); err != nil {
		c.log.Error("the timings of Raft stay as they are", "err", err)
	}
}

// reload changes what Raft lets change while it runs; two changes at once would lose one.
func (c *Cluster) reload(change func(*raft.ReloadableConfig)) error {
	c.pace.mu.Lock()
	defer c.pace.mu.Unlock()
	conf := c.raft.ReloadableConfig()
	change(&conf)
	return c.raft.ReloadConfig(conf)
}

// changeTiming changes the timeouts and the leader lease of a running Raft. Raft requires that the lease never exceeds the
// heartbeat timeout, so a shorter lease is set before the timeouts and a longer one after them. The caller holds pace.mu.
func changeTiming(r *raft.Raft, t Timing) error {
	timeouts := r.ReloadableConfig()
	if err := setLeaderLease(r, min(t.Lease, timeouts.HeartbeatTimeout)); err != nil {
		return err
	}
	timeouts.HeartbeatTimeout, timeouts.ElectionTimeout = t.Heartbeat, t.Election
	if err := r.ReloadConfig(timeouts); err != nil {
		return wrap("change the timeouts", err)
	}
	return setLeaderLease(r, t.Lease)
}

// ManageTiming has the group live by the step that fits, until ctx is done. It is part of the leader's role in a term.
func (c *Cluster) ManageTiming(ctx context.Context, term uint64) {
	if !c.cfg.Timing.stepped() {
		return
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	c.transport.delays.take()
	var delays []time.Duration
	for fresh := true; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if d, ok := majorityDelay(c.transport.delays.take(), c.Members()); ok {
			delays = append(delays[max(0, len(delays)-calm+1):], d)
		}
		next := chooseStep(int(c.pace.step.Load()), delays)
		if fresh && c.flaps() {
			next = min(next+1, len(timingSteps)-1)
		}
		fresh = false
		if next == c.committedStep() || c.cfg.Machine.Level() < fsm.Level2 {
			continue
		}
		cmd := fsm.NewCommand(fsm.ClusterTiming{Step: next}, fsm.NodeActor(c.cfg.NodeID))
		cmd.Term = term
		if _, err := c.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
			c.log.Warn("the group's timings could not be changed", "step", next, "err", err)
		}
		delays = nil
	}
}

// flaps reports whether the leadership has changed again and again, and not because somebody was away: what cost the leader
// before this one its leadership nobody has measured.
func (c *Cluster) flaps() bool {
	reachable, all := c.voters()
	return reachable == all && c.view.changesWithin(time.Minute) >= flapping
}

// delays has how long followers take to answer heartbeats, and how late this node is itself with its own.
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

// take gives the worst since it was asked last.
func (d *delays) take() map[string]time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	worst := d.worst
	d.worst = nil
	return worst
}

// majorityDelay gives how late a leader has had answers of a majority: its own delay, and that of the quickest followers it
// takes. One voter that is slow, or away, costs no leadership. It is not known when fewer have answered.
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
	needed := (others + 1) / 2 // beside the leader
	if needed == 0 || len(all) < needed {
		return 0, needed == 0
	}
	slices.SortFunc(all, cmp.Compare)
	return own + all[needed-1], true
}
