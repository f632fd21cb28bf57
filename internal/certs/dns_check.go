package certs

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

const (
	checkTimeout    = 4 * time.Second // total timeout of one CheckDNS call; short because a user is waiting
	parallelLookups = 16
)

// CheckDNS returns the records that each domain needs, and whether it resolves to the cluster.
func CheckDNS(ctx context.Context, s *fsm.State, domains []string) []api.DNSCheck {
	out := make([]api.DNSCheck, len(domains))
	if len(domains) == 0 {
		return out
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	ours, oursErr := ourAddresses(ctx, s)
	targets, private := recordTargets(ctx, s)
	var wg sync.WaitGroup
	slots := make(chan struct{}, parallelLookups)
	for i, domain := range domains {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			check := api.DNSCheck{Domain: domain, Records: slices.Clone(targets), Private: private}
			for i := range check.Records {
				check.Records[i].Name = domain
			}
			found, err := lookup(ctx, s.Settings().Resolver, strings.Replace(domain, "*", "kontiki-dns-check", 1))
			slices.SortFunc(found, netip.Addr.Compare)
			for _, a := range found {
				check.Found = append(check.Found, a.String())
			}
			var failed *net.DNSError
			switch foreign := slices.DeleteFunc(found, func(a netip.Addr) bool { return slices.Contains(ours, a) }); {
			case errors.As(err, &failed) && failed.IsNotFound:
				check.Status = api.DNSMissing
			case err != nil || oursErr != nil:
				check.Status = api.DNSUnknown
			case len(foreign) == 0:
				check.Status = api.DNSValid
			case len(foreign) == len(check.Found):
				check.Status = api.DNSMismatch
			default:
				check.Status = api.DNSPartial
			}
			out[i] = check
		})
	}
	wg.Wait()
	return out
}

// recordTargets returns the DNS records that point a domain to the cluster, with their names left empty. They use the
// cluster's public addresses if configured, and otherwise the nodes' addresses. private is true if no node has an
// address that is reachable from the internet.
func recordTargets(ctx context.Context, s *fsm.State) (records []api.DNSRecord, private bool) {
	settings := s.Settings()
	hosts := slices.Clone(settings.PublicAddresses)
	if len(hosts) == 1 {
		if _, err := netip.ParseAddr(hosts[0]); err != nil { // use a CNAME only for a single host name, because it cannot be combined with other records
			return []api.DNSRecord{{Type: "CNAME", Value: hosts[0]}}, false
		}
	}
	if len(hosts) == 0 {
		for n := range s.Nodes() {
			own := slices.DeleteFunc(hostsOf(n), func(h string) bool { return net.ParseIP(h).IsUnspecified() })
			hosts = append(hosts, own[:min(len(own), 1)]...)
		}
	}
	var addrs []netip.Addr
	for _, host := range hosts {
		if addr, err := netip.ParseAddr(host); err == nil {
			addrs = append(addrs, addr.Unmap())
		} else if found, err := lookup(ctx, settings.Resolver, host); err == nil {
			addrs = append(addrs, found...)
		}
	}
	internal := func(a netip.Addr) bool { return a.IsPrivate() || !a.IsGlobalUnicast() }
	if len(settings.PublicAddresses) == 0 {
		if public := slices.DeleteFunc(slices.Clone(addrs), internal); len(public) > 0 {
			addrs = public
		} else {
			private = true
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	records = []api.DNSRecord{}
	for _, a := range slices.Compact(addrs) {
		record := api.DNSRecord{Type: "A", Value: a.String()}
		if a.Is6() {
			record.Type = "AAAA"
		}
		records = append(records, record)
	}
	return records, private
}
