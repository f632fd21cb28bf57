package router

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"kontiki/fsm"
	"kontiki/internal/network"
)

const routerTable = "kontiki"

// forwardChain holds the rules that separate projects.
var forwardChain = &nftables.Chain{Table: &nftables.Table{Family: nftables.TableFamilyIPv4, Name: routerTable}, Name: "forward"}

var protocolNumbers = map[fsm.PortProtocol]byte{fsm.TCP: unix.IPPROTO_TCP, fsm.UDP: unix.IPPROTO_UDP}

// writeRules replaces the router's rules. Established connections keep their backends.
func writeRules(p *network.Plan) error {
	r, err := newRuleset()
	if err != nil {
		return err
	}
	limitProxyARP(r, p)
	t := r.table(nftables.TableFamilyIPv4, routerTable)
	translateDestinations(r, t, p)
	translateSources(r, t, p)
	filter(r, t, p)
	return r.commit()
}

// limitProxyARP makes the router reply to ARP requests for other addresses only if they come from containers, and never
// for the host's address.
func limitProxyARP(r *ruleset, p *network.Plan) {
	const arpInput = 0 // NF_ARP_IN
	gateway := p.Pool.Gateway().AsSlice()
	in := r.baseChain(r.table(nftables.TableFamilyARP, routerTable), "input", nftables.ChainTypeFilter, nftables.ChainHookRef(arpInput), *nftables.ChainPriorityFilter)
	r.rule(in, arpDst.is(p.Router().AsSlice()), allow)
	r.rule(in, arpDst.is(gateway), drop)
	r.rule(in, arpSrc.is(gateway), drop)
	r.rule(in, arpSender.hasPrefix(network.MAC(network.RouterMAC, netip.IPv4Unspecified()), 16), drop)
}

// translateDestinations sends connections for a service address or a published port to a backend.
func translateDestinations(r *ruleset, t *nftables.Table, p *network.Plan) {
	chains := map[string]string{} // chain names, keyed by backend list
	var views []nftables.SetElement
	for _, w := range p.Workloads {
		for _, s := range w.Services {
			if len(s.Backends) == 0 {
				continue // the filter chain rejects connections to this service
			}
			key := fmt.Sprint(s.Backends)
			if chains[key] == "" {
				chains[key] = fmt.Sprint("backends-", len(chains))
				balance(r, r.conn.AddChain(&nftables.Chain{Table: t, Name: chains[key]}), nil, s.Backends, 0)
			}
			for _, src := range w.Addresses {
				views = append(views, nftables.SetElement{Key: pair(src, s.Address), VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: chains[key]}})
			}
		}
	}
	view := r.set(&nftables.Set{Table: t, Name: "view", KeyType: pairType, IsMap: true, DataType: nftables.TypeVerdict}, views)
	pre := r.baseChain(t, "prerouting", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest)
	r.rule(pre, pairIn(view))
	for _, port := range p.Ports {
		match := slices.Concat(ipSrc.is(p.Pool.Gateway().AsSlice()), ipDst.is(p.Router().AsSlice()),
			protocol.is([]byte{protocolNumbers[port.Protocol]}), dstPort.is(binaryutil.BigEndian.PutUint16(uint16(port.Port))))
		balance(r, pre, match, port.Backends, port.Target)
	}
}

// balance adds rules that send each matching connection to a random backend. A port of 0 keeps the original one.
func balance(r *ruleset, c *nftables.Chain, match clause, backends []netip.Addr, port int) {
	for i, backend := range backends {
		chosen := field{&expr.Numgen{Register: 1, Modulus: uint32(len(backends) - i), Type: unix.NFT_NG_RANDOM}}.is(make([]byte, 4))
		nat := &expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1}
		target := clause{&expr.Immediate{Register: 1, Data: backend.AsSlice()}}
		if port != 0 {
			nat.RegProtoMin, target = 2, append(target, &expr.Immediate{Register: 2, Data: binaryutil.BigEndian.PutUint16(uint16(port))})
		}
		r.rule(c, match, chosen, target, clause{nat})
	}
}

// translateSources rewrites the source address to the router's address in the two cases where the response would
// otherwise bypass the router: a container that is its own backend, and connections from the host.
func translateSources(r *ruleset, t *nftables.Table, p *network.Plan) {
	var loops []nftables.SetElement
	for _, w := range p.Workloads {
		for _, addr := range w.Addresses {
			loops = append(loops, nftables.SetElement{Key: pair(addr, addr)})
		}
	}
	hairpin := r.set(&nftables.Set{Table: t, Name: "hairpin", KeyType: pairType}, loops)
	snat := clause{&expr.Immediate{Register: 1, Data: p.Router().AsSlice()}, &expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1}}
	post := r.baseChain(t, "postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource)
	r.rule(post, pairIn(hairpin), snat)
	r.rule(post, ipSrc.is(p.Pool.Gateway().AsSlice()), snat)
}

// filter forwards only between allowed pairs of addresses, and for published ports.
func filter(r *ruleset, t *nftables.Table, p *network.Plan) {
	var pairs []nftables.SetElement
	subnet, gateway := p.Pool.Subnet(p.Subnet), p.Pool.Gateway().AsSlice()
	for _, w := range p.Workloads {
		for _, addr := range w.Addresses {
			for _, other := range w.Allowed {
				pairs = append(pairs, nftables.SetElement{Key: pair(addr, other)})
				// Add the reverse direction, unless the other address is a container on this node, whose own workload
				// adds it.
				if !subnet.Contains(other) || other == p.Router() {
					pairs = append(pairs, nftables.SetElement{Key: pair(other, addr)})
				}
			}
		}
	}
	allowed := r.set(&nftables.Set{Table: t, Name: "allowed", KeyType: pairType}, pairs)
	forward := r.baseChain(t, forwardChain.Name, nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter)
	const syn, mssOption, portUnreachable = 0x02, 2, 3
	r.rule(forward, isTCP, tcpFlags.hasAny([]byte{syn}), clause{ // clamp the MSS to the route's MTU
		&expr.Rt{Register: 1, Key: expr.RtTCPMSS},
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 2, Size: 2},
		&expr.Exthdr{SourceRegister: 1, Op: expr.ExthdrOpTcpopt, Type: mssOption, Offset: 2, Len: 2}})
	rejectChallengeACKs(r, forward, p.Router())
	r.rule(forward, pairIn(allowed), allow)
	r.rule(forward, ipSrc.is(gateway), isTranslated, allow)
	r.rule(forward, ipDst.is(gateway), isTranslated, isEstablished, allow)
	r.rule(forward, ipSrc.within(subnet), isTCP, clause{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	r.rule(forward, ipSrc.within(subnet), clause{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: portUnreachable}})
	// Drop rather than reject, because another node may have applied a log entry before this node. That node's
	// container retransmits its packets, which are accepted once this node has applied the entry too.
	r.rule(forward, drop)
}

// translation is a destination NAT that a plan allows. port is 0 for a service address.
type translation struct {
	src, dst, backend netip.Addr
	port              uint16
}

type translations map[translation]bool

func translationsOf(p *network.Plan) translations {
	all := translations{}
	for _, w := range p.Workloads {
		for _, src := range w.Addresses {
			for _, s := range w.Services {
				for _, backend := range s.Backends {
					all[translation{src, s.Address, backend, 0}] = true
				}
			}
		}
	}
	for _, port := range p.Ports {
		for _, backend := range port.Backends {
			if port.Protocol == fsm.UDP {
				all[translation{p.Pool.Gateway(), p.Router(), backend, uint16(port.Port)}] = true
			}
		}
	}
	return all
}

// MatchConntrackFlow selects the translated UDP flows whose backend is no longer in the set.
func (t translations) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	if f.Forward.Protocol != unix.IPPROTO_UDP || f.Forward.DstIP.Equal(f.Reverse.SrcIP) {
		return false
	}
	src, _ := netip.AddrFromSlice(f.Forward.SrcIP.To4())
	dst, _ := netip.AddrFromSlice(f.Forward.DstIP.To4())
	backend, _ := netip.AddrFromSlice(f.Reverse.SrcIP.To4())
	return !t[translation{src, dst, backend, 0}] && !t[translation{src, dst, backend, f.Forward.DstPort}]
}

// expireFlows moves UDP flows off the backends that a plan has removed. Unlike a TCP connection, such a flow would stay
// with its backend for as long as the sender keeps sending. old is nil for the first plan.
func expireFlows(old, current *network.Plan) error {
	now, removed := translationsOf(current), old == nil
	if old != nil {
		for t := range translationsOf(old) {
			removed = removed || !now[t]
		}
	}
	if !removed {
		return nil
	}
	if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, now); err != nil {
		return fmt.Errorf("failed to delete stale UDP flows: %w", err)
	}
	return nil
}
