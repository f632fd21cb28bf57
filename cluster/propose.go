package cluster

import (
	"context"
	"errors"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Propose commits a command through the current leader and returns its result once this node has applied it. It retries
// after elections and lost responses; the state machine applies each command only once.
//
// The error is nil if the command took effect. A command that the state machine rejects is still committed: the error
// is then the result's Err, and the result has the index and reports whether the command was a duplicate.
//
// With any other error the result is empty. The code is TooLarge for a command over 1 MiB, UpgradePending for a
// command that needs a higher feature level than the cluster's, and TooMany if the queue is full. For a command that
// was never sent, the code is NoLeader if there was no leader for Timing.Hold, or Unavailable if ctx was done or the
// node stopped. For a command that was sent, the code is Timeout, and the outcome is unknown. fsmtest.CheckPropose
// tests this contract.
//
// The leader batches all waiting commands into one log entry and keeps one entry in flight while the next group forms,
// so a group waits only for the previous group. Keeping more entries in flight was slower in measurements, because the
// entries share one disk. Followers batch their commands to the leader in the same way (forward.go).
func (c *Cluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	p, err := c.prepare(ctx, cmd)
	if err != nil {
		return fsm.Result{}, err
	}
	if err := c.queue.add(p); err != nil {
		return fsm.Result{}, err
	}
	return c.wait(ctx, p)
}

// ProposeAll is like Propose for commands that should become visible together. They share one log entry, unless they
// exceed the size limit of a group. It returns the error of the first command that failed.
func (c *Cluster) ProposeAll(ctx context.Context, cmds []fsm.Command) (err error) {
	group := make([]*proposal, len(cmds))
	for i, cmd := range cmds {
		if group[i], err = c.prepare(ctx, cmd); err != nil {
			return err
		}
	}
	if err := c.queue.add(group...); err != nil {
		return err
	}
	for _, p := range group {
		if _, failed := c.wait(ctx, p); err == nil {
			err = failed
		}
	}
	return err
}

// prepare returns the proposal for a command that the cluster's level allows.
func (c *Cluster) prepare(ctx context.Context, cmd fsm.Command) (*proposal, error) {
	p, err := newProposal(cmd.Encode(), false)
	if err != nil {
		return nil, err
	}
	if len(p.data) > maxGroupBytes { // an older leader would refuse it
		cmd.Needs = max(cmd.Needs, fsm.Level(feature.ManyVariables))
	}
	return p, c.allowed(ctx, cmd.Needs)
}

func newProposal(data []byte, foreign bool) (*proposal, error) {
	if len(data) > maxCommandBytes {
		return nil, errs.New(errs.TooLarge, "the change is too large to replicate: %d bytes, the limit is %d bytes", len(data), maxCommandBytes).
			WithHint("reduce the size of the request, or upload large content as a file")
	}
	return &proposal{data: data, foreign: foreign, done: make(chan outcome, 1)}, nil
}

func (c *Cluster) wait(ctx context.Context, p *proposal) (fsm.Result, error) {
	select {
	case o := <-p.done:
		if o.err == nil && o.result.Err != nil {
			return o.result, o.result.Err
		}
		return o.result, o.err
	case <-ctx.Done():
	}
	if c.queue.leave(p) {
		return fsm.Result{}, unknownOutcome("the write was sent, but no response arrived before the timeout")
	}
	return fsm.Result{}, errs.New(errs.Unavailable, "the write timed out before it was sent: %w", ctx.Err()).
		WithHint("try again")
}

func unknownOutcome(what string) *errs.Error {
	return errs.New(errs.Timeout, "%s", what).WithHint("the write may or may not have been applied; retry with the same Idempotency-Key")
}

// dispatch commits or forwards queued proposals until the cluster stops.
func (c *Cluster) dispatch() {
	defer c.stopProposals()
	slots := make(chan struct{}, maxForwards)
	for c.life.ctx.Err() == nil {
		leader, since, changed := c.view.current()
		var held <-chan time.Time
		switch {
		case c.IsLeader():
			if group := c.queue.take(); len(group) > 0 {
				c.commit(group)
				continue
			}
		case leader.ID != "" && leader.ID != c.cfg.NodeID:
			c.rejectForwarded(leader)
			if c.sendGroup(leader, slots) {
				continue
			}
		default:
			c.rejectForwarded(leader)
			left := c.holdLeft(leader, since)
			if left <= 0 {
				c.failQueued()
			}
			if left > 0 || leader.ID != "" || c.queue.len() > 0 {
				held = time.After(max(left, c.cfg.Timing.Heartbeat))
			}
		}
		select {
		case <-c.queue.wake:
		case <-changed:
		case <-held:
		case <-c.life.ctx.Done():
		}
	}
}

// holdLeft returns how much longer requests may wait for a leader, on a node that has none. Just after this node has
// stepped down, the view still has the time of its election, so the wait has not begun.
func (c *Cluster) holdLeft(leader Member, since time.Time) time.Duration {
	if leader.ID == c.cfg.NodeID {
		return c.timing().Hold
	}
	return c.timing().Hold - time.Since(since)
}

// commit appends a group to the log on the leader and delivers its results. Raft resolves the future when the entry is
// applied or leadership is lost. The leader lease limits how long that can take. The future stays pending while the
// disk hangs, and may never resolve if the node stops.
func (c *Cluster) commit(group []*proposal) {
	data := make([][]byte, len(group))
	for i, p := range group {
		data[i] = p.data
	}
	committed := c.transport.commitNotifier.beginAppend()
	f := c.raft.Apply(c.cfg.Machine.Level().EncodeEntry(data), c.cfg.Timing.Try)
	err := c.await(c.life.hard, f)
	committed()
	if err != nil {
		c.retry(group, err)
		return
	}
	results, ok := f.Response().([]fsm.Result)
	if ok && results == nil {
		c.retry(group, errors.New("this node has stopped applying changes from the Raft log"))
		return
	}
	if !ok || len(results) != len(group) {
		deliver(group, nil, errs.New(errs.Internal, "the Raft state machine returned the wrong number of results: got %d, expected %d", len(results), len(group)))
		return
	}
	deliver(group, results, nil)
	c.queue.gather()
}

// transferRetryDelay is the delay before retrying on a leader that rejects entries, most likely because it is transferring
// leadership.
const transferRetryDelay = 5 * time.Millisecond

// retry requeues a group that was not acknowledged. The group may already be in the log; the state machine deduplicates
// commands by ID.
func (c *Cluster) retry(group []*proposal, why error) {
	c.log.Debug("retrying a batch of Raft writes", "commands", len(group), "err", why)
	_, _, changed := c.view.current()
	if !c.queue.requeue(group) {
		failStopped(group)
	} else if c.IsLeader() {
		c.pause(c.life.ctx, changed, transferRetryDelay)
	}
}

// pause waits until changed is closed, the limit has passed, ctx is done or the cluster stops.
func (c *Cluster) pause(ctx context.Context, changed <-chan struct{}, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	case <-ctx.Done():
	case <-c.life.ctx.Done():
	}
}

func deliver(group []*proposal, results []fsm.Result, err error) {
	for i, p := range group {
		o := outcome{err: err}
		if err == nil {
			o.result = results[i]
		}
		p.done <- o
	}
}

// rejectForwarded fails the proposals that other nodes forwarded to this node as their leader.
func (c *Cluster) rejectForwarded(leader Member) {
	if group := c.queue.remove(func(p *proposal) bool { return p.foreign }); len(group) > 0 {
		deliver(group, nil, notLeader(c.cfg.NodeID, leader.ID))
	}
}

func notLeader(self, leader string) *errs.Error {
	if leader == "" || leader == self {
		return errs.New(errs.NotLeader, "node %s is not the leader, and the current leader is unknown", self)
	}
	return errs.New(errs.NotLeader, "node %s is not the leader; the leader is node %s", self, leader)
}

// failQueued fails all queued proposals after there has been no leader for Timing.Hold.
func (c *Cluster) failQueued() {
	failPending(c.queue.remove(func(*proposal) bool { return true }), "the leader did not confirm the write, and no new leader has been elected", c.noLeader())
}

func (c *Cluster) noLeader() *errs.Error {
	return errs.New(errs.NoLeader, "node %s has had no leader for %s", c.cfg.NodeID, c.timing().Hold).
		WithHint("check with `kontiki peers` that a majority of the voters are running and connected, then retry with the same Idempotency-Key")
}

// stopProposals fails the proposals that are still queued when the cluster stops.
func (c *Cluster) stopProposals() { failStopped(c.queue.shutdown()) }

func failStopped(group []*proposal) {
	failPending(group, "this node shut down before the write was confirmed", errStopping)
}

// failPending fails the proposals in group. Proposals that were never sent fail with unsent. The others fail with an
// "unknown outcome" error, because they may be in a log and may still be committed.
func failPending(group []*proposal, why string, unsent *errs.Error) {
	for _, p := range group {
		err := unsent
		if p.sent {
			err = unknownOutcome(why)
		}
		deliver([]*proposal{p}, nil, err)
	}
}
