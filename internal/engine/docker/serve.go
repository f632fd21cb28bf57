package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/halfopen"
)

// headerRelease names the requested deployment in a request, and the responding one in a response.
const headerRelease = "Kontiki-Release"

// newTransport returns a transport to containers. patience is the response header timeout; 0 leaves it to the caller.
func newTransport(patience time.Duration) *http.Transport {
	dialer := &net.Dialer{Timeout: 2 * time.Second}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return halfopen.Conn(conn), nil
	}
	return &http.Transport{DialContext: dial, DisableCompression: true, MaxIdleConns: 512, ExpectContinueTimeout: time.Second,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: 30 * time.Second, ResponseHeaderTimeout: patience}
}

// ServeRelease serves the request from exactly that release, through the project's server on this node. It returns an
// error (Unavailable or an engine error) only if it has written nothing, because the server or the release is missing.
// It queries the engine only if the server's address is unknown.
func (e *Engine) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	p := server(project)
	t, err := e.tracked(p)
	if err != nil {
		return err
	}
	return e.forward(r, p, t, func(endpoint string) error { return e.pass(w, r, endpoint, deployment) })
}

// forward calls pass with the part's endpoint. If that fails, it looks up the endpoint again and retries once, because
// a restarted container has a different port.
func (e *Engine) forward(r *http.Request, p part, t *tracked, pass func(endpoint string) error) error {
	var err error
	known := t.cached.endpoint()
	if known != "" {
		if err = pass(known); err == nil || r.Context().Err() != nil {
			return err
		}
	}
	now, lookupErr := e.locate(r.Context(), p, t)
	switch {
	case lookupErr != nil && known == "":
		return lookupErr
	case lookupErr == nil && now == "":
		gone := errs.New(errs.Unavailable, "%s is not running on node %q", p, e.cfg.NodeID)
		if errors.As(err, new(sentError)) {
			return sentError{gone}
		}
		return gone
	case lookupErr != nil || now == known || known != "" && !repeatable(r):
		return err
	}
	return pass(now)
}

// repeatable reports whether the request is safe to send twice.
func repeatable(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions) && r.ContentLength == 0
}

// pass proxies the request to the site server at the endpoint.
func (e *Engine) pass(w http.ResponseWriter, r *http.Request, endpoint, deployment string) error {
	proxy, failed, err := e.proxy(endpoint, e.http)
	if err != nil {
		return err
	}
	rewrite := proxy.Rewrite
	proxy.Rewrite = func(pr *httputil.ProxyRequest) {
		rewrite(pr)
		pr.Out.Header.Set(headerRelease, deployment)
	}
	proxy.ModifyResponse = func(res *http.Response) error {
		if got := res.Header.Get(headerRelease); got != deployment {
			return fmt.Errorf("the server at %s received a request for release %s but responded %s for release %q", endpoint, deployment, res.Status, got)
		}
		w.Header().Del(headerRelease) // replaced by the response's header
		return nil
	}
	proxy.ServeHTTP(w, r)
	if *failed != nil {
		return errs.New(errs.Unavailable, "proxy the request to the project's server: %w", *failed)
	}
	return nil
}

// proxy returns a reverse proxy for one request to the endpoint. After the request, failed holds its error, if any.
func (e *Engine) proxy(endpoint string, transport http.RoundTripper) (proxy *httputil.ReverseProxy, failed *error, err error) {
	target, err := url.Parse(endpoint)
	if err != nil {
		return nil, nil, fmt.Errorf("address of %s: %w", endpoint, err)
	}
	failed = new(error)
	return &httputil.ReverseProxy{
		Rewrite:      func(pr *httputil.ProxyRequest) { address(pr, target) },
		Transport:    transport,
		BufferPool:   buffers,
		ErrorLog:     slog.NewLogLogger(e.cfg.Logger.Handler(), slog.LevelDebug),
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, why error) { *failed = why },
	}, failed, nil
}

// address directs the request to the container, with the same path, query and host, and without headerRelease.
func address(pr *httputil.ProxyRequest, target *url.URL) {
	out := pr.Out
	out.Header.Del(headerRelease)
	out.URL.Scheme, out.URL.Host = target.Scheme, target.Host
	out.URL.RawQuery = pr.In.URL.RawQuery
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Real-Ip"} {
		out.Header[name] = pr.In.Header[name]
	}
}

// buffers is shared by all responses.
var buffers = &bufferPool{}

// bufferPool is a pool of 32 KiB buffers.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 32<<10)
}

func (p *bufferPool) Put(b []byte) { p.pool.Put(&b) }
