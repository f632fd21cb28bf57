package ingress

import (
	"net"
	"net/http"
	"testing"

	"github.com/pires/go-proxyproto"

	"kontiki/fsm"
)

// through starts connections with a PROXY protocol header, like a load balancer that forwards for a client at
// 203.0.113.9.
func through(version byte) func(net.Conn) error {
	return func(c net.Conn) error {
		h := proxyproto.Header{Version: version, Command: proxyproto.PROXY, TransportProtocol: proxyproto.TCPv4,
			SourceAddr: &net.TCPAddr{IP: net.IPv4(203, 0, 113, 9), Port: 4711}, DestinationAddr: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 443}}
		_, err := h.WriteTo(c)
		return err
	}
}

func TestATrustedLoadBalancerPassesConnectionsOn(t *testing.T) {
	w := level5(t, "n1")
	id := w.deploy("shop", fsm.PhaseActive, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	plain, secure := n.listen(t, "127.0.0.0/8")
	for scheme, addr := range map[string]string{"http": plain, "https": secure} {
		for _, version := range []byte{1, 2} {
			res := browse(t, browser(t, addr, nil, through(version)), scheme+"://"+shop+"/", "X-Forwarded-For", "6.6.6.6", "X-Forwarded-Proto", "https")
			h := n.site.last().Header
			if res.StatusCode != http.StatusOK || h.Get("X-Forwarded-For") != "203.0.113.9" || h.Get("X-Real-Ip") != "203.0.113.9" || h.Get("X-Forwarded-Proto") != scheme {
				t.Errorf("%s, version %d: answered %s; the application sees %v", scheme, version, res.Status, h)
			}
		}
		if res := browse(t, browser(t, addr, nil), scheme+"://"+shop+"/"); res.StatusCode != http.StatusOK || n.site.last().Header.Get("X-Real-Ip") != "127.0.0.1" {
			t.Errorf("%s: one that does not say whose the connection is: %s, %v", scheme, res.Status, n.site.last().Header)
		}
	}
}

func TestOnlyTrustedProxiesSetTheClientAddress(t *testing.T) {
	w := level5(t, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(w.deploy("shop", fsm.PhaseActive, "n1"))
	plain, secure := n.listen(t, "10.0.0.0/8")
	for scheme, addr := range map[string]string{"http": plain, "https": secure} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, scheme+"://"+shop+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := browser(t, addr, nil, through(1)).Do(r)
		if err == nil {
			_ = res.Body.Close()
		}
		if err == nil && res.StatusCode != http.StatusBadRequest || n.site.count() != 0 {
			t.Errorf("%s: answered %v, %v", scheme, res, err)
		}
	}
}
