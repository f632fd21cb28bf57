package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestClusterHostsCannotTakeAProjectDomain(t *testing.T) {
	m := atLevel(t, Level5)
	m.ok(ProjectCreate{Name: "shop", Domains: []string{"shop.example.org"}})
	set := func(change func(*Settings)) SettingsPut {
		s := m.state().Settings()
		change(&s)
		return SettingsPut{From: m.state().Cluster().ModifyIndex, Settings: s}
	}
	m.refuse(errs.Exists, set(func(s *Settings) { s.APIDomain = "shop.example.org" }))
	m.refuse(errs.Exists, set(func(s *Settings) { s.BaseDomain = "example.org" }))
	m.refuse(errs.Exists, set(func(s *Settings) { s.BaseDomain = "shop.example.org" }))
	m.ok(set(func(s *Settings) { s.APIDomain = "api.example.org" }))
	m.refuse(errs.Exists, ProjectUpdate{Name: "shop", Domains: &[]string{"api.example.org"}})
	m.ok(ProjectUpdate{Name: "shop", Domains: &[]string{}})
	m.ok(set(func(s *Settings) { s.BaseDomain = "apps.example.org" }))
}

func TestHostsBelowAFormerBaseDomainKeepTheirCertificate(t *testing.T) {
	m := atLevel(t, Level5)
	rename := func(to string) {
		s := m.state().Settings()
		s.BaseDomain = to
		m.ok(SettingsPut{From: m.state().Cluster().ModifyIndex, Settings: s})
	}
	rename("old.example.org")
	got := issued("shop.old.example.org", 5000)
	m.ok(CertificateOrdered{Name: "shop.old.example.org", Node: "n1", Attempt: 1})
	m.ok(CertificateReport{Name: "shop.old.example.org", Attempt: 1, Issued: &got})
	rename("new.example.org")
	var wanted []string
	for w := range m.state().WantedCertificates() {
		wanted = append(wanted, w.Name)
	}
	if len(wanted) != 1 || wanted[0] != "shop.old.example.org" {
		t.Errorf("certificates are wanted for %v", wanted)
	}
}
