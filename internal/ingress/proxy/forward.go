package proxy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/halfopen"
)

// forwardToSite sends the request to the site server at the endpoint.
func (p *Proxy) forwardToSite(w http.ResponseWriter, r *http.Request, endpoint, deployment string) error {
	err := p.forward(w, r, endpoint, deployment, httputil.ReverseProxy{
		Transport: p.sites,
		ModifyResponse: func(res *http.Response) error {
			if got := res.Header.Get(HeaderRelease); got != deployment {
				return fmt.Errorf("the server at %s received a request for release %s but responded %s for release %q", endpoint, deployment, res.Status, got)
			}
			w.Header().Del(HeaderRelease) // the proxied response sets this header
			return nil
		},
	})
	if err != nil {
		return errs.New(errs.Unavailable, "proxy the request to the project's server: %w", err)
	}
	return nil
}

var errResponseTimeout = errors.New("the application's response timed out")

// forwardToApp sends the request to the application at the endpoint.
func (p *Proxy) forwardToApp(w http.ResponseWriter, r *http.Request, endpoint string, d *fsm.Deployment) error {
	transport, timeout := p.http1, d.Spec.Container.AnswersWithin()
	if d.Spec.Edge.Protocol == fsm.ProtocolH2C {
		transport = p.h2c
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	var responded atomic.Bool
	timer := time.AfterFunc(math.MaxInt64, func() {
		if !responded.Load() {
			cancel(errResponseTimeout)
		}
	})
	defer timer.Stop()
	// The timeout starts after the upload, whose speed depends on the client.
	ctx = httptrace.WithClientTrace(halfopen.Request(ctx), &httptrace.ClientTrace{
		WroteRequest: func(httptrace.WroteRequestInfo) { timer.Reset(timeout) },
	})
	err := p.forward(w, r.WithContext(ctx), endpoint, "", httputil.ReverseProxy{
		Transport:     transport,
		FlushInterval: FlushInterval,
		ModifyResponse: func(res *http.Response) error {
			responded.Store(true)
			w.Header().Del(HeaderRelease) // the proxied response sets this header
			res.Header.Set(HeaderRelease, d.ID)
			return nil
		},
	})
	if err == nil {
		return nil
	}
	if errors.Is(context.Cause(ctx), errResponseTimeout) {
		return sentError{errs.New(errs.Timeout, "the application did not respond within %s", timeout).
			WithHint("it may still be processing the request, so check before you retry; to allow more time, set response_timeout in kontiki.yaml"), true}
	}
	unavailable := errs.New(errs.Unavailable, "proxy the request to the application: %w", err)
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
		return unavailable
	}
	return sentError{unavailable, false}
}

// forward sends the request to the endpoint through rp, with the same path, query and host. HeaderRelease is set to
// release, or removed if that is "". After an error nothing has been written.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, endpoint, release string, rp httputil.ReverseProxy) error {
	target, err := url.Parse(endpoint)
	if err != nil {
		return err
	}
	rp.Rewrite = func(pr *httputil.ProxyRequest) {
		out := pr.Out
		out.URL.Scheme, out.URL.Host, out.URL.RawQuery = target.Scheme, target.Host, pr.In.URL.RawQuery
		for _, name := range ForwardedHeaders {
			out.Header[name] = pr.In.Header[name]
		}
		out.Header.Del(HeaderRelease)
		if release != "" {
			out.Header.Set(HeaderRelease, release)
		}
	}
	rp.BufferPool, rp.ErrorLog = Buffers, p.errorLog
	rp.ErrorHandler = func(_ http.ResponseWriter, _ *http.Request, cause error) { err = cause }
	rp.ServeHTTP(w, r)
	return err
}

// sentError wraps an errs.Error for a request that got no response but may have reached the application.
type sentError struct {
	error
	timedOut bool
}

// Sent reports that the application may have received the request, so a retry may be unsafe.
func (sentError) Sent() bool { return true }

// Slow reports whether the response timed out. A retry on another replica would take just as long.
func (e sentError) Slow() bool { return e.timedOut }

func (e sentError) Unwrap() error { return e.error }
