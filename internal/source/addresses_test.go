package source

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"kontiki/errs"
)

// Whatever the cluster's settings, a deployment cannot reach the machines' link-local and metadata addresses.
func TestForbiddenAddresses(t *testing.T) {
	for _, bad := range []string{
		"169.254.169.254", "169.254.0.1", "fe80::1", "fe80::1%eth0", "febf::1", "fd00:ec2::254", "fd20:ce::254", "fd00:42::42",
		"100.100.100.200", "192.0.0.192", "168.63.129.16",
		"::ffff:169.254.169.254", "::ffff:a9fe:a9fe", "::ffff:100.100.100.200", "::169.254.169.254", // mapped and compatible
		"64:ff9b::169.254.169.254", "64:ff9b::a83f:8110", // translated
		"64:ff9b:1:a9fe:a9:fe00::", "64:ff9b:1:a9:fe:a9fe::", "64:ff9b:1::a9:fea9:fe00:0", "64:ff9b:1::169.254.169.254",
		"2002:a9fe:a9fe::1", "2001:0:102:304::5601:5601", "fd12::5efe:169.254.169.254", "2a00::200:5efe:a9fe:a9fe", // tunnels
	} {
		ip := netip.MustParseAddr(bad)
		for _, private := range []bool{false, true} {
			if refused := checkAllowed("x", ip, private); refused == nil || refused.Code != errs.Policy || strings.Contains(refused.Hint, "sources.private") {
				t.Errorf("%s, private networks allowed %t: %v", bad, private, refused)
			}
		}
		g := newGuard(network{exempt: func(netip.AddrPort) bool { return true }}, GitRules{Private: true})
		if err := g.admit("x", netip.AddrPortFrom(ip, 443).String()); errs.CodeOf(err) != errs.Policy || g.refusal() == nil {
			t.Errorf("%s is connected to: %v", bad, err)
		}
	}
	for _, good := range []string{"10.0.0.1", "192.168.1.1", "172.16.0.1", "127.0.0.1", "::1", "fd00::1", "fc00::169.254.169.254", "100.64.0.1",
		"64:ff9b::10.0.0.1", "64:ff9b:1::10.0.0.1", "::ffff:192.168.0.1", "2002:a00:1::1", "192.0.0.9", "8.8.8.8", "2606:4700::1111"} {
		if refused := checkAllowed("x", netip.MustParseAddr(good), true); refused != nil {
			t.Errorf("%s: %v", good, refused)
		}
	}
	for _, address := range []string{"https://169.254.169.254/latest", "ssh://git@[fe80::1]/x", "https://[64:ff9b::a9fe:a9fe]/x", "git@169.254.1.1:x"} {
		if err := CheckGit(address, "", GitRules{Private: true}); errs.CodeOf(err) != errs.Policy || errs.From(err).Field != "git.url" {
			t.Errorf("%s: %v", address, err)
		}
	}
}

// only lets a clone connect to the given servers. Any other address is checked as usual and recorded, but never dialed.
func only(servers ...*gitServer) (connect func(context.Context, *net.Dialer, string, string) (net.Conn, error), others func() []string) {
	var mu sync.Mutex
	var asked []string
	return func(ctx context.Context, d *net.Dialer, kind, address string) (net.Conn, error) {
			for _, s := range servers {
				if address == s.host() {
					return d.DialContext(ctx, kind, address)
				}
			}
			mu.Lock()
			defer mu.Unlock()
			asked = append(asked, address)
			return nil, errors.Join(d.Control(kind, address, nil), errors.New("the test connects to nothing else"))
		}, func() []string {
			mu.Lock()
			defer mu.Unlock()
			return asked
		}
}

func TestNoRedirectLeadsToALinkLocalAddress(t *testing.T) {
	s, next := newGitServer(t), newGitServer(t)
	const target = "https://169.254.169.254"
	s.on(func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, next.URL+r.URL.RequestURI(), http.StatusFound)
		return true
	})
	next.on(func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, target+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		return true
	})
	req := s.request(t, "x", "")
	req.network.roots.AddCert(next.Certificate())
	var others func() []string
	req.network.connect, others = only(s, next)
	refused(t, req, errs.Policy, "169.254.169.254, which is link-local", "is always blocked")
	if got := others(); len(got) != 1 || got[0] != "169.254.169.254:443" {
		t.Errorf("judged: %v", got)
	}
}

func TestNoLFSServerLeadsToALinkLocalAddress(t *testing.T) {
	s, store := newGitServer(t), newGitServer(t)
	oid, text := pointer("a large file")
	s.repo(t, "x.git").commit(map[string]string{"big.bin": text})
	l := &lfsStore{objects: map[string]string{oid: "a large file"}, serve: s, storage: store}
	s.on(l.handle)
	store.on(func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, "https://[fe80::1]"+r.URL.RequestURI(), http.StatusFound)
		return true
	})
	req := s.request(t, "x.git", "")
	req.LFS = true
	req.network.roots.AddCert(store.Certificate())
	var others func() []string
	req.network.connect, others = only(s, store)
	refused(t, req, errs.Policy, "fe80::1, which is link-local")
	if got := others(); len(got) != 1 {
		t.Errorf("judged: %v", got)
	}
}
