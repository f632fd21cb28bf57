package fsm

import (
	"slices"
	"testing"

	"kontiki/errs"
)

func TestWildcardDomainMatchesOnlyUnclaimedHosts(t *testing.T) {
	m := withNamedHosts(t, Level8)
	m.ok(ProjectCreate{Name: "blog", Domains: []string{"blog.example.org"}})
	m.ok(CertificateVouch{Host: "customer.example.org", Project: "blog"})
	s := m.state().Settings()
	s.BaseDomain = "apps.example.org"
	m.ok(m.settings(s))
	m.ok(ProjectUpdate{Name: "shop", Domains: &[]string{"*.example.org", "*.kontiki.localhost"}})
	for host, want := range map[string]string{"red.example.org": "shop", "*.example.org": "shop", "red.kontiki.localhost": "shop",
		"blog.example.org": "blog", "customer.example.org": "blog", "blog.apps.example.org": "blog", "blog.kontiki.localhost": "blog",
		"example.org": "", ".example.org": "", "a.red.example.org": "", "apps.example.org": "", "api.example.org": "", "lb.example.org": "", "node1.example.org": ""} {
		if got := m.state().HostOwner(host); got != want {
			t.Errorf("HostOwner(%s) = %q, want %q", host, got, want)
		}
		if p := m.state().ProjectOfHost(host); p != nil && p.Name != want {
			t.Errorf("%s is routed to %s, want %q", host, p.Name, want)
		}
	}
	m.refuse(errs.Exists, ProjectUpdate{Name: "blog", Domains: &[]string{"*.example.org"}})
	m.refuse(errs.Exists, CertificateVouch{Host: "red.example.org", Project: "blog"})
	m.ok(CertificateVouch{Host: "red.example.org", Project: "shop"})
	m.ok(ProjectUpdate{Name: "blog", Domains: &[]string{"news.example.org"}})
	s.APIDomain = "kontiki.example.org"
	m.ok(m.settings(s))
	for _, domain := range []string{"*", "*.org", "*.*.example.net", "a.*.example.net", "*a.example.net", "*.0.0.1", "*.apps.example.org"} {
		m.refuse(errs.Invalid, ProjectUpdate{Name: "blog", Domains: &[]string{domain}})
	}
}

func TestWildcardDomainRequiresLevel8(t *testing.T) {
	domains := []string{"*.example.org"}
	for _, b := range []Body{ProjectCreate{Domains: domains}, ProjectUpdate{Domains: &domains}, DeploymentCreate{Spec: Spec{Domains: domains}}} {
		if got := needs(b); got != Level8 {
			t.Errorf("%s needs level %d", b.Kind(), got)
		}
	}
	spec := DefaultSpec()
	if spec.Domains = domains; spec.Needs() != Level8 || spec.validateAt(Level7) == nil || spec.Validate() != nil {
		t.Errorf("the spec needs level %d; %v", spec.Needs(), spec.Validate())
	}
	atLevel(t, Level7).refuse(errs.Invalid, ProjectCreate{Name: "shop", Domains: domains})
}

func TestExactRoutePrecedesWildcardRoute(t *testing.T) {
	var d Deployment
	d.Members = make([]Member, 1)
	d.Members[0].Routes = []Route{{Path: "/api"}, {Host: "*.example.org", Path: "/app"}, {Host: "a.example.org"}, {Host: "*.example.net"}}
	var got []string
	for _, r := range d.RoutesFor("a.example.org") {
		got = append(got, r.Host)
	}
	if want := []string{"a.example.org", "*.example.org", ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
