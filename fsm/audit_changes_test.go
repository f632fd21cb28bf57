package fsm_test

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAuditRecordsWhatChanged(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401"})
	want := func(b fsm.Body, changes string) {
		t.Helper()
		l.Must(t, b)
		if got := l.Audit(1)[0].Changes; got != changes {
			t.Errorf("%s records %q, want %q", b.Kind(), got, changes)
		}
	}
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level7})
	want(fsm.ProjectCreate{Name: "shop", Domains: []string{"a.example.org"}}, "") // older versions must reach the same state
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	want(fsm.ProjectUpdate{Name: "shop", Domains: &[]string{"b.example.org"}}, "added domain b.example.org; removed domain a.example.org")
	s := l.State().Settings()
	s.Keep, s.MailFrom, s.MailServer = 9, "ops@example.org", "mail.example.org:587"
	want(fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: s}, "keep: 5 → 9; mail_from: unset → ops@example.org; mail_server: unset → mail.example.org:587")
	want(fsm.UserPut{Name: "ann", New: true, Grants: []fsm.Grant{{Role: fsm.Viewer}}}, "roles: unset → viewer")
	want(fsm.UserPut{Name: "ann", Had: l.State().User("ann").Grants, Grants: []fsm.Grant{{Role: fsm.Deployer, Projects: []string{"shop"}}}}, "roles: viewer → deployer for shop")
	want(fsm.ProjectEnv{Project: "shop", Unset: []string{"hunter2"}}, "")
	var domains []string
	for _, letter := range "abcdefgh" {
		domains = append(domains, strings.Repeat(string(letter), 50)+".example.org")
	}
	l.Must(t, fsm.ProjectUpdate{Name: "shop", Domains: &domains})
	if got := l.Audit(1)[0].Changes; len(got) > 410 || !strings.HasSuffix(got, "…") {
		t.Errorf("a long change is not truncated: %q", got)
	}
	if err := l.Try(fsm.ProjectCreate{Name: "shop", Domains: []string{"c.example.org"}}); err == nil || l.Audit(1)[0].Changes != "" {
		t.Errorf("a rejected change (%v) records %q", err, l.Audit(1)[0].Changes)
	}
}
