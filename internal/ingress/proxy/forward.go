package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"kontiki/errs"
	"kontiki/fsm"
)

// siteTimeout is the response timeout of a site server.
const siteTimeout = 10 * time.Second

// container returns the Upstream of a deployment's container, or of the project's site server if deployment is "".
func (p *Proxy) container(r *http.Request, endpoint, project, deployment string) *Upstream {
	addr := strings.TrimPrefix(endpoint, "http://")
	up := &Upstream{Host: r.Host, Transport: p.http1, Pool: PoolKey{Addr: addr, Owner: project},
		Dial: func(ctx context.Context) (net.Conn, error) { return p.endpoints.Dial(ctx, project, deployment, addr) }}
	// The transports use this host only as the key of their connection pool, and never resolve it. The key includes the
	// project because ports are reassigned: otherwise a request to an outdated port could reuse a connection to another
	// project.
	up.URL.Scheme, up.URL.Host = "http", project+"."+addr
	return up
}

// forwardToSite sends the request to the site server at the endpoint.
func (p *Proxy) forwardToSite(w http.ResponseWriter, r *http.Request, endpoint, project, deployment string) error {
	up := p.container(r, endpoint, project, "")
	up.Timeout, up.Header = siteTimeout, []Field{{HeaderRelease, deployment}}
	up.Accept = func(res *http.Response) error {
		if got := res.Header.Get(HeaderRelease); got != deployment {
			return fmt.Errorf("the static site server at %s served the wrong release: requested %s, got %s from release %q", endpoint, deployment, res.Status, got)
		}
		delete(w.Header(), HeaderRelease) // avoid a duplicate: the header is copied from the upstream response
		return nil
	}
	if err := p.forwarder.Forward(w, r, up); err != nil {
		return errs.New(errs.Unavailable, "failed to proxy the request to the project's server: %w", err)
	}
	return nil
}

// Headers that are removed from requests to applications.
var (
	withoutRelease = []Field{{Name: HeaderRelease}}
	withoutUpgrade = []Field{{Name: HeaderRelease}, {Name: "Upgrade"}, {Name: "Connection"}}
)

// forwardToApp sends the request to the application at the endpoint.
func (p *Proxy) forwardToApp(w http.ResponseWriter, r *http.Request, endpoint string, d *fsm.Deployment) error {
	up := p.container(r, endpoint, d.Project, d.ID)
	up.Timeout, up.Header = d.Spec.Container.AnswersWithin(), withoutRelease
	// HTTP/2 has no Upgrade header, so WebSockets use HTTP/1.1 with every application. A client's offer to upgrade to h2c
	// is ignored.
	if d.Spec.Edge.Protocol == fsm.ProtocolH2C && (!isUpgrade(r.Header) || httpguts.HeaderValuesContainsToken(r.Header["Upgrade"], "h2c")) {
		up.Transport, up.Pool, up.Header = p.h2c, PoolKey{}, withoutUpgrade
	}
	up.Accept = func(res *http.Response) error {
		delete(w.Header(), HeaderRelease) // avoid a duplicate: the header is copied from res
		res.Header[HeaderRelease] = []string{d.ID}
		if p.Failures != nil {
			p.Failures.observeResponse(d, r, res.StatusCode, time.Now())
		}
		return nil
	}
	began := time.Now()
	err := p.forwarder.Forward(w, r, up)
	if err == nil {
		return nil
	}
	if p.Failures != nil {
		p.Failures.observeError(d, r, err, began, time.Now())
	}
	if errors.Is(err, errResponseTimeout) {
		return sentError{errs.New(errs.Timeout, "the application did not respond within %s", up.Timeout).
			WithHint("the request may still be in progress, so check the result before you retry. To allow more time, set response_timeout in kontiki.yaml"), true}
	}
	unavailable := errs.New(errs.Unavailable, "failed to proxy the request to the application: %w", err)
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
		return unavailable
	}
	return sentError{unavailable, false}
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
