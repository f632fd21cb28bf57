package ingress

import (
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/pires/go-proxyproto"
)

// headerWithin is how long a proxy may take to say whom it connects.
const headerWithin = 10 * time.Second

// Listener gives a listener for users. Load balancers that pass TCP connections on tell by the PROXY protocol, versions 1 and 2, whose they
// are: trusted ones are believed, and may leave it out. Nobody else is asked. Its server should have ConnContext.
func Listener(l net.Listener, trusted []netip.Prefix) net.Listener {
	l = joining{l}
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

// Protocols are those in which users are answered: HTTP/1.1 and HTTP/2, the latter also without TLS to load balancers that end it.
func Protocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}
