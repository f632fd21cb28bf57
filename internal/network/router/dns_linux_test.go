package router

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"kontiki/internal/network"
)

func TestReplicasResolveThemselvesAndEachOther(t *testing.T) {
	at := func(suffix string) netip.Addr { return netip.MustParseAddr("10.210." + suffix) }
	services := []network.Service{{Names: []string{"broker", "queue"}, Address: at("192.1"), Name: "broker",
		Replicas: []network.Replica{{Hostname: "broker-a", Address: at("4.2")}, {Hostname: "broker-b", Address: at("8.2")}}}}
	r := newResolver("")
	r.zones.Store(zonesOf(&network.Plan{Pool: pool, Workloads: []network.Workload{
		{Addresses: []netip.Addr{at("8.2"), at("8.3")}, Services: services, Internal: true}, // a replica and a one-off container
		{Addresses: []netip.Addr{at("8.4")}, Internal: true},
	}}))
	for _, x := range []struct{ client, name, want string }{
		{"8.2", "broker", "8.2 4.2"},
		{"8.2", "Queue", "8.2 4.2"},
		{"8.2", "broker-a", "4.2"},
		{"8.3", "broker", "192.1"},
		{"8.3", "tasks.broker", "4.2 8.2"},
		{"8.4", "tasks.broker", ""},
		{"8.4", "broker-a", ""},
	} {
		var got []string
		for _, rr := range r.respond(at(x.client), "udp", new(dns.Msg).SetQuestion(x.name+".", dns.TypeA)).Answer {
			got = append(got, strings.TrimPrefix(rr.(*dns.A).A.String(), "10.210."))
		}
		if strings.Join(got, " ") != x.want {
			t.Errorf("%s resolves %s to %v, want %s", x.client, x.name, got, x.want)
		}
	}
}
