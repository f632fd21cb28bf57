package cluster

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
)

// reads records the last term in which this node, as leader, committed its barrier.
type reads struct {
	mu   sync.Mutex
	term uint64
}

// ReadIndex returns an index that covers every write acknowledged anywhere in the cluster before the call. A reader
// that waits for that index (StateMachine.Wait) sees all of those writes. It returns the same errors as Propose.
func (c *Cluster) ReadIndex(ctx context.Context) (uint64, error) { return c.readIndex(ctx, false) }

// LazyReadIndex is like ReadIndex, but the leader waits for its next regular heartbeats instead of sending extra ones. It
// is for periodic checks, which would otherwise multiply the heartbeats by the number of nodes.
func (c *Cluster) LazyReadIndex(ctx context.Context) (uint64, error) { return c.readIndex(ctx, true) }

func (c *Cluster) readIndex(ctx context.Context, lazy bool) (uint64, error) {
	for failures := 1; ; failures++ {
		leader, since, changed := c.view.current()
		index, err, delay := uint64(0), error(nil), backoff.Exponential(retryIn, failures, maxRetryIn)
		switch {
		case c.IsLeader():
			index, err = c.leaderIndex(ctx, lazy)
		case leader.ID != "" && leader.ID != c.cfg.NodeID:
			index, err = c.requestReadIndex(ctx, leader, changed, lazy)
		case c.holdLeft(leader, since) <= 0:
			return 0, c.noLeader()
		default:
			err = notLeader(c.cfg.NodeID, "")
			if leader.ID == "" { // nothing to retry before the leader changes
				delay = c.holdLeft(leader, since)
			}
		}
		switch {
		case err == nil:
			return index, nil
		case c.life.ctx.Err() != nil:
			return 0, errStopping
		case ctx.Err() != nil:
			return 0, errs.New(errs.Unavailable, "timed out waiting for a leader to confirm the read: %w", err).WithHint("try again")
		}
		c.pause(ctx, changed, delay)
	}
}

// leaderIndex implements ReadIndex on the leader. It returns the state machine's index rather than the log's, because
// barriers and elections use indexes that the state machine never sees. Every acknowledged write is applied here:
// writes of this term before they were acknowledged, and writes of earlier terms by the barrier. A quorum of voters
// then confirms that no newer leader can have acknowledged a write.
func (c *Cluster) leaderIndex(ctx context.Context, lazy bool) (uint64, error) {
	term := c.raft.CurrentTerm()
	if err := c.barrier(ctx, term); err != nil {
		return 0, err
	}
	index := c.cfg.Machine.Applied()
	if err := c.confirmLeadership(ctx, term, lazy); err != nil {
		return 0, wrap("confirm leadership", err)
	}
	return index, nil
}

// barrier ensures that all entries from earlier terms are applied. It commits a barrier once per term.
func (c *Cluster) barrier(ctx context.Context, term uint64) error {
	c.reads.mu.Lock()
	passed := c.reads.term == term
	c.reads.mu.Unlock()
	if passed {
		return nil
	}
	if err := c.await(ctx, c.raft.Barrier(c.cfg.Timing.Try)); err != nil {
		return wrap("wait for pending Raft log entries to be applied", err)
	}
	if c.raft.CurrentTerm() != term || c.raft.State() != raft.Leader {
		return notLeader(c.cfg.NodeID, "")
	}
	c.reads.mu.Lock()
	c.reads.term = term
	c.reads.mu.Unlock()
	return nil
}

// requestReadIndex implements ReadIndex on a follower.
func (c *Cluster) requestReadIndex(ctx context.Context, leader Member, changed <-chan struct{}, lazy bool) (uint64, error) {
	try, cancel := tryUntil(ctx, changed, c.cfg.Timing.Try)
	defer cancel()
	var answer readIndex
	path := pathReadIndex
	if lazy {
		path += "?lazy=1"
	}
	err := c.queryPeer(try, leader, path, &answer)
	return answer.Index, err
}
