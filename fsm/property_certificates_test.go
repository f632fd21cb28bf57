package fsm

import (
	"testing"

	"pgregory.net/rapid"

	"kontiki/internal/base/testtier"
)

var (
	someHosts    = rapid.SampledFrom([]string{"a.org", "blog.org", "shop.org", "customer.net", "www.customer.net", "*.customer.net", "blog.kontiki.localhost", "nonsense"})
	someAttempts = rapid.SampledFrom([]uint64{0, 0, 0, 0, 1, 2})
)

// busyWithHTTPS returns a busy machine that has been raised to the newest level.
func busyWithHTTPS(t *testing.T) *machine {
	m := busy(t)
	m.ok(ClusterLevel{Level: LevelNewest})
	return m
}

// certificates returns a command that orders, reports, stores or removes a certificate, or approves a customer's host.
func (w *world) certificates() Body {
	name, node := someHosts.Draw(w.T, "host"), someNodes.Draw(w.T, "node")
	var attempt uint64
	if c := pick(w, "certificate", w.f.State().Certificates()); c != nil && rapid.IntRange(0, 3).Draw(w.T, "known") > 0 {
		name, attempt = c.Name, c.Order.Attempt
	}
	got := issued(name, Time(rapid.IntRange(0, 3).Draw(w.T, "end")), someHosts.Draw(w.T, "also for"))
	switch rapid.IntRange(0, 12).Draw(w.T, "certificates") {
	case 0, 1, 2:
		return CertificateOrdered{Name: name, Node: node, Attempt: attempt + 1 - min(attempt+1, someAttempts.Draw(w.T, "behind"))}
	case 3:
		return CertificateChallenge{Name: name, Attempt: attempt, Challenges: []Challenge{{Token: "t", KeyAuthorization: "t.k"}}}
	case 4:
		return CertificateReport{Name: name, Attempt: attempt, Message: "no", Refused: rapid.Bool().Draw(w.T, "refused"), RetryAfter: 1000, PauseAll: Millis(rapid.IntRange(-1, 1).Draw(w.T, "pause"))}
	case 5, 6:
		return CertificateReport{Name: name, Attempt: attempt - min(attempt, someAttempts.Draw(w.T, "behind")), Issued: &got}
	case 7:
		return CertificateSet{Name: name, Issued: got}
	case 8:
		return CertificateRemove{Name: name}
	case 9:
		return ACMEAccountSet{Account: ACMEAccount{Directory: "https://ca.example.org/dir", Email: name, URL: "https://ca.example.org/1", Key: box("account")}}
	case 10:
		object := rapid.SampledFrom([]string{"certificate:" + name, "acme:"}).Draw(w.T, "sealed")
		return SecretReseal{Object: object, Values: []Reseal{{Old: box("key of " + name), New: Sealed{Key: "k2", Box: []byte("anew")}}}}
	}
	return CertificateVouch{Host: name, Project: someProjects.Draw(w.T, "project")}
}

func checkCertificates(t *rapid.T, before, after *State) {
	underWay := map[string]string{}
	for n := range after.Nodes() {
		for c := range after.CertificateOrders(n.ID) {
			if other := underWay[c.Name]; other != "" {
				t.Fatalf("the certificate of %s is ordered by %s and by %s", c.Name, other, n.ID)
			}
			underWay[c.Name] = n.ID
		}
	}
	for c := range after.Certificates() {
		o, old := c.Order, before.Certificate(c.Name)
		switch {
		case c.Own && (o.Node != "" || o.Failures > 0 || len(o.Challenges) > 0 || !c.Issued()):
			t.Fatalf("%s has a certificate of its own and the order %+v", c.Name, o)
		case o.Node == "" && len(o.Challenges) > 0 || o.Refusals > o.Failures || after.Node(o.Node) != nil && underWay[c.Name] != o.Node:
			t.Fatalf("the order for %s is %+v", c.Name, o)
		case old != nil && old.CreateIndex == c.CreateIndex && (o.Attempt < old.Order.Attempt || old.Own && !c.Own):
			t.Fatalf("the certificate of %s was %+v and became %+v", c.Name, old, c)
		}
		if c.Project == "" {
			continue
		}
		p := after.ProjectOfHost(c.Name)
		if owner := after.ProjectByDomain(c.Name); p == nil || owner == nil && p.Name != c.Project || owner != nil && p != owner {
			t.Fatalf("%s is a host of a customer of %s, and leads to %+v", c.Name, c.Project, p)
		}
	}
	names := map[string]bool{}
	for w := range after.WantedCertificates() {
		if CheckCertificateName(w.Name) != nil || names[w.Name] {
			t.Fatalf("a certificate for %q is wanted; twice: %v", w.Name, names[w.Name])
		}
		names[w.Name] = true
		if best := after.CertificateFor(w.Name, 0); best != nil && !best.Own {
			if c := after.Certificate(w.Name); c != nil && c.Own {
				t.Fatalf("%s has a certificate of its own and is served with that of %s", w.Name, best.Name)
			}
		}
	}
}

func TestAnyCommandsAboutCertificatesKeepTheInvariants(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) { keepInvariants(t, rt, busyWithHTTPS, true) })
}
