package ingress

import (
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/pires/go-proxyproto"
)

// headerWithin is the timeout for reading a PROXY protocol header.
const headerWithin = 10 * time.Second

// Listener wraps a listener for user traffic. It accepts an optional PROXY protocol header (version 1 or 2) from
// trusted addresses only. The server should use ConnContext.
func Listener(l net.Listener, trusted []netip.Prefix) net.Listener {
	l = Coalescing(l)
	if len(trusted) == 0 {
		return l
	}
	return &proxyproto.Listener{Listener: l, ReadHeaderTimeout: headerWithin, ConnPolicy: func(o proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
		if host, _, err := net.SplitHostPort(o.Upstream.String()); err == nil && within(trusted, host) {
			return proxyproto.USE, nil
		}
		return proxyproto.SKIP, nil
	}}
}

// Protocols returns the protocols served to clients: HTTP/1.1 and HTTP/2, including unencrypted HTTP/2 for load
// balancers that terminate TLS.
func Protocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}
