package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// fail writes err in the API's error format, unless the response has already started.
func (s *server) fail(c *call, err error) {
	switch {
	case errors.Is(err, context.DeadlineExceeded) && errs.CodeOf(err) == errs.Internal:
		err = errs.New(errs.Timeout, "timed out waiting for the cluster: %w", err).
			WithHint("retry with the same Idempotency-Key")
	case errors.Is(err, context.Canceled) && errs.CodeOf(err) == errs.Internal:
		err = errs.New(errs.Unavailable, "the request was cancelled: %w", err).WithHint("retry with the same Idempotency-Key")
	}
	e := errs.From(err)
	status := errs.Status(e.Code)
	if e.Code == errs.Internal {
		s.Logger.Error("request failed", "request_id", c.id, "route", c.route.path, "error", err)
		e = errs.New(errs.Internal, "%s", e.Message).WithHint("search the node's log for the request ID")
	}
	if c.Writer.Written() {
		return
	}
	_ = http.NewResponseController(c.Writer).SetWriteDeadline(time.Now().Add(streamWrite)) // the original deadline may have passed
	h := c.Writer.Header()
	switch status {
	case http.StatusServiceUnavailable:
		h.Set("Retry-After", "1")
	case http.StatusTooManyRequests:
		h.Set("Retry-After", "5")
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", "Bearer")
	}
	if c.Request.ContentLength != 0 {
		c.readWithin(readRest) // net/http drains the body so that it can reuse the connection
	}
	body, merr := json.Marshal(api.ErrorBody{Error: api.Error{Error: *e, RequestID: c.id}})
	if merr != nil {
		s.Logger.Error("failed to encode error response", "request_id", c.id, "error", merr)
	}
	c.send(status, body)
}

var typeJSON = []string{"application/json; charset=utf-8"}

// send writes a response whose body is encoded JSON.
func (c *call) send(status int, body []byte) {
	h := c.Writer.Header()
	h["Content-Type"] = typeJSON
	c.set(h, "Content-Length", strconv.Itoa(len(body)))
	c.Writer.WriteHeader(status)
	_, _ = c.Writer.Write(body) // fails only if the client has disconnected
}

// reply writes v as a JSON response.
func (c *call) reply(status int, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return errs.New(errs.Internal, "encode the response: %w", err)
	}
	c.send(status, body)
	return nil
}

// empty responds with 204 No Content.
func (c *call) empty() error {
	c.Writer.WriteHeader(http.StatusNoContent)
	c.Writer.WriteHeaderNow()
	return nil
}

// object responds with a committed object. Committed objects are immutable, so their JSON can be cached by address.
func object[T any](s *server, c *call, o *T) error {
	body, ok := s.bodies.get(o)
	if !ok {
		var err error
		if body, err = json.Marshal(o); err != nil {
			return errs.New(errs.Internal, "encode the response: %w", err)
		}
		s.bodies.put(o, body)
	}
	c.send(http.StatusOK, body)
	return nil
}

// maxCached bounds the bytes of each of the cache's two generations.
const maxCached = 8 << 20

// bodyCache caches the JSON of committed objects by address. It keeps two generations, so that recently used entries
// survive eviction.
type bodyCache struct {
	mu    sync.RWMutex
	young map[any][]byte
	old   map[any][]byte
	size  int // total size of the newer generation, in bytes
}

func (b *bodyCache) get(o any) ([]byte, bool) {
	b.mu.RLock()
	body, ok := b.young[o]
	if ok {
		b.mu.RUnlock()
		return body, true
	}
	body, ok = b.old[o]
	b.mu.RUnlock()
	if ok {
		b.put(o, body)
	}
	return body, ok
}

func (b *bodyCache) put(o any, body []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.size += len(body); b.young == nil || b.size > maxCached {
		b.old, b.young, b.size = b.young, map[any][]byte{}, len(body)
	}
	b.young[o] = body
}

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
		return errs.New(errs.Timeout, "this node did not reach log index %d within %s: %w", index, waitForIndex, err).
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

// Timeouts for reading a JSON body and for draining the body of a rejected request.
const (
	readJSON = 30 * time.Second
	readRest = 5 * time.Second
)

// readWithin sets the deadline for reading the request body. It does nothing if the connection does not support
// deadlines.
func (c *call) readWithin(d time.Duration) {
	_ = http.NewResponseController(c.Writer).SetReadDeadline(time.Now().Add(d))
}

// extend replaces the server's default deadlines, which suit only short requests. It does nothing if the connection
// does not support deadlines.
func (c *call) extend(read, write time.Time) {
	rc := http.NewResponseController(c.Writer)
	_ = rc.SetReadDeadline(read)
	_ = rc.SetWriteDeadline(write)
}
