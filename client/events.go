package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/backoff"
)

// Follow calls fn for each event of a deployment after the log index since (0 for all). It returns nil after passing an
// EventEnd to fn. If the connection is lost, it resumes through another node without gaps or duplicates. If fn returns
// an error, Follow stops and returns it.
func (c *Client) Follow(ctx context.Context, deployment string, since uint64, fn func(api.Event) error) error {
	return c.stream(ctx, deploymentPath(deployment)+"/events", nil, since, fn)
}

// Events calls fn for each deployment event of a project ("" for all) after the log index since (0 for now), until ctx
// ends or fn returns an error.
func (c *Client) Events(ctx context.Context, project string, since uint64, fn func(api.Event) error) error {
	v := url.Values{}
	setIf(v, "project", project)
	return c.stream(ctx, "/api/events", v, since, fn)
}

// errEnd signals that a stream is complete.
var errEnd = errors.New("end of the stream")

// fnError wraps an error from the caller's callback.
type fnError struct{ error }

func (c *Client) stream(ctx context.Context, path string, query url.Values, since uint64, fn func(api.Event) error) error {
	pos := &position{index: since}
	return c.resume(ctx, path, query, func() string {
		if pos.index == 0 {
			return ""
		}
		return strconv.FormatUint(pos.index, 10)
	}, func(body io.Reader) (bool, error) {
		before := pos.seen
		err := pos.events(body, query == nil, func(e api.Event) error {
			c.Observe(e.Index) // the next read may reach a node that has not applied the event yet
			return fn(e)
		})
		return pos.seen > before, err
	})
}

// resume opens a stream and passes it to read, until read returns errEnd or an fnError. If the connection breaks,
// resume reconnects to another node and continues at the position returned by from ("" for the start). read reports
// whether it delivered a message. If connections keep breaking without one, resume backs off and eventually gives up.
func (c *Client) resume(ctx context.Context, path string, query url.Values, from func() string, read func(io.Reader) (told bool, err error)) error {
	broken := 0
	for {
		header := http.Header{"Accept": {api.ContentTypeEvent}}
		if last := from(); last != "" {
			header[http.CanonicalHeaderKey(api.HeaderLastEvent)] = []string{last}
		}
		a, err := c.roundTrip(ctx, call{method: http.MethodGet, path: path, query: query, header: header})
		if err != nil {
			return err
		}
		told, err := read(a.body)
		a.close()
		var own fnError
		switch {
		case errors.As(err, &own):
			return own.error
		case errors.Is(err, errEnd):
			return nil
		case ctx.Err() != nil:
			return errs.New(errs.Timeout, "the stream was cancelled: %w", context.Cause(ctx))
		}
		if broken++; told {
			broken = 1
		}
		c.first.Add(1) // this node dropped the connection, so try the next one
		if giveUp := 10 * c.retryTimeout; retryDelay(broken)*time.Duration(broken) > giveUp || backoff.For(ctx, retryDelay(broken)) != nil {
			return c.finally(ctx, err, false)
		}
	}
}

// position is how far a stream has been read.
type position struct {
	index     uint64          // everything up to this index has been delivered
	delivered map[string]bool // messages already delivered after index, to skip duplicates after a reconnect
	seen      int
}

// events passes the messages of one connection to fn.
func (p *position) events(body io.Reader, single bool, fn func(api.Event) error) error {
	return readStream(body, func(m streamed) error { return p.deliver(m.id, m.data, single, fn) })
}

func (p *position) deliver(id, data []byte, single bool, fn func(api.Event) error) error {
	var e api.Event
	if err := json.Unmarshal(data, &e); err != nil {
		return errs.New(errs.Unavailable, "failed to read an event: %w", err)
	}
	key := keyOf(e, data)
	if !p.delivered[key] {
		if err := fn(e); err != nil {
			return fnError{err}
		}
		p.seen++
	}
	if id == nil {
		if p.delivered == nil {
			p.delivered = map[string]bool{}
		}
		p.delivered[key] = true
	} else if index, err := strconv.ParseUint(string(id), 10, 64); err == nil {
		p.index, p.delivered = index, nil
	}
	if single && e.Type == api.EventEnd {
		return errEnd
	}
	return nil
}

// keyOf returns a key that identifies a message across connections, even if the state sent with it has changed.
func keyOf(e api.Event, data []byte) string {
	if e.Event == nil {
		return string(data)
	}
	return fmt.Sprintf("%s %+v", e.Deployment, *e.Event)
}
