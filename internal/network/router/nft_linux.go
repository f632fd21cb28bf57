package router

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	mdnetlink "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// ruleset builds tables that replace their predecessors in one transaction.
type ruleset struct {
	conn  *nftables.Conn
	rules map[*nftables.Chain]int // number of rules by chain
	err   error
}

func newRuleset() (*ruleset, error) {
	conn, err := nftables.New(nftables.WithSockOptions(largeBuffers))
	return &ruleset{conn: conn, rules: map[*nftables.Chain]int{}}, err
}

// largeBuffers lets a socket send a whole transaction, and receive the kernel's copy of each rule. The library only estimates their size.
func largeBuffers(c *mdnetlink.Conn) error {
	const size = 64 << 20 // the size is an upper limit; no memory is allocated up front
	return errors.Join(c.SetWriteBuffer(size), c.SetReadBuffer(size))
}

// remove deletes a table if it exists.
func (r *ruleset) remove(t *nftables.Table) { r.conn.DelTable(r.conn.AddTable(t)) }

// table replaces a table with an empty one.
func (r *ruleset) table(family nftables.TableFamily, name string) *nftables.Table {
	t := &nftables.Table{Family: family, Name: name}
	r.remove(t)
	return r.conn.AddTable(t)
}

func (r *ruleset) baseChain(t *nftables.Table, name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority) *nftables.Chain {
	return r.conn.AddChain(&nftables.Chain{Table: t, Name: name, Type: kind, Hooknum: hook, Priority: &priority})
}

func (r *ruleset) rule(c *nftables.Chain, clauses ...clause) {
	r.rules[c]++
	r.conn.AddRule(&nftables.Rule{Table: c.Table, Chain: c, Exprs: slices.Concat(clauses...)})
}

func (r *ruleset) set(s *nftables.Set, elements []nftables.SetElement) *nftables.Set {
	r.err = errors.Join(r.err, r.conn.AddSet(s, nil))
	for chunk := range slices.Chunk(elements, 500) { // a netlink attribute holds at most 64 KiB
		r.err = errors.Join(r.err, r.conn.SetAddElements(s, chunk))
	}
	return s
}

func (r *ruleset) commit() error {
	if r.err == nil {
		r.err = r.conn.Flush()
	}
	if r.err != nil {
		return fmt.Errorf("failed to write the nftables rules: %w", r.err)
	}
	return nil
}

// countRules returns the number of rules that a chain has in the kernel; 0 if it does not exist.
func countRules(c *nftables.Chain) (int, error) {
	rules, err := new(nftables.Conn).GetRules(c.Table, c)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return 0, fmt.Errorf("failed to read the nftables rules: %w", err)
	}
	return len(rules), nil
}

// clause is one match or statement of a rule.
type clause = []expr.Any

// field is an expression that loads a packet field into the first register.
type field struct{ load expr.Any }

func header(base expr.PayloadBase, offset, size uint32) field {
	return field{&expr.Payload{DestRegister: 1, Base: base, Offset: offset, Len: size}}
}

var (
	etherDst  = header(expr.PayloadBaseLLHeader, 0, 6)
	etherSrc  = header(expr.PayloadBaseLLHeader, 6, 6)
	etherKind = header(expr.PayloadBaseLLHeader, 6, 2) // the prefix of etherSrc; see network.MAC
	etherType = header(expr.PayloadBaseLLHeader, 12, 2)
	arpSender = header(expr.PayloadBaseNetworkHeader, 8, 6) // sender's MAC address
	arpSrc    = header(expr.PayloadBaseNetworkHeader, 14, 4)
	arpDst    = header(expr.PayloadBaseNetworkHeader, 24, 4)
	ipSrc     = header(expr.PayloadBaseNetworkHeader, 12, 4)
	ipDst     = header(expr.PayloadBaseNetworkHeader, 16, 4)
	dstPort   = header(expr.PayloadBaseTransportHeader, 2, 2)
	tcpFlags  = header(expr.PayloadBaseTransportHeader, 13, 1)
	protocol  = field{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}}
	inName    = field{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}}
	outName   = field{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}}
	ctState   = field{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}}
	ctStatus  = field{&expr.Ct{Key: expr.CtKeySTATUS, Register: 1}}
)

func (f field) is(value []byte) clause {
	return clause{f.load, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}}
}

func (f field) isNot(value []byte) clause {
	return clause{f.load, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: value}}
}

func (f field) masked(mask []byte, op expr.CmpOp, value []byte) clause {
	return clause{f.load, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(mask)), Mask: mask, Xor: make([]byte, len(mask))},
		&expr.Cmp{Op: op, Register: 1, Data: value}}
}

// hasPrefix matches if the first bits of the field equal those of value. The other bits of value must be zero.
func (f field) hasPrefix(value []byte, bits int) clause {
	mask := make([]byte, len(value))
	copy(mask, net.CIDRMask(bits, 128))
	return f.masked(mask, expr.CmpOpEq, value)
}

func (f field) within(p netip.Prefix) clause { return f.hasPrefix(p.Addr().AsSlice(), p.Bits()) }

func (f field) hasAny(bits []byte) clause {
	return f.masked(bits, expr.CmpOpNeq, make([]byte, len(bits)))
}

func (f field) in(s *nftables.Set) clause {
	return clause{f.load, &expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID}}
}

// pairType is the key of sets that hold a source and a destination address.
var pairType = nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeIPAddr)

func pair(src, dst netip.Addr) []byte { return append(src.AsSlice(), dst.AsSlice()...) }

// pairIn matches if the packet's addresses are in the set. With a verdict map, it applies the verdict.
func pairIn(s *nftables.Set) clause {
	return clause{header(expr.PayloadBaseNetworkHeader, 12, 8).load, // load the source and destination addresses, which are adjacent
		&expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID, IsDestRegSet: s.IsMap}}
}

func interfaceName(name string) []byte { return append([]byte(name), 0) }

const statusDNAT = 1 << 5 // IPS_DST_NAT

var (
	isARP         = etherType.is(binaryutil.BigEndian.PutUint16(unix.ETH_P_ARP))
	isIPv4        = etherType.is(binaryutil.BigEndian.PutUint16(unix.ETH_P_IP))
	isTCP         = protocol.is([]byte{unix.IPPROTO_TCP})
	isEstablished = ctState.hasAny(binaryutil.NativeEndian.PutUint32(expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED))
	isTranslated  = ctStatus.hasAny(binaryutil.NativeEndian.PutUint32(statusDNAT))

	allow = clause{&expr.Verdict{Kind: expr.VerdictAccept}}
	drop  = clause{&expr.Verdict{Kind: expr.VerdictDrop}}
)
