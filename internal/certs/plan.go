package certs

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
)

// letsEncrypt is the directory of the authority that certificates are ordered from unless the settings name another one.
const letsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

const (
	orderLimit    = 5 * time.Minute     // an order that is not reported by then is given to another node
	mostFirst     = 8                   // first certificates under way on each node
	mostRenewals  = 2                   // renewals under way on each node, besides
	keepExpired   = 7 * 24 * time.Hour  // a certificate that nothing wants any more, after its end
	keepUnissued  = 24 * time.Hour      // an order that nothing wants any more
	keepCustomers = 14 * 24 * time.Hour // a customer's host that has no valid certificate; its project is asked anew then
)

// Seen is what the leader knows beyond the state. All may be nil.
type Seen struct {
	// Age is for how long orders have been as they are, under way or failed, by the leader's own clock; the authority's pause is under "".
	// What is missing is counted from the times in the log, which are of other nodes' clocks.
	Age    map[string]time.Duration
	Mended map[string]bool     // hosts that have come to lead here since their last order failed: no need to wait any longer
	Renew  map[string]fsm.Time // when the authority wants certificates to be renewed, by name
}

// Plan gives what is to be committed about certificates at that time: orders, first certificates before renewals, and removals.
func Plan(s *fsm.State, now fsm.Time, seen Seen) []fsm.Body {
	settings := s.Settings()
	p := planner{state: s, now: now, seen: seen, wanted: map[string]bool{}, load: map[string]*load{}, room: fsm.MaxCertificates}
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
		most = 1 - p.underWay // the first order makes the account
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

// directoryOf gives the authority that the settings mean.
func directoryOf(s fsm.Settings) string { return cmp.Or(s.ACMEDirectory, letsEncrypt) }

// accountOf reports whether the account is the one that the settings mean.
func accountOf(a *fsm.ACMEAccount, s fsm.Settings) bool {
	return a.Directory == directoryOf(s) && a.Email == s.ACMEEmail
}

type planner struct {
	state    *fsm.State
	now      fsm.Time
	seen     Seen
	wanted   map[string]bool
	nodes    []string // that take orders
	load     map[string]*load
	underWay int
	room     int // for more certificates
}

// load is how many orders a node has under way.
type load struct{ first, renewals int }

func (l *load) of(first bool) *int {
	if first {
		return &l.first
	}
	return &l.renewals
}

// countNodes finds the nodes that take orders, with those that they have; false when there is none.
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
		p.nodes = ready // all are drained: certificates are needed all the same
	}
	for id, load := range p.load {
		for c := range p.state.CertificateOrders(id) {
			if p.ordering(c) {
				*load.of(!c.Issued())++
				p.underWay++
			}
		}
	}
	return len(p.nodes) > 0
}

// ordering reports whether an order is under way that may still end well.
func (p *planner) ordering(c *fsm.Certificate) bool {
	n := p.state.Node(c.Order.Node)
	return n != nil && n.State == fsm.NodeReady && p.age(c.Name, c.Order.At) < orderLimit
}

// waiting reports whether the last order has failed and its pause is not over.
func (p *planner) waiting(c *fsm.Certificate) bool {
	return c.Order.Failures > 0 && c.Order.Node == "" && !p.seen.Mended[c.Name] && p.age(c.Name, c.Order.At) < pauseOf(c)
}

// pauseOf gives the time between a failed order and the next one.
func pauseOf(c *fsm.Certificate) time.Duration { return fsm.Millis(c.Order.Retry - c.Order.At).Std() }

// age gives for how long something has been so that the log has as of a time.
func (p *planner) age(name string, at fsm.Time) time.Duration {
	if age, known := p.seen.Age[name]; known {
		return age
	}
	return fsm.Millis(p.now - at).Std()
}

// order is one that is due.
type order struct {
	name    string
	attempt uint64
	first   bool
	until   fsm.Time // that the present certificate is good for
}

// due gives the orders that are to be placed now, in the order of their urgency.
func (p *planner) due(names []string) []order {
	var out []order
	for _, name := range names {
		c := p.state.Certificate(name)
		known := c != nil
		if !known {
			c = &fsm.Certificate{Name: name}
		}
		if p.ordering(c) || p.waiting(c) || c.Issued() && !p.renewable(c) || !known && p.room <= 0 || p.covered(c) { // the dearest last
			continue
		}
		if !known {
			p.room--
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
		if a.first && (a.attempt == 0) != (b.attempt == 0) { // nor does a new host wait for those that have failed already
			if a.attempt == 0 {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(a.until, b.until), cmp.Compare(a.name, b.name))
	})
	return out
}

// covered reports whether a name needs no certificate from the authority: a user gave one for it, or *.<domain> has a valid one.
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
		return p.wanted[name] && (w == nil || w.Order.Failures == 0) // it comes first
	}
	return w.NotAfter > p.now && (p.wanted[name] || !p.renewable(w))
}

// renewable reports whether a third of the certificate's time is left, or the authority wants it to be renewed.
func (p *planner) renewable(c *fsm.Certificate) bool {
	life := c.NotAfter - c.NotBefore
	at := c.NotAfter - life/3
	if early := p.seen.Renew[c.Name]; early != 0 {
		at = min(at, max(early, c.NotBefore+life/10)) // an authority that always wants another one is not given in to
	}
	return p.now >= at
}

// place gives the node that has the fewest orders, "" when all have enough. An order that is repeated goes to another one if it can.
func (p *planner) place(o order) string {
	most, best := mostRenewals, ""
	if o.first {
		most = mostFirst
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

// removals gives up certificates that nothing wants any more, and hosts of customers that have long had no valid one.
func (p *planner) removals() []fsm.Body {
	var out []fsm.Body
	for c := range p.state.Certificates() {
		p.room--
		if p.wanted[c.Name] && p.state.Abandoned(c) {
			out = append(out, fsm.CertificateRemove{Name: c.Name})
			continue
		}
		valid, keep := max(c.NotAfter, c.CreatedAt), keepUnissued
		if c.Own || p.now < after(valid, keep) {
			continue // whatever it is, and cheaper to find out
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
		if p.now >= after(valid, keep) {
			out = append(out, fsm.CertificateRemove{Name: c.Name})
		}
	}
	return out
}

func after(t fsm.Time, d time.Duration) fsm.Time { return t + fsm.Time(d.Milliseconds()) }
