package monitor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// atLevel5 returns a log at the level that supports certificates.
func atLevel5(t testing.TB) *log {
	l := newLog(t)
	l.do(0, fsm.ClusterLevel{Level: fsm.Level5})
	return l
}

func (l *log) set(change func(*fsm.Settings)) {
	l.t.Helper()
	c := l.State().Cluster()
	s := c.Settings
	change(&s)
	l.do(0, fsm.SettingsPut{From: c.ModifyIndex, Settings: s})
}

// issued returns a certificate that expires at the given offset from now.
func issued(ends fsm.Time, hosts ...string) fsm.Issued {
	return fsm.Issued{Chain: []byte("PEM"), Key: fsm.Sealed{Key: "k", Box: []byte("box")}, Hosts: hosts, Issuer: "Test CA", NotBefore: 1, NotAfter: fsm.Now() + ends}
}

// order makes n1 order a certificate, and applies the report unless it is nil.
func (l *log) order(name string, r *fsm.CertificateReport) {
	l.t.Helper()
	attempt := uint64(1)
	if c := l.State().Certificate(name); c != nil {
		attempt = c.Order.Attempt + 1
	}
	l.do(0, fsm.CertificateOrdered{Name: name, Node: "n1", Attempt: attempt})
	if r != nil {
		r.Name, r.Attempt = name, attempt
		l.do(0, *r)
	}
}

func withEmail(s *fsm.Settings) { s.ACMEEmail = "admin@example.org" }

func TestEveryHostReportsItsCertificateOrProblem(t *testing.T) {
	got := issued(60*day, "www.example.org")
	for _, tt := range []struct {
		name   string
		change func(*log)
		host   string
		from   string
		reason string // substring; "" for none
		hint   string // substring
	}{
		{"without an address nothing is ordered", func(*log) {}, "www.example.org", "none", "acme_email is not set", "settings set acme_email="},
		{"a host that no public authority knows", func(l *log) { l.set(withEmail) }, "shop.kontiki.localhost", "none", "do not issue certificates", "base_domain"},
		{"an order is under way", func(l *log) { l.set(withEmail); l.order("www.example.org", nil) }, "www.example.org", "none", "node n1 has been requesting a certificate since 20", ""},
		{"an order waits", func(l *log) {
			l.set(withEmail)
			l.order("www.example.org", &fsm.CertificateReport{Message: "port 80 is closed", Hint: "open it", RetryAfter: 600_000})
		}, "www.example.org", "none", "port 80 is closed; the next attempt is at 20", "open it"},
		{"it has one", func(l *log) { l.set(withEmail); l.order("www.example.org", &fsm.CertificateReport{Issued: &got}) }, "www.example.org", "acme", "", ""},
		{"it has one that nobody renews", func(l *log) { l.order("www.example.org", &fsm.CertificateReport{Issued: &got}) }, "www.example.org", "acme", "acme_email is not set", "acme_email"},
		{"one's own goes before others", func(l *log) {
			l.order("www.example.org", &fsm.CertificateReport{Message: "no"})
			l.do(0, fsm.CertificateSet{Name: "*.example.org", Issued: issued(60*day, "*.example.org")})
		}, "www.example.org", "own", "", ""},
		{"an exact name goes before one's own for the domain, which takes over", func(l *log) {
			l.set(withEmail)
			l.order("www.example.org", &fsm.CertificateReport{Issued: &got})
			l.order("www.example.org", &fsm.CertificateReport{Message: "no"})
			l.do(0, fsm.CertificateSet{Name: "*.example.org", Issued: issued(90*day, "*.example.org")})
		}, "www.example.org", "acme", "", ""},
		{"one's own ends", func(l *log) {
			l.do(0, fsm.CertificateSet{Name: "*.example.org", Issued: issued(9*day, "*.example.org")})
		}, "www.example.org", "own", "the certificate expires on 20", "certificate set '*.example.org'"},
		{"nobody has the host", func(l *log) {
			l.set(withEmail)
			l.order("old.example.org", &fsm.CertificateReport{Message: "no"})
		}, "old.example.org", "none", "no project uses this host", "certificate remove 'old.example.org'"},
		{"the cluster's own", func(l *log) { l.set(func(s *fsm.Settings) { s.APIDomain = "kontiki.example.org" }) }, "kontiki.example.org", "none", "acme_email", "acme_email"},
		{"a wildcard", func(l *log) {
			l.set(func(s *fsm.Settings) { s.BaseDomain, s.DNSCredential = "apps.example.org", "dns" })
		}, "*.apps.example.org", "none", "acme_email", "acme_email"},
		{"a project without a version", func(l *log) { l.do(0, fsm.ProjectCreate{Name: "new", Domains: []string{"new.example.org"}}) }, "new.example.org", "none", "no live deployment", "kontiki deploy"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := atLevel5(t)
			l.do(0, fsm.ProjectCreate{Name: "shop", Domains: []string{"www.example.org"}})
			l.active("shop", "n1", "n2")
			tt.change(l)
			var hosts []string
			for _, c := range Certificates(l.State(), fsm.Now()) {
				hosts = append(hosts, c.Host)
				if c.Host != tt.host {
					continue
				}
				if c.From != tt.from || (c.Reason == "") != (tt.reason == "") || !strings.Contains(c.Reason, tt.reason) || !strings.Contains(c.Hint, tt.hint) {
					t.Errorf("%+v", c)
				}
				return
			}
			t.Errorf("it is not among %v", hosts)
		})
	}
}

func TestExpiringOrFailingCertificatesAlert(t *testing.T) {
	failed := &fsm.CertificateReport{Message: "port 80 is closed", Hint: "open it", RetryAfter: 600_000}
	own := func(ends fsm.Time) func(*log) {
		return func(l *log) {
			l.do(0, fsm.CertificateSet{Name: "*.example.org", Issued: issued(ends, "*.example.org", "example.org")})
		}
	}
	renewed := func(ends fsm.Time, then *fsm.CertificateReport) func(*log) {
		return func(l *log) {
			got := issued(ends, "www.example.org")
			l.order("www.example.org", &fsm.CertificateReport{Issued: &got})
			if then != nil {
				l.order("www.example.org", then)
			}
		}
	}
	away := func(l *log) {
		l.do(0, fsm.ACMEAccountSet{Account: fsm.ACMEAccount{Directory: "https://ca.example.org/dir", URL: "https://ca.example.org/1", Key: fsm.Sealed{Key: "k", Box: []byte("box")}}})
		l.set(func(s *fsm.Settings) { s.ACMEDirectory = "https://ca.example.org/dir" })
		l.order("www.example.org", &fsm.CertificateReport{Message: "it does not answer", Hint: "wait", RetryAfter: 60_000, PauseAll: 1})
	}
	for _, tt := range []struct {
		name   string
		change func(*log)
		want   []string
	}{
		{"none yet", func(*log) {}, nil},
		{"one's own lasts", own(15 * day), nil},
		{"one's own ends soon", own(13 * day), []string{"warning certificate_ends *.example.org", "warning certificate_ends www.example.org"}},
		{"one's own ends now", own(2 * day), []string{"critical certificate_ends *.example.org", "critical certificate_ends www.example.org"}},
		{"one's own has ended", own(-day), []string{"critical certificate_ends *.example.org", "critical certificate_ends www.example.org"}},
		{"renewed in time", renewed(2*day, nil), nil},
		{"renewing fails, with time left", renewed(20*day, failed), []string{"warning certificate_fails www.example.org"}},
		{"renewing fails, without", renewed(2*day, failed), []string{"critical certificate_ends www.example.org"}},
		{"the first one fails", func(l *log) { l.order("www.example.org", failed) }, []string{"warning certificate_fails www.example.org"}},
		{"nobody has the host", func(l *log) { l.order("old.example.org", failed) }, nil},
		{"the authority is away", away, []string{"warning certificate_authority_away", "warning certificate_fails www.example.org"}},
		{"it is asked again", func(l *log) { away(l); l.order("www.example.org", nil) }, []string{"warning certificate_authority_away", "warning certificate_fails www.example.org"}},
		{"it works again, and refuses the host", func(l *log) {
			away(l)
			l.order("www.example.org", nil)
			l.do(1000, fsm.CertificateReport{Name: "www.example.org", Attempt: 2, Message: "no", Hint: "do"})
		}, []string{"warning certificate_fails www.example.org"}},
		{"another authority is named since", func(l *log) {
			away(l)
			l.set(func(s *fsm.Settings) { s.ACMEDirectory = "https://other.example.org/dir" })
		}, []string{"warning certificate_fails www.example.org"}},
		{"a wildcard serves hosts whose own orders had failed", func(l *log) {
			l.order("www.example.org", failed)
			got := issued(60*day, "*.example.org")
			l.order("*.example.org", &fsm.CertificateReport{Issued: &got})
		}, nil},
		{"a wildcard is no longer renewed, and the host's own order fails", func(l *log) {
			got := issued(2*day, "*.example.org")
			l.order("*.example.org", &fsm.CertificateReport{Issued: &got})
			l.order("www.example.org", failed)
		}, []string{"critical certificate_ends *.example.org"}},
		{"a wildcard domain is no longer renewed", func(l *log) {
			l.do(0, fsm.ClusterLevel{Level: fsm.Level8})
			l.do(0, fsm.ProjectUpdate{Name: "shop", Domains: &[]string{"*.example.org"}})
			got := issued(2*day, "*.example.org")
			l.order("*.example.org", &fsm.CertificateReport{Issued: &got})
		}, []string{"critical certificate_ends *.example.org"}},
		{"on-demand hosts do not hide a domain", func(l *log) {
			for i := range 5 {
				host := fmt.Sprintf("c%d.example.org", i)
				l.do(0, fsm.CertificateVouch{Host: host, Project: "shop"})
				l.order(host, failed)
			}
			l.order("www.example.org", failed)
		}, []string{"warning certificate_fails c0.example.org", "warning certificate_fails c1.example.org", "warning certificate_fails c2.example.org",
			"warning certificate_fails c3.example.org", "warning certificate_fails c4.example.org", "warning certificate_fails www.example.org"}},
		{"many fail", func(l *log) {
			for i := range 8 {
				host := fmt.Sprintf("c%d.example.org", i)
				l.do(0, fsm.CertificateVouch{Host: host, Project: "shop"})
				l.order(host, failed)
			}
		}, []string{"warning certificate_fails", "warning certificate_fails c0.example.org", "warning certificate_fails c1.example.org",
			"warning certificate_fails c2.example.org", "warning certificate_fails c3.example.org", "warning certificate_fails c4.example.org"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := atLevel5(t)
			l.do(0, fsm.ProjectCreate{Name: "shop", Domains: []string{"www.example.org"}})
			l.active("shop", "n1", "n2")
			l.set(withEmail)
			tt.change(l)
			o := l.look()
			o.Now = fsm.Now()
			got := o.Alerts()
			if diff := cmp.Diff(tt.want, kinds(got)); diff != "" {
				t.Error(diff)
			}
			for _, a := range got {
				if a.Message == "" || a.Hint == "" {
					t.Errorf("%+v does not say what to do", a)
				}
			}
		})
	}
}

func TestExpiriesAreBoundedAndEarliestFirst(t *testing.T) {
	testtier.Slow(t)
	l := atLevel5(t)
	for i := range maxExpiries + 5 {
		host := fmt.Sprintf("c%d.example.org", i)
		l.do(0, fsm.CertificateSet{Name: host, Issued: issued(fsm.Time(maxExpiries+10-i)*day, host)})
	}
	all := expiries(l.State(), fsm.Now())
	if len(all) != maxExpiries || all[0].Host != fmt.Sprintf("c%d.example.org", maxExpiries+4) || all[0].From != api.CertificateOwn {
		t.Errorf("%d hosts, the first is %+v", len(all), all[0])
	}
}

func TestATimeOfTodayHasItsSeconds(t *testing.T) {
	now := fsm.Now()
	if got, want := minute(now), now.Std().Format("15:04:05 UTC"); !strings.HasSuffix(got, want) && fsm.Now().Std().Day() == now.Std().Day() { // unless midnight has just passed
		t.Errorf("%s, want %s", got, want)
	}
	if got := minute(now + 48*60*60*1000); strings.Count(got, ":") != 1 {
		t.Error(got)
	}
}
