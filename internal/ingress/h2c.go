package ingress

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"time"

	"kontiki/errs"
)

// H2C proxies requests to applications that use HTTP/2 without TLS, such as gRPC servers. It supports bidirectional
// streaming and trailers.
type H2C struct {
	transport *http.Transport
	logger    *slog.Logger
}

// NewH2C returns an H2C proxy.
func NewH2C(logger *slog.Logger) *H2C {
	return &H2C{logger: logger, transport: &http.Transport{DialContext: (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
		DisableCompression: true, IdleConnTimeout: 30 * time.Second, Protocols: onlyH2C()}}
}

func onlyH2C() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

// Close closes idle connections.
func (h *H2C) Close() { h.transport.CloseIdleConnections() }

var errSlow = errors.New("the application did not respond in time")

// Pass proxies a request to the deployment's application at the endpoint URL. The application must start responding
// within the given time after the request is fully sent. Errors follow the contract of Local.
func (h *H2C) Pass(w http.ResponseWriter, r *http.Request, endpoint, deployment string, within time.Duration) error {
	target, err := url.Parse(endpoint)
	if err != nil {
		return errs.New(errs.Internal, "address of the application: %w", err)
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	var begun atomic.Bool // the response has started
	tooLate := time.AfterFunc(math.MaxInt64, func() {
		if !begun.Load() {
			cancel(errSlow)
		}
	})
	defer tooLate.Stop()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { tooLate.Reset(within) }})
	proxy := httputil.ReverseProxy{
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL.Scheme, pr.Out.URL.Host, pr.Out.URL.RawQuery = target.Scheme, target.Host, pr.In.URL.RawQuery
			for _, name := range forwarded {
				pr.Out.Header[name] = pr.In.Header[name]
			}
		},
		Transport:     h.transport,
		BufferPool:    buffers,
		FlushInterval: flushAfter,
		ErrorLog:      slog.NewLogLogger(h.logger.Handler(), slog.LevelDebug),
		ModifyResponse: func(res *http.Response) error {
			begun.Store(true)
			w.Header().Del(HeaderRelease) // replaced by the response's header
			res.Header.Set(HeaderRelease, deployment)
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failed error) { err = failed },
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	var dial *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.Is(context.Cause(ctx), errSlow):
		return unanswered{errs.New(errs.Timeout, "the application did not start responding within %s", within).
			WithHint("it may still be processing the request: check before you retry; to allow more time, raise response_timeout in kontiki.yaml"), true}
	case errors.As(err, &dial) && dial.Op == "dial":
		return errs.New(errs.Unavailable, "connect to the application: %w", err)
	}
	return unanswered{errs.New(errs.Unavailable, "pass the request to the application: %w", err), false}
}

// unanswered is the error for a request that the application may have received.
type unanswered struct {
	error
	slow bool
}

// Sent reports that the application may have received the request.
func (unanswered) Sent() bool { return true }

// Slow reports whether the request timed out.
func (u unanswered) Slow() bool { return u.slow }

// Unwrap returns the underlying error.
func (u unanswered) Unwrap() error { return u.error }
