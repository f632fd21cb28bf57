package certs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"kontiki/fsm"
)

const lookupTimeout = 10 * time.Second // timeout for resolving a host

// precheckError is a precheck failure: DNS shows that an order for the host cannot succeed yet.
type precheckError struct{ message, hint string }

func (m *precheckError) Error() string { return m.message }

// mayOrder checks, before the CA is contacted, that it would reach the cluster under the certificate's name.
func (c *Certs) mayOrder(ctx context.Context, of *fsm.Certificate) error {
	s := c.cfg.State()
	if err := c.look(ctx, s, of.Name, func() ([]netip.Addr, error) { return ourAddresses(ctx, s) }); err != nil {
		return err
	}
	if of.Project == "" || !of.Issued() || c.cfg.Ask == nil {
		return nil
	}
	d := s.ActiveOf(s.Project(of.Project))
	if d == nil || d.Spec.Edge.DomainCheck == "" {
		return nil
	}
	if status, err := c.cfg.Ask(ctx, of.Project, checkPath(d, of.Name)); err == nil && status >= 400 && status < 500 {
		return &precheckError{fmt.Sprintf("project %s no longer accepts %s as a customer domain", of.Project, of.Name), "no action needed if the customer has left"}
	}
	return nil
}

// look resolves a host and compares the result with the cluster's addresses, which the function ours returns. It
// returns an error only if the CA certainly would not reach the cluster.
func (c *Certs) look(ctx context.Context, s *fsm.State, host string, ours func() ([]netip.Addr, error)) error {
	if strings.HasPrefix(host, "*.") {
		return nil // wildcards are validated through DNS
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	settings := s.Settings()
	found, err := lookup(ctx, settings.Resolver, host)
	var failed *net.DNSError
	if errors.As(err, &failed) && failed.IsNotFound {
		return &precheckError{host + " does not exist in DNS, or has no address", "create an A or AAAA record for it that points to " + expectedTarget(s)}
	}
	if err != nil || len(settings.PublicAddresses) == 0 {
		return nil // not conclusive: the lookup may succeed for the CA, or the address may be the cluster's load balancer
	}
	known, err := ours()
	if err != nil || slices.ContainsFunc(found, func(a netip.Addr) bool { return slices.Contains(known, a) }) {
		return nil
	}
	return &precheckError{wrongAddressMessage(host, found),
		"change its DNS record to point to " + expectedTarget(s)}
}

// elsewhere returns a message if host resolves to none of the cluster's known addresses, and otherwise "". Without
// public_addresses the host may point to a load balancer, so this does not block an order.
func (c *Certs) elsewhere(ctx context.Context, host string) string {
	if strings.HasPrefix(host, "*.") {
		return "" // wildcards are validated through DNS
	}
	s := c.cfg.State()
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := lookup(ctx, s.Settings().Resolver, host)
	if err != nil {
		return ""
	}
	ours, err := ourAddresses(ctx, s)
	if err != nil || slices.ContainsFunc(found, func(a netip.Addr) bool { return slices.Contains(ours, a) }) {
		return ""
	}
	return wrongAddressMessage(host, found)
}

func wrongAddressMessage(host string, found []netip.Addr) string {
	return fmt.Sprintf("%s resolves to %s, which is not one of this cluster's nodes or public_addresses", host, join(found))
}

// expectedTarget describes where a host should point, for hints.
func expectedTarget(s *fsm.State) string {
	if public := s.Settings().PublicAddresses; len(public) > 0 {
		return strings.Join(public[:min(len(public), 5)], " or ")
	}
	return "a node of the cluster, or to its load balancer"
}

func join(addrs []netip.Addr) string {
	var out []string
	for _, a := range addrs[:min(len(addrs), 5)] {
		out = append(out, a.String())
	}
	return strings.Join(out, " and ")
}

// ourAddresses returns the cluster's addresses. An error means that the list would be incomplete.
func ourAddresses(ctx context.Context, s *fsm.State) ([]netip.Addr, error) {
	settings := s.Settings()
	hosts := slices.Clone(settings.PublicAddresses)
	for n := range s.Nodes() {
		hosts = append(hosts, hostsOf(n)...)
	}
	slices.Sort(hosts)
	var out []netip.Addr
	for _, host := range slices.Compact(hosts) {
		if addr, err := netip.ParseAddr(host); err == nil {
			out = append(out, addr.Unmap())
			continue
		}
		found, err := lookup(ctx, settings.Resolver, host)
		if err != nil && slices.Contains(settings.PublicAddresses, host) {
			return nil, err
		}
		out = append(out, found...)
	}
	return out, nil
}

// hostsOf returns the hosts of a node's addresses.
func hostsOf(n *fsm.Node) []string {
	var out []string
	for _, addr := range []string{n.IngressAddr, n.ClusterAddr} {
		if host, _, err := net.SplitHostPort(addr); err == nil && host != "" {
			out = append(out, host)
		}
	}
	return out
}

// absent returns an error if one of the host's addresses belongs to a node that is not ready. The CA may have tried
// that node.
func (c *Certs) absent(ctx context.Context, s *fsm.State, host string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := lookup(ctx, s.Settings().Resolver, host)
	if err != nil {
		return nil // lookup errors are reported by the look method
	}
	for n := range s.Nodes() {
		if n.State != fsm.NodeReady && slices.ContainsFunc(found, func(a netip.Addr) bool { return slices.Contains(hostsOf(n), a.String()) }) {
			return &precheckError{fmt.Sprintf("%s also resolves to node %s, which is %s", host, n.ID, n.State), "start the node"}
		}
	}
	return nil
}

// lookup resolves a host through server, or the system resolver if server is "". If the host has no address, the error
// is a *net.DNSError with IsNotFound set.
func lookup(ctx context.Context, server, host string) ([]netip.Addr, error) {
	if server == "" {
		found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host+".")
		for i, a := range found {
			found[i] = a.Unmap()
		}
		return found, err
	}
	var out []netip.Addr
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
		answer, err := query(ctx, server, host, kind)
		if err != nil {
			return nil, err
		}
		for _, rr := range answer.Answer {
			var ip net.IP
			switch rr := rr.(type) {
			case *dns.A:
				ip = rr.A
			case *dns.AAAA:
				ip = rr.AAAA
			}
			if a, ok := netip.AddrFromSlice(ip); ok {
				out = append(out, a.Unmap())
			}
		}
	}
	if len(out) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, Server: server, IsNotFound: true}
	}
	return out, nil
}

// query sends a DNS query. NXDOMAIN is not an error.
func query(ctx context.Context, server, name string, kind uint16) (*dns.Msg, error) {
	q := new(dns.Msg)
	q.SetQuestion(dns.Fqdn(name), kind)
	answer, _, err := (&dns.Client{Timeout: 5 * time.Second}).ExchangeContext(ctx, q, server)
	if err == nil && answer.Truncated {
		answer, _, err = (&dns.Client{Timeout: 5 * time.Second, Net: "tcp"}).ExchangeContext(ctx, q, server)
	}
	if err != nil {
		return nil, err
	}
	if answer.Rcode != dns.RcodeSuccess && answer.Rcode != dns.RcodeNameError {
		return nil, &net.DNSError{Err: dns.RcodeToString[answer.Rcode], Name: name, Server: server, IsTemporary: true}
	}
	return answer, nil
}
