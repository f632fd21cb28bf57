package router

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"kontiki/internal/network"
)

const (
	dnsPort         = 53
	serviceTTL      = 60 // seconds
	replicaTTL      = 5  // seconds; unlike a service's address, those of its replicas change
	upstreamTimeout = 4 * time.Second
	// maxForwards is the maximum number of pending upstream queries per workload.
	maxForwards = 256
)

// resolver is the DNS server for the node's containers. Each container sees only the names of its workload's zone.
type resolver struct {
	upstream string
	zones    atomic.Pointer[zones]
	servers  []*dns.Server
	running  sync.WaitGroup
}

type zones struct {
	reverse  string // suffix of the pool's PTR names
	byClient map[netip.Addr]*zone
}

// zone holds the names of one workload.
type zone struct {
	names    map[string]record // by fully qualified name
	noMatch  int               // response code for unknown names; dns.RcodeSuccess means forward them upstream
	forwards atomic.Int32
}

// record holds the addresses of a name.
type record struct {
	services []netip.Addr // empty for a name that always stands for replicas
	replicas []netip.Addr
}

// resolve returns the addresses that a client gets. A replica that looks up its own service gets its own address, so that it
// can listen on the name, followed by those of the other replicas.
func (r record) resolve(client netip.Addr) (addrs []netip.Addr, ttl uint32) {
	if i := slices.Index(r.replicas, client); i >= 0 {
		return slices.Concat(r.replicas[i:], r.replicas[:i]), replicaTTL
	}
	if len(r.services) == 0 {
		return r.replicas, replicaTTL
	}
	return r.services, serviceTTL
}

func (z *zone) add(s network.Service) {
	add := func(name string, services []netip.Addr, replicas ...netip.Addr) {
		r := z.names[name+"."]
		z.names[name+"."] = record{append(r.services, services...), append(r.replicas, replicas...)}
	}
	var replicas []netip.Addr
	for _, r := range s.Replicas {
		replicas = append(replicas, r.Address)
		add(r.Hostname, nil, r.Address)
	}
	for _, name := range s.Names {
		add(name, []netip.Addr{s.Address}, replicas...)
	}
	if s.Name != "" {
		add("tasks."+s.Name, nil, replicas...)
	}
}

func newResolver(upstream string) *resolver { return &resolver{upstream: upstream} }

func zonesOf(p *network.Plan) *zones {
	pool := p.Pool.Gateway().As4()
	all := &zones{reverse: fmt.Sprintf(".%d.%d.in-addr.arpa.", pool[1], pool[0]), byClient: map[netip.Addr]*zone{}}
	for _, w := range p.Workloads {
		z := &zone{names: map[string]record{}}
		switch {
		case w.Internal:
			z.noMatch = dns.RcodeNameError
		case w.OwnDNS:
			z.noMatch = dns.RcodeRefused // a refusal makes the engine try the container's next DNS server
		}
		for _, s := range w.Services {
			z.add(s)
		}
		for _, addr := range w.Addresses {
			all.byClient[addr] = z
		}
	}
	return all
}

// serve switches the resolver to the plan's names. The first call starts listening.
func (r *resolver) serve(p *network.Plan) error {
	r.zones.Store(zonesOf(p))
	if r.servers != nil {
		return nil
	}
	// Set SO_REUSEPORT, so that a new router can listen while the one it replaces is still running.
	shared := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		return errors.Join(failed, err)
	}}
	addr := netip.AddrPortFrom(p.Router(), dnsPort).String()
	udp, err := shared.ListenPacket(context.Background(), "udp4", addr)
	if err != nil {
		return fmt.Errorf("failed to listen for DNS queries: %w", err)
	}
	tcp, err := shared.Listen(context.Background(), "tcp4", addr)
	if err != nil {
		return errors.Join(fmt.Errorf("failed to listen for DNS queries: %w", err), udp.Close())
	}
	r.servers = []*dns.Server{{PacketConn: udp, UDPSize: dns.DefaultMsgSize}, {Listener: tcp}}
	for _, s := range r.servers {
		started := make(chan struct{})
		s.Handler, s.NotifyStartedFunc = r, func() { close(started) }
		r.running.Go(func() { _ = s.ActivateAndServe() }) // returns when Shutdown is called
		<-started
	}
	return nil
}

func (r *resolver) close() {
	for _, s := range r.servers {
		_ = s.Shutdown() // the process is exiting
	}
	r.running.Wait()
}

// ServeDNS implements dns.Handler.
func (r *resolver) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	client, _ := netip.ParseAddrPort(w.RemoteAddr().String())                 // an invalid address has no zone
	_ = w.WriteMsg(r.respond(client.Addr(), w.RemoteAddr().Network(), query)) // if the write fails, the client retries
}

func (r *resolver) respond(client netip.Addr, transport string, query *dns.Msg) *dns.Msg {
	zones := r.zones.Load()
	z, response := zones.byClient[client], new(dns.Msg).SetReply(query)
	if z == nil || len(query.Question) != 1 {
		return response.SetRcode(query, dns.RcodeRefused)
	}
	response.RecursionAvailable = true
	q := query.Question[0]
	name := strings.ToLower(q.Name)
	switch found, known := z.names[name]; {
	case known:
		response.Authoritative = true
		addrs, ttl := found.resolve(client)
		for _, addr := range addrs {
			if q.Qtype == dns.TypeA || q.Qtype == dns.TypeANY {
				response.Answer = append(response.Answer, &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: ttl}, A: addr.AsSlice()})
			}
		}
		if transport == "udp" {
			response.Truncate(dns.MinMsgSize)
		}
		return response
	case strings.HasSuffix(name, zones.reverse):
		// Answer reverse lookups in the pool locally. Databases look up their clients' addresses, and would otherwise
		// have to wait for the upstream server.
		return response.SetRcode(query, dns.RcodeNameError)
	case z.noMatch != dns.RcodeSuccess:
		return response.SetRcode(query, z.noMatch)
	}
	defer z.forwards.Add(-1)
	if z.forwards.Add(1) <= maxForwards {
		if forwarded, _, err := (&dns.Client{Net: transport, Timeout: upstreamTimeout}).Exchange(query, r.upstream); err == nil {
			forwarded.Compress = true // compress the response again, so that it is no larger than the upstream server's
			return forwarded
		}
	}
	return response.SetRcode(query, dns.RcodeServerFailure)
}
