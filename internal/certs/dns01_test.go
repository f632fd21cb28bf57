package certs

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
)

// serveDNS runs a DNS server on loopback that responds with the record, in zone file syntax, that answer returns.
func serveDNS(t *testing.T, authoritative bool, answer func(q dns.Question) string) (addr string) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	started := make(chan struct{})
	server := &dns.Server{PacketConn: conn, NotifyStartedFunc: func() { close(started) }, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		reply := new(dns.Msg).SetReply(q)
		reply.Authoritative = authoritative
		if record := answer(q.Question[0]); record != "" {
			rr, err := dns.NewRR(q.Question[0].Name + " 60 IN " + record)
			if err != nil {
				t.Error(err)
			}
			reply.Answer = append(reply.Answer, rr)
		}
		_ = w.WriteMsg(reply) // a lost response fails the test
	})}
	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })
	return conn.LocalAddr().String()
}

func TestChallengeFollowsCNAMEDelegation(t *testing.T) {
	resolver := serveDNS(t, false, func(q dns.Question) string {
		record, ok := map[string]string{
			"_acme-challenge.delegated.org.": "CNAME Hop.Example.net.",
			"hop.example.net.":               "CNAME acme.example.com.",
			"_acme-challenge.own.wild.org.":  "CNAME acme.example.com.",
			"_acme-challenge.loop.org.":      "CNAME _acme-challenge.loop.org.",
		}[q.Name]
		if !ok && strings.HasSuffix(q.Name, ".wild.org.") {
			return "CNAME lb.example.com."
		}
		return record
	})
	for domain, want := range map[string]string{"plain.org": "_acme-challenge.plain.org", "delegated.org": "acme.example.com",
		"wild.org": "_acme-challenge.wild.org", "own.wild.org": "acme.example.com", "loop.org": ""} {
		if got, err := followDelegation(t.Context(), resolver, "_acme-challenge."+domain); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v; want %q", domain, got, err, want)
		}
	}
}

func TestPropagationIsCheckedAtEveryNameserver(t *testing.T) {
	// The resolver has cached that the record does not exist.
	resolver := serveDNS(t, false, func(q dns.Question) string { return map[uint16]string{dns.TypeA: "A 127.0.0.1"}[q.Qtype] })
	var polls atomic.Int32
	primary := serveDNS(t, true, func(dns.Question) string { return "TXT value" })
	secondary := serveDNS(t, true, func(dns.Question) string {
		return map[bool]string{false: "TXT old", true: "TXT value"}[polls.Add(1) > 2]
	})
	named := func(addr string) string { return strings.Replace(addr, "127.0.0.1", "ns.example.org", 1) }
	r := &txtRecord{name: "_acme-challenge.example.org", value: "value", zone: zone{nameservers: []string{named(primary), named(secondary)}}}
	if !r.await(t.Context(), resolver, func() bool { return polls.Load() < 5 }) || polls.Load() != 3 {
		t.Errorf("the wait ended after %d polls, want success after 3", polls.Load())
	}
	r.value = "never"
	if r.await(t.Context(), resolver, func() bool { return polls.Load() < 5 }) {
		t.Error("a missing record is reported as propagated")
	}
	r.value, r.zone.nameservers = "value", nil
	if !r.await(t.Context(), primary, func() bool { return true }) {
		t.Error("without nameservers, the resolver is not used")
	}
}
