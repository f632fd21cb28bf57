package httpapi

import (
	"context"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// view returns the state to serve a read from, at the consistency that the request asks for.
func (s *server) view(c *call) (*fsm.State, error) {
	consistent, err := c.query.flag(paramConsistent)
	if err != nil {
		return nil, err
	}
	if err := s.waitForMinIndex(c); err != nil {
		return nil, err
	}
	state := c.state
	if consistent {
		if err := s.catchUp(c); err != nil {
			return nil, err
		}
	}
	if consistent || c.Request.Header.Get(api.HeaderMinIndex) != "" {
		state = s.Replica.State()
	}
	s.stamp(c, state.Index)
	return state, nil
}

// stamp sets the response headers that report the log index, the node, the leader and the staleness.
func (s *server) stamp(c *call, index uint64) {
	h := c.Writer.Header()
	c.set(h, api.HeaderIndex, strconv.FormatUint(index, 10))
	h[api.HeaderNode] = s.nodeID
	leader, ago := s.Node.Leader()
	if leader != "" {
		c.set(h, api.HeaderLeader, leader)
	}
	c.set(h, api.HeaderStale, strconv.FormatInt(ago.Milliseconds(), 10))
}

// waitForMinIndex waits until this node has applied the index in the request's minimum index header, if there is one.
func (s *server) waitForMinIndex(c *call) error {
	text := c.Request.Header.Get(api.HeaderMinIndex)
	if text == "" {
		return nil
	}
	index, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return errs.New(errs.Invalid, "invalid %s header %q", api.HeaderMinIndex, errs.Clip(text)).WithField(api.HeaderMinIndex).
			WithHint("use the value of the %s header from an earlier response", api.HeaderIndex)
	}
	return s.waitFor(c, index)
}

func (s *server) waitFor(c *call, index uint64) error {
	if s.Replica.State().Index >= index {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), waitForIndex)
	defer cancel()
	return s.reach(ctx, index)
}

// reach waits until this node has applied the log up to index. Callers limit ctx to waitForIndex.
func (s *server) reach(ctx context.Context, index uint64) error {
	if err := s.Replica.Wait(ctx, index); err != nil {
		return errs.New(errs.Timeout, "this node did not catch up to log index %d within %s: %w", index, waitForIndex, err).
			WithHint("retry, or use another node")
	}
	return nil
}

// catchUp waits until this node has applied every write that was acknowledged before the request.
func (s *server) catchUp(c *call) error {
	ctx, cancel := context.WithTimeout(c.Request.Context(), waitForIndex)
	defer cancel()
	index, err := s.Replica.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return s.reach(ctx, index)
}
