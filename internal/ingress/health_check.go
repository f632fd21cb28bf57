package ingress

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/ingress/proxy"
)

// Prober runs health checks through the node's own ingress listener, the same path that clients take.
type Prober struct {
	ingress *Ingress
	addr    string // host:port
	client  *http.Client
}

// Prober returns a Prober that connects to the ingress at addr (host:port). A wildcard address is reached through
// loopback.
func (g *Ingress) Prober(addr string) *Prober {
	return &Prober{ingress: g, addr: reachable(addr), client: checking(&http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: 10 * time.Second})}
}

// checking returns a client for health checks. It does not follow redirects.
func checking(t *http.Transport) *http.Client {
	return &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// reachable replaces a wildcard address with 127.0.0.1. A listener on [::] also accepts IPv4, and ::1 does not exist
// when IPv6 is disabled.
func reachable(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

// Routed checks that this node routes the deployment's own host name to that deployment. The error has code Unhealthy.
func (p *Prober) Routed(_ context.Context, d *fsm.Deployment) error {
	s := p.ingress.cfg.States.State()
	if route, ok := Resolve(s, releaseHost(s, d)); ok && route.Deployment == d.ID {
		return nil
	}
	return errs.New(errs.Unhealthy, "host %s is not yet routed to deployment %s on node %q", releaseHost(s, d), d.ID, p.ingress.cfg.NodeID).
		WithHint("wait for this node to catch up with the leader, then retry")
}

// releaseHost returns the host that reaches a deployment whether or not it is live.
func releaseHost(s *fsm.State, d *fsm.Deployment) string {
	return strings.ToLower(d.ID) + "--" + d.Project + "." + s.Settings().BaseDomain
}

// Probe runs one health check against the local replica; see probe. The response must come from that deployment.
func (p *Prober) Probe(ctx context.Context, d *fsm.Deployment) error {
	if err := fault.Point("ingress.probe.before"); err != nil {
		return err
	}
	g := p.ingress
	s := g.cfg.States.State()
	req := &http.Request{Host: releaseHost(s, d), Header: http.Header{headerProbe: {g.secret}, headerHost: {shownHost(s, d)}}}
	err := g.probe(ctx, p.client, d, p.addr, req, func(res *http.Response) error {
		if got := res.Header.Get(HeaderRelease); got != d.ID {
			return fmt.Errorf("returned %s from deployment %q instead of %q", res.Status, got, d.ID)
		}
		if got := res.Header.Get(HeaderNode); got != g.cfg.NodeID {
			return fmt.Errorf("returned %s from node %q instead of %q", res.Status, got, g.cfg.NodeID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return fault.Point("ingress.probe.after")
}

// direct and directH2C are clients that reach replicas without the ingress, over HTTP/1 and unencrypted HTTP/2.
var (
	direct    = checking(&http.Transport{DisableCompression: true, DisableKeepAlives: true})
	directH2C = checking(&http.Transport{DisableCompression: true, DisableKeepAlives: true, Protocols: proxy.OnlyH2C()})
)

// ProbeAt runs the same health check directly against a local host:port. It is for a replacement container that is not
// routed yet.
func (g *Ingress) ProbeAt(ctx context.Context, d *fsm.Deployment, addr string) error {
	host := shownHost(g.cfg.States.State(), d)
	req := &http.Request{Host: host, Header: http.Header{"X-Forwarded-For": {"127.0.0.1"}, "X-Forwarded-Host": {host}, "X-Forwarded-Proto": {"http"}}}
	client := direct
	if d.Spec.Edge.Protocol == fsm.ProtocolH2C {
		client = directH2C
	}
	return g.probe(ctx, client, d, addr, req, func(*http.Response) error { return nil })
}

// probe runs the HTTP health check. It sends a GET request for the health path, with the host and headers of req. The
// check passes if the response arrives within the configured timeout and has a status below 400. The meant callback
// must also confirm that the intended replica responded. The error has code Unhealthy and describes the response.
func (g *Ingress) probe(ctx context.Context, client *http.Client, d *fsm.Deployment, addr string, req *http.Request, meant func(*http.Response) error) error {
	health := d.Spec.Health
	path, err := url.ParseRequestURI(health.HTTPPath())
	if err != nil {
		return errs.New(errs.Invalid, "health path: %w", err).WithField("health.path").WithHint("use a path such as /healthz")
	}
	path.Scheme, path.Host = "http", addr
	req.Method, req.URL = http.MethodGet, path
	req.Header.Set("User-Agent", proxy.HealthCheckAgent)
	ctx, cancel := context.WithTimeoutCause(ctx, health.Timeout.Std(), fmt.Errorf("timed out after %s", health.Timeout.Std()))
	defer cancel()
	if err = sendCheck(client, req.WithContext(ctx), meant); err == nil {
		return nil
	}
	return errs.New(errs.Unhealthy, "GET %s: %w", health.HTTPPath(), err).
		WithHint("the health check path must return a status below 400 within %s", health.Timeout.Std())
}

// sendCheck sends a health check request and returns an error if it fails.
func sendCheck(client *http.Client, req *http.Request, meant func(*http.Response) error) error {
	res, err := client.Do(req)
	if err != nil {
		return cmp.Or(context.Cause(req.Context()), withoutAddress(err))
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusBadRequest {
		start, _ := io.ReadAll(io.LimitReader(res.Body, 200)) // a partial body is enough for the message
		own := bytes.Contains(start, []byte(`"message":"`+unavailableMessage))
		if len(start) == 200 { // neither a part of a secret nor an escaped one would be masked
			start = append(start[:bytes.LastIndexAny(start, " \t\n\"<>")+1], "…"...)
		}
		switch start = bytes.TrimSpace(start); {
		case own: // the ingress's own error page
			return fmt.Errorf("returned %s: no response from the application", res.Status)
		case len(start) == 0:
			return fmt.Errorf("returned %s", res.Status)
		}
		return fmt.Errorf(`returned %s: "%s"`, res.Status, errs.Line(string(start)))
	}
	return meant(res)
}

// withoutAddress returns the cause of a failed request. The node's address, which the error also names, would not help
// the user.
func withoutAddress(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}

// shownHost returns the Host header for health checks. It is a public host of the project, because many applications
// reject all others.
func shownHost(s *fsm.State, d *fsm.Deployment) string {
	owner := cmp.Or(s.Owner(d), d)
	domains := owner.Spec.Domains
	if routes := owner.ServiceConfig(d.Service).Routes; len(routes) > 0 && routes[0].Host != "" {
		domains = []string{routes[0].Host}
	}
	if p := s.Project(d.Project); domains == nil && p != nil {
		domains = p.Domains
	}
	domains = slices.DeleteFunc(slices.Clone(domains), fsm.IsWildcard)
	switch {
	case d.Spec.Health.Host != "":
		return d.Spec.Health.Host
	case len(domains) > 0:
		return domains[0]
	}
	return d.Project + "." + s.Settings().BaseDomain
}

// withAppHost replaces a health check's Host header, which selected the deployment, with the host that the application should
// see.
func withAppHost(r *http.Request) *http.Request {
	if host := r.Header.Get(headerHost); host != "" {
		r = r.WithContext(r.Context())
		r.Host = host
	}
	return r
}
