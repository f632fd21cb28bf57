package proxy

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"kontiki/internal/base/halfopen"
)

// flushInterval applies to responses of known length, which may also be streams. Responses of
// unknown length are flushed immediately.
const flushInterval = 10 * time.Millisecond

var errResponseTimeout = errors.New("the response timed out")

// Upstream describes where and how one request is forwarded.
type Upstream struct {
	URL    url.URL // only the scheme, user and host are used
	Host   string  // the Host header
	Header []Field // request headers to replace
	// Timeout limits the time from the end of the request to the response's header; 0 for no limit.
	Timeout time.Duration
	// Accept may modify the response's header, or reject the response before anything is written.
	Accept func(*http.Response) error
	// Transport sends the requests that the fast path does not support.
	Transport http.RoundTripper
	// Pool identifies the HTTP/1.1 connections that the fast path may reuse. The zero value disables the fast path.
	Pool PoolKey
	// Dial opens a connection for the fast path.
	Dial func(context.Context) (net.Conn, error)
}

// Field is a request header. An empty value removes the header.
type Field struct{ Name, Value string }

// Forwarder sends requests to upstream servers, with the same path and query, and copies the responses. Most requests
// take the fast path in exchange.go. The others take the general path, httputil.ReverseProxy.
type Forwarder struct {
	errorLog *log.Logger
	idle     pool
}

// NewForwarder returns a Forwarder that logs aborted responses at the debug level.
func NewForwarder(logger *slog.Logger) *Forwarder {
	return &Forwarder{errorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)}
}

// Close closes the fast path's idle connections. The Forwarder remains usable.
func (f *Forwarder) Close() { f.idle.expire(0) }

// Forward serves the request from the upstream. After an error, only informational responses have been written. If the
// response fails later, Forward panics with http.ErrAbortHandler.
func (f *Forwarder) Forward(w http.ResponseWriter, r *http.Request, up *Upstream) error {
	if up.Pool != (PoolKey{}) {
		buf := buffers.Get()
		if head, ok := encodeHead(buf[:0], r, up); ok {
			defer buffers.Put(buf)
			return f.fast(w, r, up, head)
		}
		buffers.Put(buf)
	}
	return f.general(w, r, up)
}

// general forwards any request, including upgrades and streamed bodies.
func (f *Forwarder) general(w http.ResponseWriter, r *http.Request, up *Upstream) (err error) {
	ctx, cancel := context.WithCancelCause(context.WithValue(r.Context(), upstreamKey{}, up))
	defer cancel(nil)
	var responded atomic.Bool
	if up.Timeout > 0 {
		timer := time.AfterFunc(math.MaxInt64, func() {
			if !responded.Load() {
				cancel(errResponseTimeout)
			}
		})
		defer timer.Stop()
		// The timeout starts after the upload, whose speed depends on the client.
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { timer.Reset(up.Timeout) }})
	}
	rp := httputil.ReverseProxy{
		Rewrite: up.rewrite, Transport: up.Transport, FlushInterval: flushInterval, BufferPool: buffers, ErrorLog: f.errorLog,
		ModifyResponse: func(res *http.Response) error {
			responded.Store(true)
			return up.accept(w, res)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, cause error) { err = cause },
	}
	attempt := r.WithContext(halfopen.Request(ctx))
	if r.Body != nil && r.Body != http.NoBody {
		attempt.Body = &borrowedBody{body: r.Body}
	}
	rp.ServeHTTP(w, attempt)
	if err != nil && errors.Is(context.Cause(ctx), errResponseTimeout) {
		return errResponseTimeout
	}
	return err
}

// borrowedBody is a request's body for one attempt. ReverseProxy closes it, which must neither prevent another attempt nor wait for
// the rest of an upload.
type borrowedBody struct {
	body   io.Reader
	closed atomic.Bool
}

func (b *borrowedBody) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.body.Read(p)
}

func (b *borrowedBody) Close() error {
	b.closed.Store(true)
	return nil
}

func (up *Upstream) rewrite(pr *httputil.ProxyRequest) {
	out := pr.Out
	out.URL.Scheme, out.URL.User, out.URL.Host, out.URL.RawQuery, out.Host = up.URL.Scheme, up.URL.User, up.URL.Host, pr.In.URL.RawQuery, up.Host
	for _, name := range ForwardedHeaders {
		out.Header[name] = pr.In.Header[name]
	}
	for _, f := range up.Header {
		if delete(out.Header, f.Name); f.Value != "" {
			out.Header[f.Name] = []string{f.Value}
		}
	}
}

// accept checks a final response before its header is copied to w.
func (up *Upstream) accept(w http.ResponseWriter, res *http.Response) error {
	if res.StatusCode < http.StatusContinue {
		return errors.New("invalid response status " + res.Status)
	}
	if err := up.Accept(res); err != nil {
		return err
	}
	if res.Header["Content-Type"] == nil && w.Header()["Content-Type"] == nil {
		w.Header()["Content-Type"] = nil // without the key, net/http guesses a type from the body
	}
	return nil
}

func isUpgrade(h http.Header) bool {
	return h["Upgrade"] != nil && httpguts.HeaderValuesContainsToken(h["Connection"], "Upgrade")
}
