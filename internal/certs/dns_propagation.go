package certs

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"kontiki/internal/base/backoff"
)

// propagationTimeout is how long to wait for a challenge record to reach a zone's nameservers.
const propagationTimeout = 20 * time.Minute

// await polls until the record has propagated, and reports whether it has. It stops after propagationTimeout, or when
// needed returns false.
//
// It queries the authoritative nameservers, as the CA does, because a resolver may have cached that the name does not
// exist. The resolver is the fallback for networks that block outbound DNS.
func (r *txtRecord) await(ctx context.Context, resolver string, needed func() bool) bool {
	if r.zone.synchronous {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	for try := 1; needed(); try++ {
		responses := r.queryNameservers(ctx, resolver)
		if len(responses) == 0 {
			if response, err := query(ctx, orSystemResolver(resolver), r.name, dns.TypeTXT); err == nil {
				responses = append(responses, response)
			}
		}
		if len(responses) > 0 && !slices.ContainsFunc(responses, r.missingFrom) {
			return backoff.For(ctx, r.zone.settle) == nil
		}
		if backoff.For(ctx, backoff.Exponential(10*time.Millisecond, try, 10*time.Second)) != nil {
			break
		}
	}
	return false
}

// queryNameservers returns the response of each reachable nameserver of the zone.
func (r *txtRecord) queryNameservers(ctx context.Context, resolver string) (responses []*dns.Msg) {
	for _, server := range r.zone.nameservers {
		host, port, _ := net.SplitHostPort(server)
		addrs, _ := lookup(ctx, resolver, host) // skip a server that does not resolve
		if len(addrs) > 2 {
			addrs = append(addrs[:1], addrs[len(addrs)-1]) // one of each IP version, if it has both
		}
		for _, addr := range addrs {
			if response, err := query(ctx, net.JoinHostPort(addr.String(), port), r.name, dns.TypeTXT); err == nil && response.Authoritative {
				responses = append(responses, response)
				break
			}
		}
	}
	return responses
}

func (r *txtRecord) missingFrom(response *dns.Msg) bool {
	return !slices.ContainsFunc(response.Answer, func(rr dns.RR) bool {
		txt, ok := rr.(*dns.TXT)
		return ok && strings.Join(txt.Txt, "") == r.value
	})
}
