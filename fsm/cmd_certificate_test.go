package fsm

import (
	"fmt"
	"slices"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// issued returns a dummy certificate for the hosts that expires at until.
func issued(host string, until Time, more ...string) Issued {
	return Issued{Chain: []byte("PEM of " + host), Key: box("key of " + host), Hosts: append([]string{host}, more...), Issuer: "Test CA", NotBefore: 1, NotAfter: until}
}

func TestAnOrderHasOneNodeAtATime(t *testing.T) {
	m := atLevel(t, Level5)
	m.refuse(errs.StaleReport, CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 2})
	m.refuse(errs.NotFound, CertificateOrdered{Name: "shop.org", Node: "n9", Attempt: 1})
	m.refuse(errs.Invalid, CertificateOrdered{Name: "nonsense", Node: "n1", Attempt: 1})
	m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 1})
	m.refuse(errs.StaleReport, CertificateOrdered{Name: "shop.org", Node: "n2", Attempt: 1})
	m.ok(CertificateChallenge{Name: "shop.org", Attempt: 1, Challenges: []Challenge{{Token: "t", KeyAuthorization: "t.k"}}})

	m.ok(CertificateOrdered{Name: "shop.org", Node: "n2", Attempt: 2}) // n1 is lost
	if c := m.state().Certificate("shop.org"); c.Order.Node != "n2" || len(c.Order.Challenges) != 0 || c.Issued() {
		t.Errorf("the order is %+v", c.Order)
	}
	got := issued("shop.org", 1000)
	m.refuse(errs.StaleReport, CertificateReport{Name: "shop.org", Attempt: 1, Issued: &got})
	m.refuse(errs.StaleReport, CertificateChallenge{Name: "shop.org", Attempt: 1})
	m.ok(CertificateReport{Name: "shop.org", Attempt: 2, Issued: &got})
	m.refuse(errs.StaleReport, CertificateReport{Name: "shop.org", Attempt: 2, Issued: &got})
	if c := m.state().CertificateFor("shop.org", 0); c == nil || c.Order.Node != "" || c.Order.Attempt != 2 {
		t.Errorf("the certificate is %+v", c)
	}
}

func TestARemovedCertificateIsNotOrderedTwiceAtOnce(t *testing.T) {
	m := atLevel(t, Level5)
	got := issued("shop.org", 1000)
	m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 1})
	m.ok(CertificateReport{Name: "shop.org", Attempt: 1, Issued: &got})
	m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 2})
	m.ok(CertificateRemove{Name: "shop.org"})
	if c := m.state().CertificateFor("shop.org", 0); c != nil {
		t.Errorf("it is served with %+v", c)
	}
	m.refuse(errs.StaleReport, CertificateReport{Name: "shop.org", Attempt: 2, Issued: &got})
	m.refuse(errs.StaleReport, CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 1})
	m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 3})
	m.ok(CertificateReport{Name: "shop.org", Attempt: 3, Message: "no"})
	m.ok(CertificateRemove{Name: "shop.org"})
	if c := m.state().Certificate("shop.org"); c != nil {
		t.Errorf("after the order there is still %+v", c)
	}
}

func TestAFailedOrderLeavesTheCertificate(t *testing.T) {
	m := atLevel(t, Level5)
	m.ok(ACMEAccountSet{Account: ACMEAccount{Directory: "https://ca.example.org/dir", Email: "a@example.org", URL: "https://ca.example.org/1", Key: box("k")}})
	first := issued("shop.org", 1000)
	m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 1})
	m.ok(CertificateReport{Name: "shop.org", Attempt: 1, Issued: &first})
	for i := range 2 {
		attempt := uint64(i + 2)
		m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: attempt})
		m.ok(CertificateReport{Name: "shop.org", Attempt: attempt, Message: "no", Hint: "do", RetryAfter: 5000, PauseAll: 7000})
	}
	c := m.state().Certificate("shop.org")
	if c.Order.Failures != 2 || c.Order.Message != "no" || c.Order.Retry != c.UpdatedAt+5000 || string(c.Chain) != "PEM of shop.org" {
		t.Errorf("the order is %+v", c.Order)
	}
	if until := m.state().Cluster().ACMEPause.Until(); until != c.UpdatedAt+7000 {
		t.Errorf("orders are paused until %d", until)
	}
}

func TestCertificateSelection(t *testing.T) {
	m := atLevel(t, Level5)
	order := func(until Time, name string, hosts ...string) {
		got := issued(name, until, hosts...)
		m.ok(CertificateOrdered{Name: name, Node: "n1", Attempt: 1})
		m.ok(CertificateReport{Name: name, Attempt: 1, Issued: &got})
	}
	set := func(until Time, name string, hosts ...string) {
		i := issued(name, until)
		i.Hosts = hosts
		m.ok(CertificateSet{Name: name, Issued: i})
	}
	set(9000, "*.shop.org", "*.shop.org", "shop.org")
	order(5000, "www.shop.org")
	set(4000, "api.shop.org", "api.shop.org")
	set(3000, "set.shop.org", "*.shop.org") // a wildcard that a user uploads for this host
	order(8000, "old.shop.org", "pay.shop.org")
	set(2000, "new.shop.org", "new.shop.org", "pay.shop.org")
	for _, tt := range []struct {
		host string
		now  Time
		want string
	}{
		{"x.shop.org", 1000, "*.shop.org"},
		{"shop.org", 1000, "*.shop.org"},
		{"www.shop.org", 1000, "www.shop.org"}, // an exact name wins, regardless of origin and expiry
		{"api.shop.org", 1000, "api.shop.org"},
		{"set.shop.org", 1000, "set.shop.org"},
		{"www.shop.org", 5000, "*.shop.org"}, // unless it has expired
		{"api.shop.org", 4000, "*.shop.org"},
		{"www.shop.org", 9000, "www.shop.org"}, // or all have expired
		{"pay.shop.org", 1000, "new.shop.org"}, // of two exact matches, the uploaded one wins
		{"pay.shop.org", 2000, "old.shop.org"},
		{"a.b.shop.org", 1000, ""},
		{"org", 1000, ""},
		{"other.org", 1000, ""},
	} {
		name := ""
		if c := m.state().CertificateFor(tt.host, tt.now); c != nil {
			name = c.Name
		}
		if name != tt.want {
			t.Errorf("at %d %s is served with %q, want %q", tt.now, tt.host, name, tt.want)
		}
	}
	m.ok(CertificateRemove{Name: "www.shop.org"})
	if c := m.state().CertificateFor("www.shop.org", 1000); c == nil || c.Name != "*.shop.org" {
		t.Errorf("after the removal it is served with %+v", c)
	}
	m.refuse(errs.NotFound, CertificateRemove{Name: "www.shop.org"})
}

func TestCustomerDomainRoutesToItsProject(t *testing.T) {
	m := atLevel(t, Level5)
	m.ok(ProjectCreate{Name: "shop", Domains: []string{"shop.org"}})
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(CertificateVouch{Host: "customer.org", Project: "shop"})
	m.refuse(errs.Exists, CertificateVouch{Host: "customer.org", Project: "blog"})
	m.refuse(errs.Exists, CertificateVouch{Host: "shop.org", Project: "blog"})
	m.refuse(errs.Exists, CertificateVouch{Host: "x.kontiki.localhost", Project: "blog"})
	if p := m.state().ProjectOfHost("customer.org"); p == nil || p.Name != "shop" {
		t.Errorf("it leads to %+v", p)
	}
	m.ok(ProjectDelete{Name: "shop"})
	if p := m.state().ProjectOfHost("customer.org"); p != nil {
		t.Errorf("without the project it leads to %+v", p)
	}
	m.ok(ProjectCreate{Name: "shop"})
	if p := m.state().ProjectOfHost("customer.org"); p != nil {
		t.Errorf("a new project has the old one's customers: %+v", p)
	}
	m.ok(CertificateVouch{Host: "customer.org", Project: "blog"})
}

func TestCustomerDomainsLeaveCapacityForOthers(t *testing.T) {
	testtier.Slow(t)
	m := atLevel(t, Level5)
	m.ok(ProjectCreate{Name: "shop"})
	txn := m.f.db.Txn(true) // using commands would take minutes
	for i := range maxCustomers {
		if err := txn.Insert(tableCertificates, &Certificate{Name: fmt.Sprintf("c%d.example.net", i), Project: "shop"}); err != nil {
			t.Fatal(err)
		}
	}
	txn.Commit()
	m.refuse(errs.Conflict, CertificateVouch{Host: "another.example.net", Project: "shop"})
	m.ok(CertificateOrdered{Name: "shop.org", Node: "n1", Attempt: 1})
}

func TestCertificateKeysAreResealed(t *testing.T) {
	m := atLevel(t, Level5)
	m.ok(CertificateSet{Name: "shop.org", Issued: issued("shop.org", 5000)})
	m.ok(ACMEAccountSet{Account: ACMEAccount{Directory: "https://ca.example.org/dir", URL: "https://ca.example.org/1", Key: box("account")}})
	m.ok(SecretKey{Key: "k2"})
	anew := Sealed{Key: "k2", Box: []byte("anew")}
	m.ok(SecretReseal{Object: "certificate:shop.org", Values: []Reseal{{Old: box("key of shop.org"), New: anew}}})
	m.ok(SecretReseal{Object: "acme:", Values: []Reseal{{Old: box("account"), New: anew}}})
	if got := m.state().Certificate("shop.org").Key; !got.equal(anew) {
		t.Errorf("the certificate's key is %v", got)
	}
	if got := m.state().Cluster().ACME.Key; !got.equal(anew) {
		t.Errorf("the account's key is %v", got)
	}
}

func TestAFormerBaseDomainIsRememberedForAWhile(t *testing.T) {
	m := atLevel(t, Level5)
	move := func(to string) {
		s := m.state().Settings()
		s.BaseDomain = to
		m.ok(SettingsPut{From: m.state().Cluster().ModifyIndex, Settings: s})
	}
	move("apps.example.org")
	move("sites.example.org")
	var names []string
	for _, f := range m.state().Cluster().FormerBases {
		names = append(names, f.Domain)
	}
	if !slices.Equal(names, []string{"apps.example.org", "kontiki.localhost"}) {
		t.Errorf("former base domains are %v", names)
	}
	if got := m.state().FormerBase("shop.apps.example.org"); got != "apps.example.org" {
		t.Errorf("the host lies below %q", got)
	}
	move("apps.example.org")
	if got := m.state().FormerBase("shop.apps.example.org"); got != "" {
		t.Errorf("the present base domain counts as a former one: %q", got)
	}
}
