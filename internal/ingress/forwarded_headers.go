package ingress

import (
	"cmp"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"kontiki/internal/ingress/proxy"
)

const (
	schemeHTTP  = "http"
	schemeHTTPS = "https"
)

// sender describes the client and its original request, as seen through trusted proxies.
type sender struct {
	trusted bool   // whether the request came through a trusted proxy
	chain   string // X-Forwarded-For value, the client first
	user    string // the client's IP address
	host    string // as sent by the client, with any port
	port    string
	scheme  string // schemeHTTP or schemeHTTPS
}

// senderOf identifies the client. Forwarding headers count only if they come from a trusted proxy.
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

// UserAddress returns the client's IP address, as seen through trusted proxies.
func UserAddress(r *http.Request, trusted []netip.Prefix) string { return senderOf(r, trusted).user }

// behind applies the forwarding headers of a trusted proxy.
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

// userIn returns the last address in the chain that is not a trusted proxy. Earlier entries can be forged.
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

// ipOf parses an IP address, dropping the port that some proxies append.
func ipOf(text string) (string, bool) {
	if at, err := netip.ParseAddrPort(text); err == nil {
		return at.Addr().String(), true
	}
	ip, err := netip.ParseAddr(strings.Trim(text, "[]"))
	return ip.String(), err == nil
}

// first returns the first element of a comma-separated list, to which each proxy may have appended.
func first(list string) string {
	one, _, _ := strings.Cut(list, ",")
	return strings.TrimSpace(one)
}

// portOf returns the port that the client connected to.
func portOf(host, scheme string) string {
	if i := strings.LastIndexByte(host, ':'); i >= 0 && !strings.HasSuffix(host, "]") && host[i+1:] != "" {
		return host[i+1:]
	}
	if scheme == schemeHTTPS {
		return "443"
	}
	return "80"
}

// userRequest prepares a request for the application: it strips internal headers and sets the forwarding headers. The
// headers are modified in place, because nothing else reads them afterwards.
func userRequest(r *http.Request, by sender) *http.Request {
	if r.Header == nil {
		r.Header = http.Header{}
	}
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool { return isOwn(name) || isForwardingHeader(name, by.trusted) })
	if cookies := r.Header["Cookie"]; len(cookies) > 0 && strings.Contains(strings.Join(cookies, ";"), dashboardToken) {
		withoutToken(r)
	}
	values := [...]string{by.chain, by.host, by.scheme, by.port, by.user}
	for i, name := range proxy.ForwardedHeaders {
		r.Header[name] = values[i : i+1 : i+1]
	}
	if r.Body == http.NoBody {
		return r
	}
	out := r.WithContext(r.Context()) // copy the request, because its Body is replaced later and net/http still inspects the original Body
	if r.ContentLength == 0 {
		out.Body = http.NoBody // HTTP/2 uses an empty body instead of NoBody
	}
	return out
}

// dashboardToken is the name suffix of the dashboard's session cookies. Browsers send a host's cookies to all of its
// ports, so a project on the same host as a dashboard would otherwise receive them.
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

// isForwardingHeader reports whether a header is a forwarding header that must be stripped. CGI-style applications treat
// underscores as dashes, so names with underscores are never trusted.
func isForwardingHeader(name string, trusted bool) bool {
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

// withoutOwn returns a copy of the headers without Kontiki's internal headers. The value slices are shared and must not
// be modified.
func withoutOwn(h http.Header) http.Header {
	c := maps.Clone(h)
	if c == nil {
		return http.Header{}
	}
	maps.DeleteFunc(c, func(name string, _ []string) bool { return isOwn(name) })
	return c
}
