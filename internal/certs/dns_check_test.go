package certs_test

import (
	"fmt"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/certs"
	"kontiki/internal/certs/testca"
)

func TestCheckDNS(t *testing.T) {
	server, err := testca.ServeDNS()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	server.Lead("lb.example.org", "192.0.2.1")
	server.Lead("valid.example.org", "192.0.2.1")
	server.Lead("*.wild.example.org", "192.0.2.1")
	server.Lead("other.example.org", "198.51.100.7")
	server.Lead("stale.example.org", "192.0.2.1", "2001:db8::7")
	for _, tt := range []struct {
		public          []string
		domain, records string
		status          api.DNSStatus
	}{
		{nil, "new.example.org", "A 10.0.0.1, private", api.DNSMissing},
		{[]string{"192.0.2.1", "2001:db8::1"}, "valid.example.org", "A 192.0.2.1, AAAA 2001:db8::1, ", api.DNSValid},
		{[]string{"lb.example.org"}, "*.wild.example.org", "CNAME lb.example.org, ", api.DNSValid},
		{[]string{"192.0.2.1"}, "other.example.org", "A 192.0.2.1, ", api.DNSMismatch},
		{[]string{"192.0.2.1"}, "stale.example.org", "A 192.0.2.1, ", api.DNSPartial},
		{[]string{"gone.example.org"}, "valid.example.org", "CNAME gone.example.org, ", api.DNSUnknown},
	} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", IngressAddr: "0.0.0.0:7480"})
		log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
		settings := log.State().Settings()
		settings.Resolver, settings.PublicAddresses = server.Addr, tt.public
		log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
		got, records := certs.CheckDNS(t.Context(), log.State(), []string{tt.domain})[0], ""
		for _, r := range got.Records {
			records += fmt.Sprintf("%s %s, ", r.Type, r.Value)
		}
		if got.Private {
			records += "private"
		}
		if got.Status != tt.status || records != tt.records || got.Records[0].Name != tt.domain {
			t.Errorf("%s: got %+v, want %s and %s", tt.domain, got, tt.status, tt.records)
		}
	}
}
