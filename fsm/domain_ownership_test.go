package fsm

import (
	"fmt"
	"net/netip"
	"testing"

	"kontiki/errs"
)

// withNamedHosts returns a cluster in which n1, the load balancer and the API have host names.
func withNamedHosts(t *testing.T, level Level) *machine {
	m := atLevel(t, level)
	m.ok(NodeUpdate{ID: "n1", APIAddr: "Node1.Example.org.:7400", IngressAddr: "in.example.org:7480", Incarnation: m.state().Node("n1").Incarnation})
	s := m.state().Settings()
	s.APIDomain, s.PublicAddresses = "api.example.org", []string{"lb.example.org", "2001:db8::1"}
	m.ok(m.settings(s))
	m.ok(ProjectCreate{Name: "shop"})
	return m
}

func TestReservedHostsCannotBeClaimed(t *testing.T) {
	m := withNamedHosts(t, Level8)
	for _, host := range []string{"10.0.0.1", "203.0.113.9", "127.1", "0177.0.0.1", "0x7f.0x1", "127.0.0.0x1", "localhost.localdomain",
		"node1.example.org", "in.example.org", "lb.example.org", "api.example.org"} {
		if err := m.state().CheckNewDomains("shop", []string{"shop.example.org", host}, false); errs.CodeOf(err) != errs.Exists {
			t.Errorf("claiming %s: %v", host, err)
		}
		m.refuse(errs.Exists, CertificateVouch{Host: host, Project: "shop"})
	}
	for _, host := range []string{"localhost", "*.org", "NODE1.example.org", "node1.example.org.", "node1.example.org:7400", "::1", "[::1]", "2130706433"} {
		m.refuse(errs.Invalid, ProjectUpdate{Name: "shop", Domains: &[]string{host}})
	}
	m.ok(ProjectUpdate{Name: "shop", Domains: &[]string{"example.org", "www.node1.example.org", "10.0.0.1.example.org", "shop.localhost"}})
}

func TestAClaimRemainsWhenItsHostBecomesReserved(t *testing.T) {
	m := withNamedHosts(t, Level7)
	m.ok(ProjectUpdate{Name: "shop", Domains: &[]string{"10.0.0.1", "lb.example.org", "node2.example.org", "shop.example.org"}})
	m.ok(ProjectCreate{Name: "n3"})
	m.ok(NodeMove{ID: "n2", Incarnation: m.state().Node("n2").Incarnation, ClusterAddr: "node2.example.org:7401"})
	m.ok(NodeMove{ID: "n3", Incarnation: m.state().Node("n3").Incarnation, ClusterAddr: "n3.kontiki.localhost:7401"})
	for host, want := range map[string]string{"10.0.0.1": "shop", "lb.example.org": "shop", "node2.example.org": "shop", "n3.kontiki.localhost": "n3",
		"shop.example.org": "shop", "shop.kontiki.localhost": "shop", "d2--shop.kontiki.localhost": "shop", "x.shop.kontiki.localhost": ""} {
		if got := m.state().HostOwner(host); got != want {
			t.Errorf("HostOwner(%s) = %q, want %q", host, got, want)
		}
	}
}

func TestHostsOfAnotherProjectCannotBeClaimed(t *testing.T) {
	m := withNamedHosts(t, Level8)
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(CertificateVouch{Host: "customer.example.net", Project: "shop"})
	s := m.state().Settings()
	s.BaseDomain = "apps.example.com"
	m.ok(m.settings(s))
	for _, host := range []string{"customer.example.net", "shop.kontiki.localhost"} {
		m.refuse(errs.Exists, ProjectUpdate{Name: "blog", Domains: &[]string{host}})
		m.ok(ProjectUpdate{Name: "shop", Domains: &[]string{host}})
	}
}

func FuzzIsIPv4(f *testing.F) {
	f.Add("example.org", []byte{10, 0, 0, 1})
	f.Add("0x.", []byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, text string, ip []byte) {
		if isIPv4(text + ".org") {
			t.Errorf("%q.org is taken for an address", text)
		}
		if a, _ := netip.AddrFromSlice(ip); a.Is4() && !(isIPv4(a.String()) && isIPv4(fmt.Sprintf("%d.%#x", ip[0], ip[1:]))) {
			t.Errorf("%s is not taken for an address", a)
		}
	})
}
