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

// H2C passes requests on to applications that speak HTTP/2 without TLS, as gRPC servers do: both sides may send at once, and answers end with
// their trailers.
type H2C struct {
	transport *http.Transport
	logger    *slog.Logger
}

// NewH2C makes an H2C.
func NewH2C(logger *slog.Logger) *H2C {
	return &H2C{logger: logger, transport: &http.Transport{DialContext: (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
		DisableCompression: true, IdleConnTimeout: 30 * time.Second, Protocols: onlyH2C()}}
}

func onlyH2C() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

// Close ends the connections that are not in use.
func (h *H2C) Close() { h.transport.CloseIdleConnections() }

var errSlow = errors.New("the application is slow to answer")

// Pass has the application at the endpoint, a URL, answer as the deployment. It has the given time to begin its answer once it has the whole
// request. An error is as those of Local.
func (h *H2C) Pass(w http.ResponseWriter, r *http.Request, endpoint, deployment string, within time.Duration) error {
	target, err := url.Parse(endpoint)
	if err != nil {
		return errs.New(errs.Internal, "address of the application: %w", err)
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	var begun atomic.Bool // the answer has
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
			w.Header().Del(HeaderRelease) // the answer's own comes in its place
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
		return unanswered{errs.New(errs.Timeout, "the application has not begun to answer within %s", within).
			WithHint("it may still be at work: look before you send the request again; response_timeout in kontiki.yaml gives it more time"), true}
	case errors.As(err, &dial) && dial.Op == "dial":
		return errs.New(errs.Unavailable, "connect to the application: %w", err)
	}
	return unanswered{errs.New(errs.Unavailable, "pass the request to the application: %w", err), false}
}

// unanswered is the error of an application that may have had a request.
type unanswered struct {
	error
	slow bool
}

// Sent says that it may have had the request.
func (unanswered) Sent() bool { return true }

// Slow reports whether it was given up for the time that it took.
func (u unanswered) Slow() bool { return u.slow }

// Unwrap gives the error itself.
func (u unanswered) Unwrap() error { return u.error }
