package ingress

import (
	"cmp"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

const (
	schemeHTTP  = "http"
	schemeHTTPS = "https"
)

// forwarded are the headers from which applications learn who asks, and for what. We set all of them.
var forwarded = []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Real-Ip"}

// sender is who sent a request and what he asked for, behind the proxies that are trusted.
type sender struct {
	trusted bool   // the request came through such a proxy
	chain   string // the addresses that it came from, the user's first
	user    string // the user's address
	host    string // as the user gave it, with the port if there was one
	port    string
	scheme  string // schemeHTTP or schemeHTTPS
}

// senderOf finds out who sent a request. What anybody but a trusted proxy says of that is not believed.
func senderOf(r *http.Request, trusted []netip.Prefix) sender {
	addr, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		addr = r.RemoteAddr
	}
	s := sender{chain: addr, user: addr, host: r.Host, scheme: schemeHTTP}
	if r.TLS != nil {
		s.scheme = schemeHTTPS
	}
	if within(trusted, addr) {
		s.behind(r.Header, trusted)
	}
	if s.port == "" {
		s.port = portOf(s.host, s.scheme)
	}
	return s
}

// UserAddress gives the address that a request was sent from, behind the proxies that are trusted.
func UserAddress(r *http.Request, trusted []netip.Prefix) string { return senderOf(r, trusted).user }

// behind continues what a trusted proxy says.
func (s *sender) behind(h http.Header, trusted []netip.Prefix) {
	s.trusted = true
	before := h["X-Forwarded-For"]
	if len(before) == 0 {
		before = h["X-Real-Ip"]
	}
	s.chain = strings.Join(append(slices.Clone(before), s.chain), ", ")
	s.user = userIn(before, s.user, trusted)
	s.host = cmp.Or(first(h.Get("X-Forwarded-Host")), s.host)
	s.port = first(h.Get("X-Forwarded-Port"))
	switch proto := first(h.Get("X-Forwarded-Proto")); {
	case strings.EqualFold(proto, schemeHTTPS), strings.EqualFold(proto, "wss"):
		s.scheme = schemeHTTPS
	case proto != "":
		s.scheme = schemeHTTP
	}
}

// userIn gives the address that the nearest trusted proxies were reached from: the last one that is not theirs. Anybody can have written
// what stands before that.
func userIn(before []string, proxy string, trusted []netip.Prefix) string {
	all := strings.Split(strings.Join(before, ","), ",")
	for _, text := range slices.Backward(all) {
		ip, ok := ipOf(strings.TrimSpace(text))
		if !ok {
			return proxy
		}
		proxy = ip
		if !within(trusted, ip) {
			return ip
		}
	}
	return proxy
}

// ipOf gives an IP address without the port that some proxies write with it.
func ipOf(text string) (string, bool) {
	if at, err := netip.ParseAddrPort(text); err == nil {
		return at.Addr().String(), true
	}
	ip, err := netip.ParseAddr(strings.Trim(text, "[]"))
	return ip.String(), err == nil
}

// first gives the first part of a list: each proxy on the way may have added one.
func first(list string) string {
	one, _, _ := strings.Cut(list, ",")
	return strings.TrimSpace(one)
}

// portOf gives the port that a user has connected to.
func portOf(host, scheme string) string {
	if i := strings.LastIndexByte(host, ':'); i >= 0 && !strings.HasSuffix(host, "]") && host[i+1:] != "" {
		return host[i+1:]
	}
	if scheme == schemeHTTPS {
		return "443"
	}
	return "80"
}

// userRequest gives the request as applications may see it: without headers that only nodes may set, and with those set by us that say
// who asks. The headers are changed in place: they are the request's own, and nobody reads them again.
func userRequest(r *http.Request, by sender) *http.Request {
	if r.Header == nil {
		r.Header = http.Header{}
	}
	for name := range r.Header {
		if isOwn(name) || saysWho(name, by.trusted) {
			delete(r.Header, name)
		}
	}
	if cookies := r.Header["Cookie"]; len(cookies) > 0 && strings.Contains(strings.Join(cookies, ";"), dashboardToken) {
		withoutToken(r)
	}
	values := [...]string{by.chain, by.host, by.scheme, by.port, by.user}
	for i, name := range forwarded {
		r.Header[name] = values[i : i+1 : i+1]
	}
	if r.Body == http.NoBody {
		return r
	}
	out := r.WithContext(r.Context()) // the server looks at the body that it gave
	if r.ContentLength == 0 {
		out.Body = http.NoBody // over HTTP/2 a request without a body has one that is empty
	}
	return out
}

// dashboardToken ends the names of the cookies that package page keeps the user's API token in. Browsers send the cookies of a host to all
// of its ports, so a project that is given the host of somebody's dashboard would get them.
const dashboardToken = "kontiki-token"

func withoutToken(r *http.Request) {
	all := r.Cookies()
	r.Header.Del("Cookie")
	for _, c := range all {
		if !strings.HasSuffix(c.Name, dashboardToken) {
			r.AddCookie(c)
		}
	}
}

// saysWho reports whether a header is one by which proxies say who asks and how. Programs that read headers as variables, as CGI gives
// them, take an underscore for a dash, so such a name is never a proxy's.
func saysWho(name string, trusted bool) bool {
	if len(name) < len("Forwarded") || name[0] != 'X' && name[0] != 'F' {
		return false
	}
	plain := name
	if strings.Contains(name, "_") {
		plain, trusted = http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-")), false
	}
	return plain == "Forwarded" || !trusted && (strings.HasPrefix(plain, "X-Forwarded") || plain == "X-Real-Ip")
}

// within reports whether an IP address is in one of the networks.
func within(networks []netip.Prefix, addr string) bool {
	if len(networks) == 0 {
		return false
	}
	ip, err := netip.ParseAddr(addr)
	ip = ip.Unmap().WithZone("")
	return err == nil && slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(ip) })
}

func isOwn(name string) bool {
	return len(name) >= len(headerPrefix) && name[0]|0x20 == 'k' && strings.EqualFold(name[:len(headerPrefix)], headerPrefix)
}

// withoutOwn gives a copy of the headers without Kontiki's. The values are shared: they are replaced, never changed.
func withoutOwn(h http.Header) http.Header {
	c := maps.Clone(h)
	if c == nil {
		return http.Header{}
	}
	maps.DeleteFunc(c, func(name string, _ []string) bool { return isOwn(name) })
	return c
}
