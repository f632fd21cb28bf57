package rest

import (
	"context"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// ViewProject returns the state to read from and the project named in the path.
func (c *Call) ViewProject() (*fsm.State, *fsm.Project, error) {
	state, err := c.View()
	if err != nil {
		return nil, nil, err
	}
	p := state.Project(c.Param("project"))
	if p == nil {
		return nil, nil, fsm.NotFound("project", c.Param("project"))
	}
	return state, p, nil
}

// View returns the state to serve a read from, at the consistency that the request asks for.
func (c *Call) View() (*fsm.State, error) {
	consistent, err := c.Query.Flag(ParamConsistent)
	if err != nil {
		return nil, err
	}
	if err := c.WaitForMinIndex(); err != nil {
		return nil, err
	}
	state := c.State
	if consistent {
		if err := c.CatchUp(); err != nil {
			return nil, err
		}
	}
	if consistent || c.Request.Header.Get(api.HeaderMinIndex) != "" {
		state = c.Replica.State()
	}
	c.Stamp(state.Index)
	return state, nil
}

// Stamp sets the response headers that report the log index, the node, the leader and the staleness.
func (c *Call) Stamp(index uint64) {
	h := c.Writer.Header()
	c.SetHeader(h, api.HeaderIndex, strconv.FormatUint(index, 10))
	c.SetHeader(h, api.HeaderNode, c.Node.ID())
	leader, ago := c.Node.Leader()
	if leader != "" {
		c.SetHeader(h, api.HeaderLeader, leader)
	}
	c.SetHeader(h, api.HeaderStale, strconv.FormatInt(ago.Milliseconds(), 10))
}

// WaitForMinIndex waits until this node has applied the index in the request's minimum index header, if there is one.
func (c *Call) WaitForMinIndex() error {
	text := c.Request.Header.Get(api.HeaderMinIndex)
	if text == "" {
		return nil
	}
	index, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return errs.New(errs.Invalid, "invalid %s header %q", api.HeaderMinIndex, errs.Clip(text)).WithField(api.HeaderMinIndex).
			WithHint("use the value of the %s header from an earlier response", api.HeaderIndex)
	}
	return c.WaitFor(index)
}

func (c *Call) WaitFor(index uint64) error {
	if c.Replica.State().Index >= index {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), waitForIndex)
	defer cancel()
	return c.reach(ctx, index)
}

// reach waits until this node has applied the log up to index. Callers limit ctx to waitForIndex.
func (c *Call) reach(ctx context.Context, index uint64) error {
	if err := c.Replica.Wait(ctx, index); err != nil {
		return errs.New(errs.Timeout, "this node did not catch up to log index %d within %s: %w", index, waitForIndex, err).
			WithHint("retry, or use another node")
	}
	return nil
}

// CatchUp waits until this node has applied every write that was acknowledged before the request, and updates c.State.
func (c *Call) CatchUp() error {
	ctx, cancel := context.WithTimeout(c.Request.Context(), waitForIndex)
	defer cancel()
	index, err := c.Replica.ReadIndex(ctx)
	if err != nil {
		return err
	}
	if err := c.reach(ctx, index); err != nil {
		return err
	}
	c.State = c.Replica.State()
	return nil
}

// RefreshState syncs with the leader and reports whether the state has advanced past the given log index. Call it
// before reporting "not found", because the object may just have been created through another node. An authenticated
// caller waits for an election. During a longer outage, it returns false immediately.
func (c *Call) RefreshState(than uint64) bool {
	if c.Renew == nil {
		return false
	}
	err := c.Renew(c.Request.Context())
	if err != nil && c.Token != nil && c.Outdated() == 0 {
		err = c.CatchUp()
	}
	return err == nil && c.Replica.State().Index > than
}
