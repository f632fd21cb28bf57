// Package proxy forwards requests to the containers on this node, over HTTP/1.1 or cleartext HTTP/2 (h2c). It counts
// the requests in flight, so that a container can be drained before it is stopped. Its Forwarder also relays requests to
// other nodes.
//
// Proxy and Forwarder are safe for concurrent use.
package proxy

import (
	"context"
	"log/slog"
	"net"
	"net/http"

	"kontiki/fsm"
)

// HeaderRelease holds a deployment ID. In a request to a site server it selects the deployment, and in a response it
// identifies the deployment that responded.
const HeaderRelease = "Kontiki-Release"

// ForwardedHeaders describe the original request to applications. The ingress always sets all of them.
var ForwardedHeaders = []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Real-Ip"}

// Endpoints finds containers. See engine.Engine.
type Endpoints interface {
	Endpoint(ctx context.Context, project, deployment, stale string) (string, error)
	Dial(ctx context.Context, project, deployment, addr string) (net.Conn, error)
}

// Proxy forwards requests to applications and site servers.
type Proxy struct {
	// Failures, if set before the first request, observes the outcome of each request to an application.
	Failures *Failures

	endpoints Endpoints
	forwarder *Forwarder
	http1     *http.Transport
	h2c       *http.Transport
	traffic   traffic
}

// New returns a Proxy for the containers that endpoints finds.
func New(endpoints Endpoints, logger *slog.Logger) *Proxy {
	return &Proxy{
		endpoints: endpoints,
		forwarder: NewForwarder(logger),
		http1:     newHTTP1Transport(),
		h2c:       newH2CTransport(),
		traffic:   traffic{counters: map[string]counter{}},
	}
}

// Close closes idle connections.
func (p *Proxy) Close() {
	p.forwarder.Close()
	p.http1.CloseIdleConnections()
	p.h2c.CloseIdleConnections()
}

// ServeRelease serves the request from exactly that release of a static site, through the project's server. It returns
// an error (errs.Unavailable or an engine error) only if it has written nothing, because the server or the release is
// missing.
func (p *Proxy) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	endpoint, err := p.endpoints.Endpoint(r.Context(), project, "", "")
	if err != nil {
		return err
	}
	if err = p.forwardToSite(w, r, endpoint, project, deployment); err != nil {
		if moved := p.moved(r, project, "", endpoint); moved != "" && repeatable(r) {
			return p.forwardToSite(w, r, moved, project, deployment)
		}
	}
	return err
}

// ServeApp forwards the request to the deployment's container, with support for upgrades, streaming and trailers.
//
// It returns an error (errs.Unavailable, errs.Timeout or an engine error) only if it has written nothing. The error has
// a Sent method if the application may have received the request. Its Slow method reports whether the response timed
// out.
func (p *Proxy) ServeApp(w http.ResponseWriter, r *http.Request, d *fsm.Deployment) error {
	p.traffic.begin(d.ID)
	defer p.traffic.end(d.ID)
	endpoint, err := p.endpoints.Endpoint(r.Context(), d.Project, d.ID, "")
	if err != nil {
		return err
	}
	if err = p.forwardToApp(w, r, endpoint, d); err != nil {
		if moved := p.moved(r, d.Project, d.ID, endpoint); moved != "" && retryable(r, d, err) {
			return p.forwardToApp(w, r, moved, d)
		}
	}
	return err
}
