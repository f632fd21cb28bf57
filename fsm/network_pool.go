package fsm

import (
	"math/bits"
	"net/netip"

	"kontiki/errs"
)

// Pool is the address range of the project networks: a private IPv4 /16. Its first /22 holds the gateway, the next 47 hold
// the subnets of nodes, and its last quarter holds the addresses of services.
type Pool struct{ prefix netip.Prefix }

// Offset is an address relative to the pool. The state stores offsets, so that an unused pool can be changed.
type Offset uint16

// MaxNetworkNodes is the number of nodes that get a /22 each. From Level9 on, further nodes get part of another's; see Subnet.
const MaxNetworkNodes = 47

const (
	subnetBits   = 22
	subnetSize   = 1 << (32 - subnetBits)
	firstService = (MaxNetworkNodes+1)*subnetSize + 1
	lastService  = 1<<16 - 2
)

// ParsePool parses a pool such as 10.210.0.0/16.
func ParsePool(s string) (Pool, error) {
	p, err := netip.ParsePrefix(s)
	shared := netip.MustParsePrefix("100.64.0.0/10") // RFC 6598
	if err != nil || !p.Addr().Is4() || p.Bits() != 16 || p != p.Masked() || !p.Addr().IsPrivate() && !shared.Contains(p.Addr()) {
		return Pool{}, errs.New(errs.Invalid, "%q is not a private IPv4 range with a /16 prefix", clip(s)).WithField("network_pool").
			WithHint("use a range that no node has a route to, such as 10.210.0.0/16")
	}
	return Pool{p}, nil
}

// MarshalText implements encoding.TextMarshaler.
func (p Pool) MarshalText() ([]byte, error) { return p.prefix.MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Pool) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePool(string(text))
	return err
}

// String returns the pool in CIDR notation.
func (p Pool) String() string { return p.prefix.String() }

// Prefix returns the whole pool.
func (p Pool) Prefix() netip.Prefix { return p.prefix }

// Addr returns the address at an offset.
func (p Pool) Addr(o Offset) netip.Addr {
	a := p.prefix.Addr().As4()
	a[2], a[3] = byte(o>>8), byte(o)
	return netip.AddrFrom4(a)
}

// Gateway returns the host's address on the bridge. It is the same on every engine.
func (p Pool) Gateway() netip.Addr { return p.Addr(1) }

// Subnet returns a node's address range.
func (p Pool) Subnet(s Subnet) netip.Prefix {
	return netip.PrefixFrom(p.Addr(s.First()), 32-bits.Len(uint(s.size()-1)))
}

// Router returns the address of a node's router, the first of its subnet.
func (p Pool) Router(s Subnet) netip.Addr { return p.Subnet(s).Addr().Next() }

// nextFree returns the first free number in [first, last] after cursor, wrapping around, so that a released number is
// reused as late as possible.
func nextFree[N ~int | ~uint16](cursor, first, last N, used map[N]bool) (N, bool) {
	for range int(last-first) + 1 {
		if cursor++; cursor < first || cursor > last {
			cursor = first
		}
		if !used[cursor] {
			return cursor, true
		}
	}
	return 0, false
}
