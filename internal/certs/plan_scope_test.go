package certs

import (
	"slices"
	"testing"

	"kontiki/fsm"
)

func TestACertificateIsOrderedWhenAHostChangesProject(t *testing.T) {
	p := newPlanned(t, func(*fsm.Settings) {})
	p.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	p.vouched(0) // deploys shop
	const host = "moved.example.org"
	now := fsm.Now()
	p.Must(t, fsm.ProjectCreate{Name: "blog", Domains: []string{host}}, fsm.CertificateSet{Name: host, Projects: []string{"blog"},
		Issued: fsm.Issued{Chain: []byte("PEM"), Key: fsm.Sealed{Key: "k", Box: []byte("key")}, Hosts: []string{host}, NotBefore: now, NotAfter: now + 1000*hour}})
	if got := Plan(p.State(), now, Seen{}); len(got) != 0 {
		t.Fatalf("planned %v while blog has the host", got)
	}
	p.Must(t, fsm.ProjectUpdate{Name: "blog", Domains: &[]string{}}, fsm.ProjectUpdate{Name: "shop", Domains: &[]string{host}})
	for _, want := range []fsm.Body{fsm.CertificateRemove{Name: host}, fsm.CertificateOrdered{Name: host, Node: "n1", Attempt: 1}} {
		if got := Plan(p.State(), now, Seen{}); !slices.Equal(got, []fsm.Body{want}) {
			t.Fatalf("planned %v, want %v", got, want)
		}
		p.Must(t, want)
	}
}
