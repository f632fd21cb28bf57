package ingress

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/errorrate"
	"kontiki/internal/ingress/rules"
)

// hostEntry holds the route of a host and the rules that apply to its requests.
type hostEntry struct {
	Route
	found  bool             // whether the host has a route
	name   string           // normalized host; "" if invalid
	moved  string           // the host to redirect to if this host is under a former base domain; otherwise ""
	api    bool             // whether the host is the API domain
	https  fsm.HTTPSMode    // the project's HTTPS mode
	until  fsm.Time         // latest expiry of the host's certificates; 0 without one
	hsts   *rules.Rules     // adds the HSTS header; nil for none
	closed *fsm.Maintenance // the project's maintenance mode; nil if it is off
	rules  *rules.Rules     // nil if the deployment has no rules
	limits fsm.EdgeLimits
	// protected is the old deployment that the host names, if it opens only through a link.
	protected *fsm.Deployment
	// responses is set for the hosts of a live deployment, except in maintenance mode or while a service that they lead to is stopped.
	responses *errorrate.Counter
	// passthrough is set if the host's service terminates TLS itself.
	passthrough bool
	// services holds one hostEntry for each element of Route.Services, in the same order.
	services []*hostEntry
	// unrouted is the response to a request that no redirect matches, if no service has a route for it.
	unrouted error
}

// placeOf is like lookupHost, but for a host with several services it returns the route and rules of the service that
// handles the request.
func (g *Ingress) placeOf(r *http.Request) (*hostEntry, <-chan struct{}) {
	p, changed := g.lookupHost(r.Host)
	if i := p.service(r.URL.Path); i >= 0 {
		return p.services[i], changed
	}
	if len(p.Services) > 0 || p.Private && !g.isProbe(r) {
		return &hostEntry{Project: p.Project, name: p.name}, changed
	}
	return p, changed
}

// sameRules reports whether p and o have the same rules, so that a request that passed the rules of p needs no second
// check before it is sent to o.
func (p *hostEntry) sameRules(o *hostEntry) bool {
	return p.Deployment == o.Deployment || p.rules == nil && o.rules == nil && p.closed == o.closed && p.limits == o.limits && o.protected == nil
}

// mostPlaces limits the size of the host cache. Clients could otherwise grow it without bound, by varying the port and
// letter case of a valid host.
const mostPlaces = 10_000

// places caches host lookups until the next log entry is applied.
type places struct {
	mu    sync.RWMutex
	as    <-chan struct{} // closed when the cache is stale
	known map[string]*hostEntry
}

// lookupHost looks up a host's route and rules in the current state. The returned channel is closed when the next log entry
// has been applied.
func (g *Ingress) lookupHost(host string) (*hostEntry, <-chan struct{}) {
	changed := g.cfg.States.Changed()
	g.places.mu.RLock()
	var p *hostEntry
	if g.places.as == changed {
		p = g.places.known[host]
	}
	g.places.mu.RUnlock()
	if p != nil {
		return p, changed
	}
	p = g.lookup(g.cfg.States.State(), host)
	select {
	case <-changed:
	default:
		if p.found {
			g.places.remember(host, p, changed)
		}
	}
	return p, changed
}

func (c *places) remember(host string, p *hostEntry, as <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.as != as {
		c.as, c.known = as, map[string]*hostEntry{}
	}
	if len(c.known) < mostPlaces {
		c.known[strings.Clone(host)] = p
	}
}

func (g *Ingress) lookup(s *fsm.State, host string) *hostEntry {
	p := &hostEntry{}
	p.name, _ = normalize(host)
	if p.name == "" {
		return p
	}
	settings := s.Settings()
	if p.name == settings.APIDomain && g.cfg.API != nil {
		p.found, p.api, p.https, p.until = true, true, fsm.HTTPSOnly, certified(s, p.name)
		return p
	}
	if p.Route, p.found = Resolve(s, host); !p.found {
		p.moved = movedTo(s, p.name, settings.BaseDomain)
		return p
	}
	return g.withRules(s, p)
}

// redirecting returns an entry for a request to a project's own host that no service has a route for, if the project has redirects, such as
// from www to the host of a route. Otherwise it returns nil.
func (g *Ingress) redirecting(to *hostEntry, noRoute error) *hostEntry {
	s := g.cfg.States.State()
	live := s.ActiveOf(s.Project(to.Project))
	own := to.name == to.Project+"."+s.Settings().BaseDomain || s.ProjectOfHost(to.name) != nil
	if live == nil || !own || len(live.Spec.Edge.Redirects) == 0 {
		return nil
	}
	return g.withRules(s, &hostEntry{Project: live.Project, Deployment: live.ID, found: true, name: to.name, unrouted: noRoute})
}

// withRules adds the rules of its deployment and project to an entry that has a route.
func (g *Ingress) withRules(s *fsm.State, p *hostEntry) *hostEntry {
	d, project := s.Deployment(p.Deployment), s.Project(p.Project)
	active := s.ActiveOf(project)
	active = cmp.Or(active, d)
	p.https, p.until, p.closed, p.limits = active.Spec.Edge.HTTPS.Effective(), certified(s, p.name), project.Maintenance, d.Spec.Edge.Limits
	if p.passthrough = s.PassthroughOwner(p.name) != nil; p.passthrough {
		if p.until = math.MaxInt64; p.https != fsm.HTTPSOnly { // the service has the certificate, and decides whether to redirect
			p.https = fsm.HTTPSOff
		}
	}
	if age := d.Spec.Edge.HSTS; age > 0 {
		p.hsts = rules.New(fsm.Edge{Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{
			"Strict-Transport-Security": "max-age=" + strconv.FormatInt(int64(age.Std()/time.Second), 10)}}}})
	}
	p.rules = g.rules.of(s, d, active)
	switch named := namedDeployment(s, p.name); {
	case named == nil && p.closed == nil && p.hasReplicas() && g.cfg.Responses != nil:
		p.responses = g.cfg.Responses.Of(s, active)
	case named != nil && named.Status == fsm.StatusSuperseded && s.Settings().ProtectOldDeployments:
		p.protected = named
	}
	for _, r := range p.Services { // each service inherits the rules of the deployment that it belongs to
		service := *p
		service.Route, service.services = r.To, nil
		p.services = append(p.services, &service)
	}
	return p
}

// hasReplicas reports whether every destination of the route has a replica.
func (r Route) hasReplicas() bool {
	return len(r.Instances) > 0 || len(r.Services) > 0 && !slices.ContainsFunc(r.Services, func(s ServiceRoute) bool { return !s.To.hasReplicas() })
}

// certified returns the latest expiry of a host's certificates, or 0 if it has none.
func certified(s *fsm.State, host string) (until fsm.Time) {
	for c := range s.CertificatesFor(host) {
		until = max(until, c.NotAfter)
	}
	return until
}

// movedTo translates a host under a former base domain to the same name under the current base domain. It returns "" if
// the host is not under a former base domain, or if the new name has no route.
func movedTo(s *fsm.State, host, base string) string {
	former := s.FormerBase(host)
	if former == "" || s.IsSSOHost(host) { // the redirect would pass an authorization code to a project
		return ""
	}
	now := strings.TrimSuffix(host, former) + base
	if _, ok := Resolve(s, now); !ok {
		return ""
	}
	return now
}
