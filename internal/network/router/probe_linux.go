package router

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"kontiki/internal/network"
)

const (
	probeInterval = 2 * time.Second
	// maxMissedProbes is the number of consecutive missed probes that makes a peer unreachable. It leaves time for WireGuard
	// to retry a lost handshake, which it does after five seconds.
	maxMissedProbes = 4
)

// prober checks that the other nodes' routers respond. A probe is a DNS query. The other router refuses the query, and
// the refusal counts as a response.
type prober struct {
	mu     sync.Mutex
	missed map[string]int // consecutive missed probes by node ID
}

// run probes until ctx is done. It signals missed after a round with a missed probe, so that resets do not wait for the next check.
func (p *prober) run(ctx context.Context, current func() *network.Plan, missed chan<- struct{}) {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if plan := current(); plan != nil && !p.probe(ctx, plan) {
			select {
			case missed <- struct{}{}:
			default:
			}
		}
	}
}

// probe reports whether all peers responded.
func (p *prober) probe(ctx context.Context, plan *network.Plan) bool {
	peers := plan.ProbedPeers()
	failed := make([]error, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() {
			server := netip.AddrPortFrom(plan.Pool.Router(peer.Subnet), dnsPort).String()
			_, _, failed[i] = (&dns.Client{Timeout: probeInterval}).ExchangeContext(ctx, new(dns.Msg).SetQuestion(".", dns.TypeNS), server)
		})
	}
	wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	missed := map[string]int{}
	for i, peer := range peers {
		if failed[i] != nil {
			missed[peer.Node] = p.missed[peer.Node] + 1
		}
	}
	p.missed = missed
	return len(missed) == 0
}

// silent reports whether a peer has missed the last probe.
func (p *prober) silent(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.missed[node] > 0
}

// unreachable returns the sorted IDs of the peers that have stopped responding.
func (p *prober) unreachable() (nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for node, missed := range p.missed {
		if missed >= maxMissedProbes {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}
