package docker

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/halfopen"
)

// flushAfter is the flush interval for responses of known length, which may also be streams. Responses of unknown
// length are flushed immediately, and those that arrive in one piece cost one write.
const flushAfter = 10 * time.Millisecond

// ServeContainer proxies the request to the deployment's container on this node, with support for upgrades and
// streaming. It queries the engine only if the container's address is unknown.
//
// It returns an error (Unavailable or an engine error) only if it has written nothing. The error has a Sent method if
// the application may have received the request, and a Slow method if the response did not start within the given time
// after the request was sent.
func (e *Engine) ServeContainer(w http.ResponseWriter, r *http.Request, project, deployment string, within time.Duration) error {
	p := application(project, deployment)
	t, err := e.tracked(p)
	if err != nil {
		return err
	}
	t.traffic.begin()
	defer t.traffic.end()
	return e.forward(r, p, t, func(endpoint string) error { return e.passApp(w, r, endpoint, deployment, within) })
}

// passApp proxies the request to the application at the endpoint.
func (e *Engine) passApp(w http.ResponseWriter, r *http.Request, endpoint, deployment string, within time.Duration) error {
	proxy, failed, err := e.proxy(endpoint, e.apps)
	if err != nil {
		return err
	}
	proxy.FlushInterval = flushAfter
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	var begun atomic.Bool // whether the response has started
	tooLate := time.AfterFunc(math.MaxInt64, func() {
		if !begun.Load() {
			cancel(errSlow)
		}
	})
	defer tooLate.Stop()
	ctx = httptrace.WithClientTrace(halfopen.Request(ctx), &httptrace.ClientTrace{ // the timeout starts after the upload, whose speed depends on the client
		WroteRequest: func(httptrace.WroteRequestInfo) { tooLate.Reset(within) },
	})
	proxy.ModifyResponse = func(res *http.Response) error {
		begun.Store(true)
		w.Header().Del(headerRelease) // replaced by the response's header
		res.Header.Set(headerRelease, deployment)
		return nil
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	if *failed != nil && errors.Is(context.Cause(ctx), errSlow) {
		return slowError{errs.New(errs.Timeout, "the application did not respond within %s", within).
			WithHint("it may still be processing the request, so check before you retry; to allow more time, set response_timeout in kontiki.yaml")}
	}
	if *failed != nil {
		unavailable := errs.New(errs.Unavailable, "proxy the request to the application: %w", *failed)
		var dial *net.OpError
		if errors.As(*failed, &dial) && dial.Op == "dial" {
			return unavailable
		}
		return sentError{unavailable}
	}
	return nil
}

var errSlow = errors.New("the application's response timed out")

// Busy reports whether this process has requests in flight to the deployment's container.
func (e *Engine) Busy(project, deployment string) bool {
	t, err := e.tracked(application(project, deployment))
	return err == nil && t.traffic.underWay()
}

// StopContainer waits up to grace for the deployment's container to become idle, stops it with the same grace period,
// and removes it. Its volumes are kept. A missing container is not an error.
func (e *Engine) StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	p := application(project, deployment)
	t, err := e.hold(ctx, p)
	if err != nil {
		return err
	}
	defer t.release()
	found, err := e.find(ctx, p)
	if err != nil {
		return err
	}
	if err := e.unpause(ctx, p, found); err != nil { // so that it can finish its requests and receive the stop signal
		return err
	}
	running := false
	for _, c := range found {
		running = running || c.State.Running && published(c) != ""
	}
	if running {
		quiet, err := t.traffic.quiet(ctx, e.limits.quiet, grace)
		if err != nil {
			return errs.New(errs.Timeout, "wait for the open requests of %s: %w", p, err)
		}
		if !quiet {
			e.cfg.Logger.Warn("stopping a container with requests still in flight", p.attrs(e, "grace", grace)...)
		}
	}
	for _, c := range found {
		if err := e.remove(ctx, p, c.ID, grace); err != nil {
			return err
		}
	}
	t.cached.set("")
	e.drop(p, t)
	return nil
}
