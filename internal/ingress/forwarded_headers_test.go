package ingress

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

// This checks the client information that applications receive, on this node and on another.
func TestClientsCannotForgeTheirAddress(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	here, there := w.deploy("shop", fsm.PhaseActive, "n1"), w.deploy("blog", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	n["n1"].site.add(here)
	n["n2"].site.add(there)
	for host, asked := range map[string]*site{shop + ":8080": n["n1"].site, "blog.kontiki.localhost:8080": n["n2"].site} {
		n["n1"].get(t, host, func(r *http.Request) {
			for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Ssl",
				"X-Real-Ip", "Forwarded", "X_Forwarded_For", "x-real_ip"} {
				r.Header[name] = []string{"evil"}
			}
			r.Header.Set("Connection", "X-Real-Ip, X-Forwarded-Port")
		})
		got := map[string]string{}
		for name, values := range asked.last().Header {
			if slices.Contains(values, "evil") {
				t.Errorf("%s: the application sees %s: %s", host, name, values)
			}
			if strings.HasPrefix(name, "X-") {
				got[name] = strings.Join(values, "|")
			}
		}
		if len(got) != 5 || got["X-Forwarded-For"] != "127.0.0.1" || got["X-Real-Ip"] != "127.0.0.1" || got["X-Forwarded-Port"] != "8080" ||
			got["X-Forwarded-Host"] != host || got["X-Forwarded-Proto"] != "http" {
			t.Errorf("%s: the application sees %v", host, got)
		}
	}
}

// A project may be assigned a host that is also used to access the dashboard.
func TestNoProjectGetsTheDashboardsCookie(t *testing.T) {
	w := newWorld(t, "n1")
	n := w.nodes("n1")
	n["n1"].site.add(w.deploy("shop", fsm.PhaseActive, "n1"))
	n["n1"].get(t, shop, func(r *http.Request) {
		r.Header["Cookie"] = []string{"a=1; kontiki-token=secret", "__Host-kontiki-token=secret; b=2"}
	})
	if got := n["n1"].site.last().Header.Get("Cookie"); got != "a=1; b=2" {
		t.Errorf("the application sees %q", got)
	}
}

func TestClientAddressBehindProxies(t *testing.T) {
	trusted := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	for _, tt := range []struct {
		name string
		from string
		h    http.Header
		want sender
	}{
		{"directly", "203.0.113.9:1", http.Header{"X-Forwarded-For": {"1.1.1.1"}}, sender{false, "203.0.113.9", "203.0.113.9", "a.org", "80", "http"}},
		{"one proxy", "10.0.0.1:1", http.Header{"X-Forwarded-For": {"203.0.113.9"}, "X-Forwarded-Proto": {"https"}},
			sender{true, "203.0.113.9, 10.0.0.1", "203.0.113.9", "a.org", "443", "https"}},
		{"two proxies, and a user who claims to be another", "10.0.0.1:1", http.Header{"X-Forwarded-For": {"1.1.1.1, 203.0.113.9", "10.0.0.2"}, "X-Forwarded-Port": {"8443"}},
			sender{true, "1.1.1.1, 203.0.113.9, 10.0.0.2, 10.0.0.1", "203.0.113.9", "a.org", "8443", "http"}},
		{"an address with a port", "10.0.0.1:1", http.Header{"X-Forwarded-For": {"[2001:db8::1]:99"}, "X-Forwarded-Host": {"b.org:81, c"}},
			sender{true, "[2001:db8::1]:99, 10.0.0.1", "2001:db8::1", "b.org:81", "81", "http"}},
		{"only X-Real-IP", "10.0.0.1:1", http.Header{"X-Real-Ip": {"203.0.113.9"}}, sender{true, "203.0.113.9, 10.0.0.1", "203.0.113.9", "a.org", "80", "http"}},
		{"nonsense", "10.0.0.1:1", http.Header{"X-Forwarded-For": {"unknown"}}, sender{true, "unknown, 10.0.0.1", "10.0.0.1", "a.org", "80", "http"}},
		{"nothing", "10.0.0.1:1", nil, sender{true, "10.0.0.1", "10.0.0.1", "a.org", "80", "http"}},
	} {
		if got := UserAddress(&http.Request{RemoteAddr: tt.from, Header: tt.h}, trusted); got != tt.want.user {
			t.Errorf("%s: the user is at %s, want %s", tt.name, got, tt.want.user)
		}
		if got := senderOf(&http.Request{RemoteAddr: tt.from, Host: "a.org", Header: tt.h}, trusted); got != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.name, got, tt.want)
		}
	}
}
