package ingress

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// Prober checks releases through the node's own ingress listener, the way users reach them.
type Prober struct {
	ingress *Ingress
	addr    string // host:port
	client  *http.Client
}

// Prober makes a prober that connects to addr (host:port), where the handler listens; an address that stands for all
// interfaces is reached through loopback.
func (g *Ingress) Prober(addr string) *Prober {
	return &Prober{ingress: g, addr: reachable(addr), client: checking(&http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: 10 * time.Second})}
}

// checking gives a client for health checks: a redirect is an answer.
func checking(t *http.Transport) *http.Client {
	return &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// reachable replaces the unspecified address by loopback. A listener on [::] takes both families, and ::1 is missing on machines where
// IPv6 is switched off.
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

// Routed reports that this node's ingress leads the release's own host to the release; else the error is of code
// Unhealthy.
func (p *Prober) Routed(_ context.Context, d *fsm.Deployment) error {
	s := p.ingress.cfg.States.State()
	if route, ok := Resolve(s, releaseHost(s, d)); ok && route.Deployment == d.ID {
		return nil
	}
	return errs.New(errs.Unhealthy, "host %s does not lead to deployment %s yet, on node %q", releaseHost(s, d), d.ID, p.ingress.cfg.NodeID).
		WithHint("wait until this node has applied the log entry with the route")
}

// releaseHost is the host under which the release is reached whether or not it is active.
func releaseHost(s *fsm.State, d *fsm.Deployment) string {
	return strings.ToLower(d.ID) + "--" + d.Project + "." + s.Settings().BaseDomain
}

// Probe asks this node's instance of the release for the health path, once; see probe. The answer must come from that release.
func (p *Prober) Probe(ctx context.Context, d *fsm.Deployment) error {
	if err := fault.Point("ingress.probe.before"); err != nil {
		return err
	}
	g := p.ingress
	s := g.cfg.States.State()
	req := &http.Request{Host: releaseHost(s, d), Header: http.Header{headerProbe: {g.secret}, headerHost: {shownHost(s, d)}}}
	err := g.probe(ctx, p.client, d, p.addr, req, func(res *http.Response) error {
		if got := res.Header.Get(HeaderRelease); got != d.ID {
			return fmt.Errorf("answered %s by release %q", res.Status, got)
		}
		if got := res.Header.Get(HeaderNode); got != g.cfg.NodeID {
			return fmt.Errorf("answered %s by node %q", res.Status, got)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return fault.Point("ingress.probe.after")
}

// direct reaches instances past the ingress, and directH2C those that speak HTTP/2 without TLS.
var (
	direct    = checking(&http.Transport{DisableCompression: true, DisableKeepAlives: true})
	directH2C = checking(&http.Transport{DisableCompression: true, DisableKeepAlives: true, Protocols: onlyH2C()})
)

// ProbeAt makes the same health check of an instance that nobody is led to yet, at its host:port on this machine: one that is to
// replace another of the same release.
func (g *Ingress) ProbeAt(ctx context.Context, d *fsm.Deployment, addr string) error {
	host := shownHost(g.cfg.States.State(), d)
	req := &http.Request{Host: host, Header: http.Header{"X-Forwarded-For": {"127.0.0.1"}, "X-Forwarded-Host": {host}, "X-Forwarded-Proto": {"http"}}}
	client := direct
	if d.Spec.Edge.Protocol == fsm.ProtocolH2C {
		client = directH2C
	}
	return g.probe(ctx, client, d, addr, req, func(*http.Response) error { return nil })
}

// probe is the one rule for health over HTTP: a GET of the health path, with the request's host and header, is answered within the
// spec's timeout, with a status below 400 and by who is meant. The error is of code Unhealthy and says what was answered.
func (g *Ingress) probe(ctx context.Context, client *http.Client, d *fsm.Deployment, addr string, req *http.Request, meant func(*http.Response) error) error {
	health := d.Spec.Health
	path, err := url.ParseRequestURI(health.HTTPPath())
	if err != nil {
		return errs.New(errs.Invalid, "health path: %w", err).WithField("health.path").WithHint("give a path such as /healthz")
	}
	path.Scheme, path.Host = "http", addr
	req.Method, req.URL = http.MethodGet, path
	req.Header.Set("User-Agent", "kontiki-health-check")
	ctx, cancel := context.WithTimeout(ctx, health.Timeout.Std())
	defer cancel()
	if err = ask(client, req.WithContext(ctx), meant); err == nil {
		return nil
	}
	return errs.New(errs.Unhealthy, "health check of deployment %s of project %q on node %q: GET %s %w", d.ID, d.Project, g.cfg.NodeID, health.HTTPPath(), err).
		WithHint("the health path must answer with a status below 400 within %s", health.Timeout.Std())
}

// ask says why the answer to a health check does not show a release that works, or nil.
func ask(client *http.Client, req *http.Request, meant func(*http.Response) error) error {
	began := time.Now()
	res, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("no answer after %s: %w", time.Since(began).Round(time.Millisecond), err)
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusBadRequest {
		start, _ := io.ReadAll(io.LimitReader(res.Body, 200)) // what can be read is enough for a message
		return fmt.Errorf("answered %s: %q", res.Status, start)
	}
	return meant(res)
}

// shownHost is the host that the application is asked for: one that its users know, because many refuse all others.
func shownHost(s *fsm.State, d *fsm.Deployment) string {
	domains := d.Spec.Domains
	if p := s.Project(d.Project); domains == nil && p != nil {
		domains = p.Domains
	}
	switch {
	case d.Spec.Health.Host != "":
		return d.Spec.Health.Host
	case len(domains) > 0:
		return domains[0]
	}
	return d.Project + "." + s.Settings().BaseDomain
}

// asked gives a health check's request with the host that the application is to see: the one in the URL leads to the release.
func asked(r *http.Request) *http.Request {
	if host := r.Header.Get(headerHost); host != "" {
		r = r.WithContext(r.Context())
		r.Host = host
	}
	return r
}
