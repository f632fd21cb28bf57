package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/httpapi/internal/access"
	"kontiki/httpapi/internal/deployments"
	"kontiki/httpapi/internal/rest"
)

// server does the work that is common to all requests, and passes each one to the handler of its route.
type server struct {
	Deps
	backend     *rest.Backend
	access      *access.Handlers
	deployments *deployments.Handlers
	origin      *http.CrossOriginProtection
	boot        string        // prefix of generated request IDs
	requests    atomic.Uint64 // counter for generated request IDs
	document    []byte        // the OpenAPI document
}

// checkFence refuses changes while this node is fenced.
func (s *server) checkFence(c *rest.Call) error {
	if !c.Route.Write || c.Route.WhileFenced {
		return nil
	}
	return c.Fenced(errs.Fenced)
}

// serveRoute calls the route's handler. A read that fails with "not found" is retried once if this node was behind the
// leader.
func (s *server) serveRoute(c *rest.Call, handle handler) error {
	if err := s.checkFence(c); err != nil {
		return err
	}
	err := handle(c)
	reads := c.Request.Method == http.MethodGet || c.Request.Method == http.MethodHead
	if errs.CodeOf(err) != errs.NotFound || !reads || c.State == nil || c.Writer.Written() || !c.RefreshState(c.State.Index) {
		return err
	}
	c.State = s.Replica.State()
	return handle(c)
}

// fail writes err in the API's error format, unless the response has already started.
func (s *server) fail(c *rest.Call, err error) {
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
		s.Logger.Error("request failed", "request_id", c.ID, "route", c.Route.Path, "error", err)
		e = errs.New(errs.Internal, "%s", e.Message).WithHint("search the node's log for the request ID")
	}
	if c.Writer.Written() {
		return
	}
	_ = http.NewResponseController(c.Writer).SetWriteDeadline(time.Now().Add(rest.StreamWrite)) // the original deadline may have passed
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
		c.ReadWithin(rest.DrainTimeout) // net/http drains the body so that it can reuse the connection
	}
	body, merr := json.Marshal(api.ErrorBody{Error: api.Error{Error: *e, RequestID: c.ID}})
	if merr != nil {
		s.Logger.Error("failed to encode error response", "request_id", c.ID, "error", merr)
	}
	c.Send(status, body)
}

// serve wraps a route's handler with request IDs, authorisation, error handling and metrics.
func (s *server) serve(g *gin.Context, r *api.Route, handle handler) {
	c := &rest.Call{Backend: s.backend, PathParams: g, Request: g.Request, Writer: g.Writer, Route: r}
	began := time.Now()
	c.ID = s.requestID(g.Request)
	h := g.Writer.Header()
	c.SetHeader(h, api.HeaderRequestID, c.ID)
	h["X-Content-Type-Options"] = noSniff
	h["Cache-Control"] = noStore
	defer s.finished(c, began)
	if err := s.run(c, handle); err != nil {
		s.recordDenial(c, err)
		s.fail(c, err)
	}
}

var (
	noSniff = []string{"nosniff"}
	noStore = []string{"no-store"}
)

func (s *server) run(c *rest.Call, handle handler) (err error) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if p == http.ErrAbortHandler {
			panic(p)
		}
		s.Logger.Error("request panicked", "request_id", c.ID, "route", c.Route.Path, "panic", p, "stack", string(debug.Stack()))
		err = errs.New(errs.Internal, "the request failed because of a bug in Kontiki").
			WithHint("please report this bug, and include the request ID and the node's log")
	}()
	if err := s.admit(c); err != nil {
		return err
	}
	return s.serveRoute(c, handle)
}

// requestID returns the client's request ID if it is safe to log, and otherwise generates one.
func (s *server) requestID(r *http.Request) string {
	if id := r.Header.Get(api.HeaderRequestID); id != "" && len(id) <= 64 && isSafeRequestID(id) {
		return id
	}
	return s.boot + "-" + strconv.FormatUint(s.requests.Add(1), 36)
}

func isSafeRequestID(id string) bool {
	for _, r := range id {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '_' && r != '.' {
			return false
		}
	}
	return true
}

// finished records metrics and logs the request. It logs only the route, because the path and query may be sensitive.
func (s *server) finished(c *rest.Call, began time.Time) {
	took := time.Since(began)
	if !c.Route.Stream {
		s.Metrics.Request(c.Route.Method, c.Route.Path, c.Writer.Status(), took)
	}
	ctx := c.Request.Context()
	if !s.Logger.Enabled(ctx, slog.LevelDebug) {
		return
	}
	s.Logger.DebugContext(ctx, "request", "method", c.Request.Method, "route", c.Route.Path, "status", c.Writer.Status(),
		"duration", took, "request_id", c.ID)
}
