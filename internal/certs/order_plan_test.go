package certs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// hour is one hour in fsm.Time.
const hour = fsm.Time(time.Hour / time.Millisecond)

// planned is a cluster of three nodes with the setting api_domain, an account and certificates.
type planned struct {
	*fsmtest.Log
	t *testing.T
}

func newPlanned(t *testing.T, change func(*fsm.Settings)) planned {
	p := planned{fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1"}, fsm.Node{ID: "n2", ClusterAddr: "n2"}, fsm.Node{ID: "n3", ClusterAddr: "n3"}), t}
	p.Must(t, fsm.ClusterLevel{Level: fsm.Level5})
	for _, id := range []string{"n1", "n2", "n3"} {
		p.node(id, fsm.NodeReady)
	}
	s := p.State().Settings()
	s.ACMEEmail, s.ACMEDirectory = "admin@example.org", "https://ca.example.org/dir"
	change(&s)
	p.Must(t, fsm.SettingsPut{From: p.State().Cluster().ModifyIndex, Settings: s}, fsm.ACMEAccountSet{Account: fsm.ACMEAccount{Directory: s.ACMEDirectory,
		Email: s.ACMEEmail, URL: "https://ca.example.org/1", Key: fsm.Sealed{Key: "k", Box: []byte("key")}}})
	return p
}

func (p planned) node(id string, state fsm.NodeState) {
	p.t.Helper()
	if p.State().Node(id).State != state {
		p.Must(p.t, fsm.NodeStatus{ID: id, State: state, Reason: "test"})
	}
}

// has stores an issued certificate that was ordered for the name.
func (p planned) has(name string, begins, ends fsm.Time) {
	p.t.Helper()
	attempt := uint64(1)
	if c := p.State().Certificate(name); c != nil {
		attempt = c.Order.Attempt + 1
	}
	p.Must(p.t, fsm.CertificateOrdered{Name: name, Node: "n1", Attempt: attempt}, fsm.CertificateReport{Name: name, Attempt: attempt,
		Issued: &fsm.Issued{Chain: []byte("PEM"), Key: fsm.Sealed{Key: "k", Box: []byte("key")}, Hosts: []string{name}, NotBefore: begins, NotAfter: ends}})
}

// vouched adds customer hosts that a project has approved. Each needs a certificate.
func (p planned) vouched(count int) {
	p.t.Helper()
	id, digest := fsm.NewID(), "sha256:"+strings.Repeat("0", 64)
	p.Must(p.t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Format: "tar"}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for d := p.State().Deployment(id); d.Phase != fsm.PhaseActive; d = p.State().Deployment(id) {
		for _, s := range d.Steps {
			r := fsm.StepReport{Deployment: id, Phase: s.Phase, Attempt: s.Attempt, Node: s.Node}
			switch s.Phase {
			case fsm.PhaseBuilding:
				r.Artifact = &fsm.Artifact{Content: digest, Manifest: digest}
			case fsm.PhaseCopyingFiles:
				r.Instance = &fsm.Instance{Node: s.Node}
			}
			if s.State == fsm.StepPending {
				p.Must(p.t, r)
			}
		}
	}
	for i := range count {
		p.Must(p.t, fsm.CertificateVouch{Host: fmt.Sprintf("c%03d.example.net", i), Project: "shop"})
	}
}

// plan returns the orders as name>node, and the removals as -name.
func (p planned) plan(now fsm.Time, seen Seen) []string {
	var out []string
	for _, b := range Plan(p.State(), now, seen) {
		switch b := b.(type) {
		case fsm.CertificateOrdered:
			out = append(out, b.Name+">"+b.Node)
		case fsm.CertificateRemove:
			out = append(out, "-"+b.Name)
		}
	}
	return out
}

func expect(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: planned %v, want %v", what, got, want)
	}
}

func TestACertificateIsRenewedInItsLastThird(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" }), fsm.Now()
	p.has("api.example.org", now, now+hour)
	expect(t, "at its begin", p.plan(now, Seen{}))
	expect(t, "after 39 minutes", p.plan(now+hour*39/60, Seen{}))
	expect(t, "after 41 minutes", p.plan(now+hour*41/60, Seen{}), "api.example.org>n2")
	expect(t, "when the authority wants it earlier", p.plan(now+hour/4, Seen{RenewAt: map[string]fsm.Time{"api.example.org": now + hour/5}}), "api.example.org>n2")
	expect(t, "when the authority wants it always", p.plan(now+hour/20, Seen{RenewAt: map[string]fsm.Time{"api.example.org": 1}}))
}

func TestCustomCertificatePreventsOrders(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" }), fsm.Now()
	p.has("api.example.org", now, now+hour)
	p.Must(t, fsm.CertificateSet{Name: "*.example.org", Issued: fsm.Issued{Chain: []byte("PEM"), Key: fsm.Sealed{Key: "k", Box: []byte("key")},
		Hosts: []string{"*.example.org"}, NotBefore: now, NotAfter: now + 1000*hour}})
	expect(t, "while both are good", p.plan(now+hour*59/60, Seen{}))
	expect(t, "when the ordered one has long ended", p.plan(now+200*hour, Seen{}), "-api.example.org")
	p.Must(t, fsm.CertificateRemove{Name: "*.example.org"})
	expect(t, "without the user's", p.plan(now+hour*59/60, Seen{}), "api.example.org>n2")
}

func TestAFirstCertificateWaitsForNoRenewal(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain, s.BaseDomain = "zzz.example.org", "apps.example.org" }), fsm.Now()
	p.vouched(200)
	for i := range 200 {
		p.has(fmt.Sprintf("c%03d.example.net", i), now-hour, now+1+fsm.Time(i))
	}
	got := p.plan(now, Seen{})
	if len(got) != 2+3*maxRenewals || !strings.HasPrefix(got[0], "shop.apps.example.org>") || !strings.HasPrefix(got[1], "zzz.example.org>") || !strings.HasPrefix(got[2], "c000.example.net>") {
		t.Errorf("planned %v", got)
	}
	for _, order := range got[2:] { // renewals use up order slots
		name, node, _ := strings.Cut(order, ">")
		p.Must(t, fsm.CertificateOrdered{Name: name, Node: node, Attempt: p.State().Certificate(name).Order.Attempt + 1})
	}
	expect(t, "with as many renewals under way as there may be", p.plan(now, Seen{})[:2], got[:2]...)
	if rest := p.plan(now, Seen{}); len(rest) != 2 {
		t.Errorf("beyond the limit: %v", rest[2:])
	}
}

func TestOrderOfALostNodeIsReassigned(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" }), fsm.Now()
	expect(t, "first", p.plan(now, Seen{}), "api.example.org>n1")
	p.Must(t, fsm.CertificateOrdered{Name: "api.example.org", Node: "n1", Attempt: 1})
	expect(t, "while it is under way", p.plan(now, Seen{}))
	expect(t, "when it takes too long", p.plan(now+hour, Seen{}), "api.example.org>n2")
	p.node("n1", fsm.NodeAway)
	expect(t, "when its node is away", p.plan(now, Seen{}), "api.example.org>n3")
}

func TestAFailedOrderWaits(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" }), fsm.Now()
	p.Must(t, fsm.CertificateOrdered{Name: "api.example.org", Node: "n1", Attempt: 1},
		fsm.CertificateReport{Name: "api.example.org", Attempt: 1, Message: "no", RetryAfter: fsm.Millis(hour)})
	expect(t, "at once", p.plan(now+1000, Seen{}))
	expect(t, "when its host leads here now", p.plan(now+1000, Seen{DNSFixed: map[string]bool{"api.example.org": true}}), "api.example.org>n2")
	expect(t, "later", p.plan(now+hour+60_000, Seen{}), "api.example.org>n2")
	p.Must(t, fsm.CertificateOrdered{Name: "api.example.org", Node: "n1", Attempt: 2},
		fsm.CertificateReport{Name: "api.example.org", Attempt: 2, Message: "no", PauseAll: fsm.Millis(2 * hour)})
	expect(t, "while the authority takes no orders", p.plan(now+hour, Seen{}))
	expect(t, "after that", p.plan(now+3*hour, Seen{}), "api.example.org>n3")
}

func TestUnusedCertificatesAreRemovedAfterExpiry(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" }), fsm.Now()
	p.has("api.example.org", now-hour, now+1)
	p.has("old.example.org", now-hour, now+1)
	expect(t, "at its end", p.plan(now+2, Seen{}), "api.example.org>n2")
	expect(t, "a week later", p.plan(now+7*24*hour+hour, Seen{}), "-old.example.org", "api.example.org>n2")
}

func TestNothingIsOrderedWithoutAnAddressForTheAccount(t *testing.T) {
	p := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" })
	s := p.State().Settings()
	s.ACMEEmail = ""
	p.Must(t, fsm.SettingsPut{From: p.State().Cluster().ModifyIndex, Settings: s})
	expect(t, "without acme_email", p.plan(fsm.Now(), Seen{}))
}

func TestFailedHostsDoNotDelayANewHost(t *testing.T) {
	p := newPlanned(t, func(s *fsm.Settings) { s.APIDomain, s.BaseDomain = "zzz.example.org", "apps.example.org" })
	p.vouched(200)
	for i := range 200 {
		name := fmt.Sprintf("c%03d.example.net", i)
		p.Must(t, fsm.CertificateOrdered{Name: name, Node: "n1", Attempt: 1}, fsm.CertificateReport{Name: name, Attempt: 1, Message: "no"})
	}
	if got := p.plan(fsm.Now()+1000, Seen{}); len(got) != 3*maxNewOrders || !strings.HasPrefix(got[0], "shop.apps.example.org>") || !strings.HasPrefix(got[1], "zzz.example.org>") {
		t.Errorf("planned %v", got)
	}
}

// The state would reject further orders, and each attempt would add a log entry.
func TestOrdersRespectTheCertificateLimit(t *testing.T) {
	p := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" })
	planner := planner{state: p.State(), now: fsm.Now(), wanted: map[string]bool{}, load: map[string]*load{}}
	if got := planner.due([]string{"api.example.org"}); len(got) != 0 {
		t.Errorf("without room %+v is due", got)
	}
	planner.capacity = 1
	if got := planner.due([]string{"api.example.org", "b.example.org"}); len(got) != 1 {
		t.Errorf("with room for one %+v is due", got)
	}
}

func (p planned) set(change func(*fsm.Settings)) {
	p.t.Helper()
	s := p.State().Settings()
	change(&s)
	p.Must(p.t, fsm.SettingsPut{From: p.State().Cluster().ModifyIndex, Settings: s})
}

// fails records a failed order with a long retry delay.
func (p planned) fails(name string, attempt uint64) {
	p.t.Helper()
	p.Must(p.t, fsm.CertificateOrdered{Name: name, Node: "n1", Attempt: attempt}, fsm.CertificateReport{Name: name, Attempt: attempt, Message: "no", RetryAfter: fsm.Millis(12 * hour)})
}

func TestChangingTheCAReplacesCertificates(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" }), fsm.Now()
	p.has("api.example.org", now, now+hour)
	p.fails("api.example.org", 2)
	p.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	for _, step := range []struct {
		directory string
		want      []string
	}{{"https://acme-staging-v02.example.org/dir", nil}, {"https://other.example.org/dir", []string{"api.example.org>n3"}}, {"https://ca.example.org/dir", nil}} {
		p.set(func(s *fsm.Settings) { s.ACMEDirectory = step.directory })
		expect(t, step.directory, p.plan(now+hour/2, Seen{}), step.want...)
	}
	if !fromFormerCA(&fsm.Certificate{Chain: []byte("PEM"), Issuer: "(STAGING) Let's Encrypt (STAGING) Pseudo Plum E5"}, fsm.HTTPSSettings{}.DirectoryURL()) {
		t.Error("a staging certificate without a recorded directory is kept")
	}
}

func TestCertificateFromAFormerCADoesNotHideAWildcard(t *testing.T) {
	p, now := newPlanned(t, func(s *fsm.Settings) { s.BaseDomain, s.DNSCredential = "apps.example.org", "dns" }), fsm.Now()
	p.has("shop.apps.example.org", now, now+hour)
	p.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	p.set(func(s *fsm.Settings) { s.ACMEDirectory = "https://other.example.org/dir" })
	expect(t, "before the wildcard is issued", p.plan(now, Seen{}), "*.apps.example.org>n1")
	p.has("*.apps.example.org", now, now+hour)
	expect(t, "afterwards", p.plan(now, Seen{}), "-shop.apps.example.org")
}

func TestHostsAreOrderedBeforeAFailingWildcardExpires(t *testing.T) {
	const wildcard = "*.apps.example.org"
	p, now := newPlanned(t, func(s *fsm.Settings) { s.BaseDomain, s.DNSCredential = "apps.example.org", "dns" }), fsm.Now()
	p.vouched(0)
	p.Must(t, fsm.CertificateOrdered{Name: wildcard, Node: "n1", Attempt: 1})
	expect(t, "while the record propagates", p.plan(now+hour/3, Seen{}))
	p.has(wildcard, now, now+hour)
	p.fails(wildcard, 3)
	expect(t, "with a quarter of its lifetime left", p.plan(now+hour*3/4, Seen{}))
	expect(t, "with a tenth left", p.plan(now+hour*9/10, Seen{}), "shop.apps.example.org>n1")
	p.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.CredentialSet{Name: "dns", Type: fsm.CredentialCloudflare, Server: "api.cloudflare.com", Secret: fsm.Sealed{Key: "k", Box: []byte("token")}})
	expect(t, "after the credential is replaced", p.plan(now+hour*3/4, Seen{}), wildcard+">n1")
}

func TestAClockThatJumpsAheadRemovesNoCustomerDomain(t *testing.T) {
	p, now := newPlanned(t, func(*fsm.Settings) {}), fsm.Now()
	p.vouched(2)
	p.has("c000.example.net", now-hour, now+90*24*hour)
	p.has("c001.example.net", now-2*hour, now-hour)
	removals := slices.DeleteFunc(p.plan(now+365*24*hour, Seen{}), func(x string) bool { return x[0] != '-' })
	expect(t, "a year ahead", removals, "-c001.example.net")
}
