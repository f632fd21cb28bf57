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

// flushAfter is how long a part of an answer of known length may wait for the next: such an answer may be a stream too.
// Answers of unknown length are passed on at once, and those that come in one part cost one write.
const flushAfter = 10 * time.Millisecond

// ServeContainer answers the request with the deployment's container on this node. It returns an error, of code
// Unavailable or the engine's, only when it has written nothing: the container is not there or does not answer. When the
// application may have had the request, the error has a method Sent that reports true. The engine is asked only when it is not known where the container is. Connections are upgraded, and answers passed on as
// they come. An application that has a whole request and has not begun to answer within the given time is given up: the error then has a method Slow
// that reports true.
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

// passApp has the application at the endpoint answer.
func (e *Engine) passApp(w http.ResponseWriter, r *http.Request, endpoint, deployment string, within time.Duration) error {
	proxy, failed, err := e.proxy(endpoint, e.apps)
	if err != nil {
		return err
	}
	proxy.FlushInterval = flushAfter
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	var begun atomic.Bool // the answer has
	tooLate := time.AfterFunc(math.MaxInt64, func() {
		if !begun.Load() {
			cancel(errSlow)
		}
	})
	defer tooLate.Stop()
	ctx = httptrace.WithClientTrace(halfopen.Request(ctx), &httptrace.ClientTrace{ // an upload takes the time that its user's line takes
		WroteRequest: func(httptrace.WroteRequestInfo) { tooLate.Reset(within) },
	})
	proxy.ModifyResponse = func(res *http.Response) error {
		begun.Store(true)
		w.Header().Del(headerRelease) // the answer's own comes in its place
		res.Header.Set(headerRelease, deployment)
		return nil
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	if *failed != nil && errors.Is(context.Cause(ctx), errSlow) {
		return slowError{errs.New(errs.Timeout, "the application did not begin to answer within %s", within).
			WithHint("it may still work on the request: check that before you send it again; to allow more time, set response_timeout in kontiki.yaml")}
	}
	if *failed != nil {
		unavailable := errs.New(errs.Unavailable, "pass the request to the application: %w", *failed)
		var dial *net.OpError
		if errors.As(*failed, &dial) && dial.Op == "dial" {
			return unavailable
		}
		return sentError{unavailable}
	}
	return nil
}

var errSlow = errors.New("the application is slow to answer")

// Busy reports whether this process passes requests to the deployment's container that are not answered yet.
func (e *Engine) Busy(project, deployment string) bool {
	t, err := e.tracked(application(project, deployment))
	return err == nil && t.traffic.underWay()
}

// StopContainer lets the deployment's container finish the requests it has: it waits until none has come for a moment and
// none is under way, at most for grace, then stops the container, which again has grace to end, and removes it. Its
// volumes stay. Absent is success.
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
	if err := e.unpause(ctx, p, found); err != nil { // it answers what it has, and hears that it is to end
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
			e.cfg.Logger.Warn("a container is stopped before its requests are finished", p.attrs(e, "grace", grace)...)
		}
	}
	for _, c := range found {
		if err := e.remove(ctx, p, c.ID, grace); err != nil {
			return err
		}
	}
	t.place.set("")
	e.drop(p, t)
	return nil
}
