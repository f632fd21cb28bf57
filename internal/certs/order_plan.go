package certs

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
)

const (
	orderLimit    = 5 * time.Minute     // time limit for an order, without DNS propagation
	maxNewOrders  = 8                   // concurrent orders for new certificates per node
	maxRenewals   = 2                   // concurrent renewals per node, in addition to maxNewOrders
	keepExpired   = 7 * 24 * time.Hour  // retention of an unused certificate after it expires
	keepUnissued  = 24 * time.Hour      // retention of an unused order
	keepCustomers = 14 * 24 * time.Hour // retention of a customer domain without a valid certificate; then its project is asked again
)

// orderLimitOf returns the time after which an order without a result is reassigned.
func orderLimitOf(name string) time.Duration {
	if fsm.IsWildcard(name) {
		return orderLimit + propagationTimeout
	}
	return orderLimit
}

// Seen holds the leader's observations that are not in the state. Any field may be nil.
type Seen struct {
	// Age is how long each order has been in progress, or how long ago it failed, by the leader's clock. The key ""
	// holds the age of the cluster-wide pause. Missing entries fall back to the times in the log, which come from other
	// nodes' clocks.
	Age      map[string]time.Duration
	DNSFixed map[string]bool     // hosts whose DNS was fixed since their last failed order, which can be retried now
	RenewAt  map[string]fsm.Time // renewal times suggested by the CA, by name
}

// Plan returns the certificate commands to commit at time now: removals and orders, with new certificates before
// renewals.
func Plan(s *fsm.State, now fsm.Time, seen Seen) []fsm.Body {
	settings := s.Settings()
	p := planner{state: s, directory: settings.DirectoryURL(), now: now, seen: seen, wanted: map[string]bool{}, load: map[string]*load{}, capacity: fsm.MaxCertificates}
	var names []string
	for w := range s.WantedCertificates() {
		if !p.wanted[w.Name] {
			p.wanted[w.Name] = true
			names = append(names, w.Name)
		}
	}
	out := p.removals()
	if settings.ACMEEmail == "" || !p.countNodes() {
		return out
	}
	if pause := s.Cluster().ACMEPause; pause != nil && p.age("", pause.At) < pause.For.Std() {
		return out
	}
	most := len(names)
	if a := s.Cluster().ACME; a == nil || !accountOf(a, settings) {
		most = 1 - p.inProgress // allow only one order at a time until the first one has created the account
	}
	for _, o := range p.due(names) {
		if most <= 0 {
			break
		}
		if node := p.place(o); node != "" {
			out = append(out, fsm.CertificateOrdered{Name: o.name, Node: node, Attempt: o.attempt + 1})
			most--
		}
	}
	return out
}

// fromFormerCA reports whether a certificate must be replaced because acme_directory has changed. Switching to a staging
// CA replaces nothing, because browsers would reject the new certificates.
func fromFormerCA(c *fsm.Certificate, directory string) bool {
	switch {
	case c.Own || !c.Issued() || strings.Contains(directory, "staging") || strings.Contains(directory, ".test-api."):
		return false
	case c.Directory == "": // issued below cluster level 8, when the directory was not recorded
		return strings.Contains(c.Issuer, "(STAGING)")
	}
	return c.Directory != directory
}

// accountOf reports whether the account matches the settings.
func accountOf(a *fsm.ACMEAccount, s fsm.Settings) bool {
	return a.Directory == s.DirectoryURL() && a.Email == s.ACMEEmail
}

type planner struct {
	state      *fsm.State
	directory  string
	now        fsm.Time
	seen       Seen
	wanted     map[string]bool
	nodes      []string // nodes that can place orders
	load       map[string]*load
	inProgress int
	capacity   int // number of certificates that can still be added
}

// load counts a node's orders in progress.
type load struct{ first, renewals int }

func (l *load) of(first bool) *int {
	if first {
		return &l.first
	}
	return &l.renewals
}

// countNodes finds the nodes that can place orders and counts their load. It returns false if there are none.
func (p *planner) countNodes() bool {
	var ready []string
	for n := range p.state.Nodes() {
		if n.State == fsm.NodeReady {
			ready = append(ready, n.ID)
		}
		if n.TakesWork() {
			p.nodes = append(p.nodes, n.ID)
		}
		p.load[n.ID] = &load{}
	}
	if len(p.nodes) == 0 {
		p.nodes = ready // all nodes are drained, but certificates are still needed
	}
	for id, load := range p.load {
		for c := range p.state.CertificateOrders(id) {
			if p.ordering(c) {
				*load.of(!c.Issued())++
				p.inProgress++
			}
		}
	}
	return len(p.nodes) > 0
}

// ordering reports whether an order is in progress and can still succeed.
func (p *planner) ordering(c *fsm.Certificate) bool {
	n := p.state.Node(c.Order.Node)
	return n != nil && n.State == fsm.NodeReady && p.age(c.Name, c.Order.At) < orderLimitOf(c.Name)
}

// waiting reports whether the last order failed and its retry delay has not passed.
func (p *planner) waiting(c *fsm.Certificate) bool {
	return c.Order.Failures > 0 && c.Order.Node == "" && !p.seen.DNSFixed[c.Name] && p.age(c.Name, c.Order.At) < pauseOf(c)
}

// pauseOf returns the retry delay after a failed order.
func pauseOf(c *fsm.Certificate) time.Duration { return fsm.Millis(c.Order.Retry - c.Order.At).Std() }

// age returns how long the order for name has been in its current state, as observed by the leader. Without an
// observation it returns the time since at.
func (p *planner) age(name string, at fsm.Time) time.Duration {
	if age, known := p.seen.Age[name]; known {
		return age
	}
	return fsm.Millis(p.now - at).Std()
}

// order is a certificate order that is due.
type order struct {
	name    string
	attempt uint64
	first   bool
	until   fsm.Time // expiry of the current certificate
}

// due returns the orders to place now, most urgent first.
func (p *planner) due(names []string) []order {
	var out []order
	for _, name := range names {
		c := p.state.Certificate(name)
		known := c != nil
		if !known {
			c = &fsm.Certificate{Name: name}
		}
		if p.ordering(c) || p.waiting(c) || c.Issued() && !p.renewable(c) || !known && p.capacity <= 0 || p.covered(c) { // most expensive check last
			continue
		}
		if !known {
			p.capacity--
		}
		out = append(out, order{name, c.Order.Attempt, !c.Issued(), c.NotAfter})
	}
	slices.SortStableFunc(out, func(a, b order) int {
		if a.first != b.first {
			if a.first {
				return -1
			}
			return 1
		}
		if a.first && (a.attempt == 0) != (b.attempt == 0) { // new hosts go before hosts that have already failed
			if a.attempt == 0 {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(a.until, b.until), cmp.Compare(a.name, b.name))
	})
	return out
}

// covered reports whether a name needs no certificate from the CA, because a user uploaded one or a valid wildcard
// certificate covers it. If the wildcard's renewal is failing, it stops counting in the last sixth of its lifetime, so
// that its hosts get their own certificates in time.
func (p *planner) covered(c *fsm.Certificate) bool {
	if c.Own || p.state.HasOwnCertificate(c.Name) {
		return true
	}
	_, parent, _ := strings.Cut(c.Name, ".")
	name := "*." + parent
	if name == c.Name {
		return false
	}
	w := p.state.Certificate(name)
	if w == nil || !w.Issued() {
		return p.wanted[name] && (w == nil || w.Order.Failures == 0) // wait for the wildcard order
	}
	if w.Order.Failures > 0 && (p.now >= w.NotAfter-(w.NotAfter-w.NotBefore)/6 || fromFormerCA(w, p.directory)) {
		return false
	}
	if c.Project != "" && fromFormerCA(c, p.directory) {
		// Order a replacement for this customer domain's outdated certificate. It is served in preference to the
		// wildcard, and removing it would also remove the host's route.
		return false
	}
	return w.NotAfter > p.now && (p.wanted[name] || !p.renewable(w))
}

// renewable reports whether at most a third of the certificate's lifetime is left, the CA suggests renewing it, or
// it is from a former CA.
func (p *planner) renewable(c *fsm.Certificate) bool {
	life := c.NotAfter - c.NotBefore
	at := c.NotAfter - life/3
	if early := p.seen.RenewAt[c.Name]; early != 0 {
		at = min(at, max(early, c.NotBefore+life/10)) // guard against a CA that always suggests renewal
	}
	return p.now >= at || fromFormerCA(c, p.directory)
}

// place returns the node with the fewest orders, or "" if all are at their limit. A retry goes to a different node if
// possible.
func (p *planner) place(o order) string {
	most, best := maxRenewals, ""
	if o.first {
		most = maxNewOrders
	}
	for i := range p.nodes {
		id := p.nodes[(i+int(o.attempt%uint64(len(p.nodes))))%len(p.nodes)]
		if n := *p.load[id].of(o.first); n < most && (best == "" || n < *p.load[best].of(o.first)) {
			best = id
		}
	}
	if best != "" {
		*p.load[best].of(o.first)++
	}
	return best
}

// removals returns commands that remove unused certificates, and customer domains that have long had no valid
// certificate.
func (p *planner) removals() []fsm.Body {
	var out []fsm.Body
	for c := range p.state.Certificates() {
		p.capacity--
		if p.wanted[c.Name] && p.state.Abandoned(c) || p.superseded(c) {
			out = append(out, fsm.CertificateRemove{Name: c.Name})
			continue
		}
		valid, keep := max(c.NotAfter, c.CreatedAt), keepUnissued
		if c.Own || p.now < after(valid, keep) {
			continue // too recent to remove in any case; skips the costlier checks
		}
		needed := p.wanted[c.Name] && !p.covered(c)
		switch {
		case needed && c.Project == "":
			continue
		case needed:
			keep = keepCustomers
		case c.Issued():
			keep = keepExpired
		}
		// The log time advances slowly, so a clock that has jumped ahead does not remove the customers' routes.
		if p.now >= after(valid, keep) && (!needed || !c.Issued() || p.state.LogTime >= c.NotAfter) {
			out = append(out, fsm.CertificateRemove{Name: c.Name})
		}
	}
	return out
}

// superseded reports whether c should be removed so that a newer certificate is served for its host. That is the case
// if c is from a former CA and will not be renewed, and another valid certificate covers the host.
func (p *planner) superseded(c *fsm.Certificate) bool {
	if !fromFormerCA(c, p.directory) || c.Project != "" || !p.covered(c) {
		return false
	}
	for other := range p.state.CertificatesFor(c.Name) {
		if other.NotAfter > p.now && !fromFormerCA(other, p.directory) {
			return true
		}
	}
	return false
}

func after(t fsm.Time, d time.Duration) fsm.Time { return t + fsm.Time(d.Milliseconds()) }
