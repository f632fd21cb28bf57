package source

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/netguard"
)

// connectTimeout is the timeout for connecting, and again for the TLS or SSH handshake.
const connectTimeout = 15 * time.Second

func checkAllowed(host string, ip netip.Addr, private bool) *errs.Error {
	return netguard.CheckAddress("git server "+host, ip, private)
}

// network is how a clone reaches servers. The zero value uses the real network.
type network struct {
	resolver *net.Resolver
	roots    *x509.CertPool
	exempt   func(netip.AddrPort) bool // addresses that need not be public
	connect  func(ctx context.Context, d *net.Dialer, kind, address string) (net.Conn, error)
}

// guard dials all connections of one clone. It rejects forbidden addresses and limits the bytes received.
type guard struct {
	network
	private bool
	left    atomic.Int64
	limit   int64

	mu    sync.Mutex
	fault error // the first rejection, kept because libraries may wrap or drop it
}

func newGuard(n network, rules GitRules) *guard {
	g := &guard{network: n, private: rules.Private, limit: rules.Limit}
	if g.limit <= 0 {
		g.limit = DefaultLimits.Bytes
	}
	g.left.Store(g.limit)
	return g
}

// reject records err if it is the first rejection, and returns it.
func (g *guard) reject(err error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.fault = cmp.Or(g.fault, err)
	return err
}

func (g *guard) refusal() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fault
}

// dial connects directly, without a proxy, to an allowed address.
func (g *guard) dial(ctx context.Context, kind, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("failed to connect to %q: %w", address, err)
	}
	d := net.Dialer{Timeout: connectTimeout, Resolver: g.resolver, Control: func(_, resolved string, _ syscall.RawConn) error {
		return g.admit(host, resolved)
	}}
	connect := g.connect
	if connect == nil {
		connect = func(ctx context.Context, d *net.Dialer, kind, address string) (net.Conn, error) {
			return d.DialContext(ctx, kind, address)
		}
	}
	conn, err := connect(ctx, &d, kind, address)
	if err != nil {
		return nil, err
	}
	return &meteredConn{Conn: conn, guard: g}, nil
}

// admit checks the resolved address just before connecting.
func (g *guard) admit(host, resolved string) error {
	at, err := netip.ParseAddrPort(resolved)
	if err != nil {
		return g.reject(fmt.Errorf("failed to connect to %s: invalid address %q: %w", host, resolved, err))
	}
	if refused := checkAllowed(host, at.Addr(), g.private || g.exempt != nil && g.exempt(at)); refused != nil {
		return g.reject(refused)
	}
	return nil
}

// countBytes counts received bytes against the limit.
func (g *guard) countBytes(n int) error {
	if g.left.Add(-int64(n)) < 0 {
		return g.reject(tooLarge("the repository download exceeds %s", g.limit))
	}
	return nil
}

func (g *guard) received() int64 { return g.limit - g.left.Load() }

func tooLarge(format string, limit int64) error {
	return errs.New(errs.TooLarge, format, bytesize.Format(limit)).
		WithHint("an administrator can change the limit: kontiki settings set sources.limit=<bytes>")
}

type meteredConn struct {
	net.Conn
	guard *guard
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if over := c.guard.countBytes(n); over != nil {
		return n, over
	}
	return n, err
}
