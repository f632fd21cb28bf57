package certs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	propagationTimeout = 30 * time.Second // how long to wait for a DNS record to propagate
	recordTTL          = time.Minute
)

// provider changes the records of DNS zones.
type provider interface {
	libdns.RecordAppender
	libdns.RecordDeleter
}

// providers maps a credential kind to the constructor of its DNS provider.
var providers = map[fsm.CredentialKind]func(server, username, secret string) (provider, error){
	fsm.CredentialRFC2136: func(server, username, secret string) (provider, error) { return newRFC2136(server, username, secret) },
}

// publish creates the TXT record for a DNS-01 challenge. done removes it.
func (c *Certs) publish(ctx context.Context, challenge acme.Challenge) (done func(), err error) {
	s := c.cfg.State()
	name := s.Settings().DNSCredential
	credential := s.Credential(name)
	if credential == nil {
		return nil, errs.New(errs.NotFound, "DNS credential %q not found", name).
			WithHint("store it with kontiki credential set, or change the setting dns_credential")
	}
	open := providers[credential.Kind]
	if open == nil {
		return nil, errs.New(errs.Invalid, "the credential %q has kind %s, which cannot be used for DNS updates", name, credential.Kind).
			WithHint("set dns_credential to a credential of kind rfc2136")
	}
	server, username, secret, err := c.cfg.Secret(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("open the credential %q: %w", name, err)
	}
	at, err := open(server, username, secret)
	if err != nil {
		return nil, err
	}
	full := strings.TrimSuffix(challenge.DNS01TXTRecordName(), ".")
	zone, err := zoneOf(ctx, withPort(server), full)
	if err != nil {
		return nil, err
	}
	records := []libdns.Record{libdns.TXT{Name: libdns.RelativeName(full+".", zone), TTL: recordTTL, Text: challenge.DNS01KeyAuthorization()}}
	if _, err := at.AppendRecords(ctx, zone, records); err != nil {
		return nil, err
	}
	awaitRecord(ctx, s.Settings().Resolver, full, challenge.DNS01KeyAuthorization())
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		if _, err := at.DeleteRecords(ctx, zone, records); err != nil {
			c.cfg.Logger.Warn("failed to remove the DNS challenge record", "name", full, "error", err)
		}
	}, nil
}

// zoneOf queries a DNS server for the zone that contains name.
func zoneOf(ctx context.Context, server, name string) (string, error) {
	for domain := name; domain != ""; _, domain, _ = strings.Cut(domain, ".") {
		answer, err := query(ctx, server, domain, dns.TypeSOA)
		if err != nil {
			return "", fmt.Errorf("query the DNS server %s for the zone of %s: %w", server, name, err)
		}
		for _, rr := range slices.Concat(answer.Answer, answer.Ns) {
			if soa, ok := rr.(*dns.SOA); ok && answer.Authoritative {
				return soa.Hdr.Name, nil
			}
		}
	}
	return "", errs.New(errs.NotFound, "the DNS server %s has no zone for %s", server, name).
		WithHint("set dns_credential to the credential for the domain's primary DNS server")
}

// awaitRecord waits up to propagationTimeout for the record to resolve, because secondary servers lag behind the primary.
func awaitRecord(ctx context.Context, resolver, name, value string) {
	if resolver == "" {
		config, err := dns.ClientConfigFromFile("/etc/resolv.conf")
		if err != nil || len(config.Servers) == 0 {
			return
		}
		resolver = withPort(config.Servers[0])
	}
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	for {
		if answer, err := query(ctx, resolver, name, dns.TypeTXT); err == nil {
			for _, rr := range answer.Answer {
				if txt, ok := rr.(*dns.TXT); ok && strings.Join(txt.Txt, "") == value {
					return
				}
			}
		}
		if backoff.For(ctx, 2*time.Second) != nil {
			return
		}
	}
}
