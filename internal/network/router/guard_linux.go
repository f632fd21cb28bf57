package router

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	mdnetlink "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"kontiki/internal/network"
)

// RunGuard keeps the node's isolation rules in the host's network namespace until ctx is done, and then leaves them in
// place. On a value from cfg.Uninstall, it removes them and returns.
func RunGuard(ctx context.Context, cfg Config) error {
	events, err := mdnetlink.Dial(unix.NETLINK_NETFILTER, &mdnetlink.Config{Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)})
	if err != nil {
		return fmt.Errorf("failed to watch nftables: %w", err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer events.Close()
	wake := make(chan struct{}, 1)
	wg.Go(func() {
		for {
			if _, err := events.Receive(); err != nil && !errors.Is(err, unix.ENOBUFS) {
				return // the socket was closed
			}
			select {
			case wake <- struct{}{}:
			default:
			}
		}
	})
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	uninstall := errors.New("uninstall")
	wg.Go(func() {
		select {
		case <-cfg.Uninstall:
			cancel(uninstall)
		case <-ctx.Done():
		}
	})
	g := &guard{Config: cfg}
	if err := (&daemon{Config: cfg, program: g}).run(ctx, wake); err != nil || context.Cause(ctx) != uninstall {
		return err
	}
	return g.remove()
}

type guard struct {
	Config
	current  guarded
	rules    map[*nftables.Chain]int // nil before the first apply
	restored time.Time               // when this process found the rules missing at startup; zero if they were present
}

// guarded is the part of a plan that the guard's rules depend on.
type guarded struct {
	table    string
	subnet   netip.Prefix
	internal []netip.Addr
}

func (g *guard) apply(p *network.Plan) error {
	want := guarded{table: fmt.Sprintf("%s-%d", p.Bridge, p.Subnet.Number()), subnet: p.Pool.Subnet(p.Subnet)}
	for _, w := range p.Workloads {
		if w.Internal {
			want.internal = append(want.internal, w.Addresses...)
		}
	}
	if want.table == g.current.table && want.subnet == g.current.subnet && slices.Equal(want.internal, g.current.internal) {
		if intact, err := g.intact(); intact || err != nil {
			return err
		}
	}
	r, err := newRuleset()
	if err != nil {
		return err
	}
	g.removeTables(r)
	isolate(r, p, want)
	blockRouting(r, p, want)
	// The marker shows that a guard has installed rules since the last boot. If they are missing at startup, something
	// has deleted them, so report that they were restored.
	if _, err := os.Stat(g.Marker); err == nil && g.rules == nil {
		if present, err := anyRules(r.rules); err == nil && !present {
			g.restored = time.Now()
		}
	}
	if err := r.commit(); err != nil {
		return err
	}
	g.current, g.rules = want, r.rules
	if err := os.WriteFile(g.Marker, nil, 0o644); err != nil {
		return fmt.Errorf("failed to create the firewall container's marker file: %w", err)
	}
	return nil
}

// isolate lets the node's containers exchange frames only with its router and the host.
func isolate(r *ruleset, p *network.Plan, g guarded) {
	t := r.table(nftables.TableFamilyBridge, g.table)
	routerMAC, gateway := network.MAC(network.RouterMAC, p.Router()), p.Pool.Gateway().AsSlice()
	containers, bits := network.MAC(network.ContainerMAC, g.subnet.Addr()), 16+g.subnet.Bits()
	fromContainer := etherSrc.hasPrefix(containers, bits)

	const beforeFilter = -300 // a priority that runs before the filter chains and br_netfilter
	pre := r.baseChain(t, "prerouting", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, beforeFilter)
	rejectForgedSources(r, pre, fromContainer, g.subnet)
	// The other rules would not apply to a container whose MAC address the engine has changed.
	r.rule(pre, isIPv4, ipSrc.within(g.subnet), etherKind.isNot(network.ContainerMAC[:]), etherKind.isNot(network.RouterMAC[:]), ipDst.isNot(gateway), drop)
	r.rule(pre, fromContainer, isARP, arpDst.isNot(gateway), clause{&expr.Immediate{Register: 1, Data: routerMAC},
		&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseLLHeader, Len: 6}})
	r.rule(pre, fromContainer, isIPv4, etherDst.isNot(routerMAC), ipDst.within(p.Pool.Prefix()), ipDst.isNot(gateway), drop)
	if len(g.internal) > 0 {
		var elements []nftables.SetElement
		for _, addr := range g.internal {
			elements = append(elements, nftables.SetElement{Key: addr.AsSlice()})
		}
		internal := r.set(&nftables.Set{Table: t, Name: "internal", KeyType: nftables.TypeIPAddr}, elements)
		r.rule(pre, fromContainer, isIPv4, etherDst.isNot(routerMAC), ipSrc.in(internal), ipDst.isNot(gateway), drop)
	}

	forward := r.baseChain(t, "forward", nftables.ChainTypeFilter, nftables.ChainHookForward, beforeFilter)
	r.rule(forward, fromContainer, etherDst.isNot(routerMAC), drop)
	r.rule(forward, etherDst.hasPrefix(containers, bits), etherSrc.isNot(routerMAC), drop)
}

// rejectForgedSources drops a container's ARP and IP packets unless their source IP address equals the IP address that
// is embedded in the sender's MAC address. nftables cannot compare two packet fields, so the rule looks both fields up
// in a set that pairs each address with itself.
func rejectForgedSources(r *ruleset, c *nftables.Chain, fromContainer clause, subnet netip.Prefix) {
	var elements []nftables.SetElement
	for addr := subnet.Addr(); subnet.Contains(addr); addr = addr.Next() {
		elements = append(elements, nftables.SetElement{Key: pair(addr, addr)})
	}
	sources := r.set(&nftables.Set{Table: c.Table, Name: "sources", KeyType: pairType}, elements)
	forged := func(offset uint32) clause {
		return clause{header(expr.PayloadBaseLLHeader, 8, 4).load,
			&expr.Payload{DestRegister: unix.NFT_REG32_01, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4},
			&expr.Lookup{SourceRegister: 1, SetName: sources.Name, SetID: sources.ID, Invert: true}}
	}
	const arpSource, ipSource = 14, 12
	r.rule(c, fromContainer, isARP, forged(arpSource), drop)
	r.rule(c, fromContainer, isIPv4, forged(ipSource), drop)
}

// blockRouting drops new connections that the host would route into the node's subnet, except to the tunnel. Engines
// before Docker 28 let another host on the LAN reach a container's port that is published only on 127.0.0.1.
func blockRouting(r *ruleset, p *network.Plan, g guarded) {
	t := r.table(nftables.TableFamilyIPv4, g.table)
	routed := slices.Concat(outName.is(interfaceName(p.Bridge)), inName.isNot(interfaceName(p.Bridge)), ipDst.within(g.subnet))
	forward := r.baseChain(t, "forward", nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter-1)
	r.rule(forward, routed, isEstablished, allow)
	r.rule(forward, routed, ipDst.is(p.Router().AsSlice()), isTranslated, allow)
	r.rule(forward, routed, drop)
}

func anyRules(chains map[*nftables.Chain]int) (bool, error) {
	for c := range chains {
		if n, err := countRules(c); n > 0 || err != nil {
			return n > 0, err
		}
	}
	return false, nil
}

func (g *guard) intact() (bool, error) {
	for c, want := range g.rules {
		if n, err := countRules(c); n != want || err != nil {
			return false, err
		}
	}
	return true, nil
}

func (g *guard) maintain(status *network.Status) error {
	if g.restored.After(status.Restored) {
		status.Restored = g.restored
	}
	return nil
}

func (g *guard) removeTables(r *ruleset) {
	for c := range g.rules {
		r.remove(c.Table)
	}
}

// remove deletes the marker, and then the rules.
func (g *guard) remove() error {
	if err := os.Remove(g.Marker); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("failed to remove the firewall container's marker file: %w", err)
	}
	r, err := newRuleset()
	if err != nil {
		return err
	}
	g.removeTables(r)
	return r.commit()
}
