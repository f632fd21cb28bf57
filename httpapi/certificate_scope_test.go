package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// tenants is a cluster with the projects shop and blog, an operator of shop, and an administrator.
type tenants struct {
	*group
	t           *testing.T
	admin, shop *client.Client
}

// forEachLevel runs a test on an upgraded cluster that is still at level 7, and on one at level 8.
func forEachLevel(t *testing.T, test func(*testing.T, tenants)) {
	for _, level := range []fsm.Level{fsm.Level7, fsm.Level8} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { test(t, newTenants(t, level)) })
	}
}

func newTenants(t *testing.T, level fsm.Level) tenants {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: level})
	s := g.State().Settings()
	s.BaseDomain, s.APIDomain, s.PublicAddresses = "apps.example.com", "console.apps.example.com", []string{"lb.example.com"}
	g.must(t, fsm.SettingsPut{From: g.State().Cluster().ModifyIndex, Settings: s},
		fsm.ProjectCreate{Name: "shop", Domains: []string{"shop.example.org", "shop.example.net"}}, fsm.ProjectCreate{Name: "blog", Domains: []string{"blog.example.org"}})
	return tenants{g, t, g.client(t, adminSecret, 0), g.client(t, g.limited(t, "shop-ops", in(fsm.Operator, "shop", "console")), 0)}
}

// upload stores a certificate under name. Its common name is always a host of blog.
func (x tenants) upload(c *client.Client, name string, hosts ...string) error {
	cert := issued{}.issue(x.t, "blog.example.org", forHosts(append(hosts, name)...))
	_, err := c.SetCertificate(x.t.Context(), name, api.CertificateSet{Chain: chainOf(cert), Key: cert.keyText(x.t)})
	return err
}

func (x tenants) setDomains(project string, domains ...string) {
	x.t.Helper()
	x.must(x.t, fsm.ProjectUpdate{Name: project, Domains: &domains})
}

func (x tenants) wantServed(host, want string) {
	x.t.Helper()
	got := ""
	if c := x.State().CertificateFor(host, fsm.Now()); c != nil {
		got = c.Name
	}
	if got != want {
		x.t.Errorf("%s is served with %q, want %q", host, got, want)
	}
}

func TestACertificateForAnotherProjectsHostIsRejected(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		x.must(t, fsm.CertificateVouch{Host: "www.customer.example", Project: "blog"}, fsm.ProjectCreate{Name: "console"})
		for _, host := range []string{"blog.example.org", "BLOG.Example.org", "*.example.org", "*.customer.example", "blog.apps.example.com",
			"d1--blog.apps.example.com", "*.apps.example.com", "console.apps.example.com"} {
			err := x.upload(x.shop, "shop.example.org", host)
			refusedWith(t, host, err, errs.Forbidden)
			if err != nil && !strings.Contains(err.Error(), strings.ToLower(host)) {
				t.Errorf("the error does not name %s: %v", host, err)
			}
		}
		for _, name := range []string{"blog.example.org", "*.example.net", "console.apps.example.com"} {
			refusedWith(t, "uploading as "+name, x.upload(x.shop, name, "shop.example.net"), errs.NotFound)
			refusedWith(t, "removing "+name, x.shop.RemoveCertificate(t.Context(), name), errs.NotFound)
		}
		x.wantServed("shop.example.org", "")
	})
}

func TestACertificateDoesNotServeHostsThatOthersGetLater(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		later := []string{"later.example.org", "later.example.net", "later.apps.example.com"}
		if err := x.upload(x.shop, "shop.example.org", "*.example.net", "shop.apps.example.com", later[0], later[2]); err != nil {
			t.Fatal(err)
		}
		x.must(t, fsm.ProjectCreate{Name: "later", Domains: later[:2]})
		for _, host := range []string{"shop.example.org", "shop.example.net", "shop.apps.example.com"} {
			x.wantServed(host, "shop.example.org")
		}
		for _, host := range append(later, "blog.example.org") {
			x.wantServed(host, "")
			if x.State().HasOwnCertificate(host) {
				t.Errorf("no certificate would be ordered for %s", host)
			}
		}
		if err := x.shop.RemoveCertificate(t.Context(), "shop.example.org"); err != nil {
			t.Error(err)
		}
	})
}

func TestACertificateStaysWithItsProject(t *testing.T) {
	x := newTenants(t, fsm.Level8)
	if err := x.upload(x.shop, "shop.example.net", "*.example.net"); err != nil {
		t.Fatal(err)
	}
	x.setDomains("shop", "new.example.net")
	x.setDomains("blog", "shop.example.net")
	x.wantServed("new.example.net", "shop.example.net")
	x.wantServed("shop.example.net", "")
	blog := x.client(t, x.limited(t, "blog-ops", in(fsm.Operator, "blog")), 0)
	refusedWith(t, "removal by the name's new owner", blog.RemoveCertificate(t.Context(), "shop.example.net"), errs.Forbidden)
}

func TestASharedCertificateRequiresAClusterOperator(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		if err := x.upload(x.admin, "shop.example.org", "*.example.org"); err != nil {
			t.Fatal(err)
		}
		refusedWith(t, "replacing it", x.upload(x.shop, "shop.example.org"), errs.Forbidden)
		refusedWith(t, "removing it", x.shop.RemoveCertificate(t.Context(), "shop.example.org"), errs.Forbidden)
		x.wantServed("blog.example.org", "shop.example.org")
		if err := x.admin.RemoveCertificate(t.Context(), "shop.example.org"); err != nil {
			t.Error(err)
		}
	})
}

func TestACertificateFromBeforeTheUpgradeReplacesNoOther(t *testing.T) {
	x := newTenants(t, fsm.Level7)
	const day = 24 * 60 * 60 * 1000
	valid := func(days fsm.Time, hosts ...string) fsm.Issued {
		return fsm.Issued{Chain: []byte("PEM"), Key: fsm.Sealed{Key: "k", Box: []byte("key")}, Hosts: hosts, NotBefore: 1, NotAfter: fsm.Now() + days*day}
	}
	x.must(t, fsm.CertificateSet{Name: "shop.example.org", Issued: valid(900, "shop.example.org", "shop.example.net", "blog.example.org")}, fsm.ClusterLevel{Level: fsm.Level8})
	x.wantServed("blog.example.org", "shop.example.org") // the upgrade leaves no host without HTTPS
	if s := x.State(); s.HasOwnCertificate("blog.example.org") || !s.HasOwnCertificate("shop.example.net") {
		t.Error("it must prevent orders for the hosts of shop only")
	}
	ordered := valid(30, "blog.example.org")
	x.must(t, fsm.CertificateOrdered{Name: "blog.example.org", Node: "n1", Attempt: 1}, fsm.CertificateReport{Name: "blog.example.org", Attempt: 1, Issued: &ordered})
	x.wantServed("blog.example.org", "blog.example.org")
}
