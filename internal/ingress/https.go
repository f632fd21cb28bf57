package ingress

import (
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// challengePath is below which certificate authorities look whether a host is the cluster's. They do that over plain HTTP.
const challengePath = "/.well-known/acme-challenge/"

// insist has a user come over HTTPS, where the host is served that way, and reports whether it has answered.
func (g *Ingress) insist(w http.ResponseWriter, r *http.Request, to *place, by sender) bool {
	if by.scheme == schemeHTTPS || to.https == fsm.HTTPSOff {
		return false
	}
	challenge := strings.HasPrefix(r.URL.Path, challengePath)
	if origin, ok := g.secureOrigin(to, by.host); ok && !challenge {
		lead(w, r, origin)
		return true
	}
	switch {
	case to.https != fsm.HTTPSOnly, to.api && isLocal(by.user):
		return false
	case challenge:
		refuse(w, r, errs.New(errs.NotFound, "no certificate is being ordered with this token").WithHint("see what is ordered: kontiki certificates"))
	case to.api:
		refuse(w, r, errs.New(errs.Unavailable, "the API is served over HTTPS only, and there is no certificate for %q", to.name).
			WithHint("see what is ordered: kontiki certificates"))
	default:
		refuse(w, r, errs.New(errs.Unavailable, "project %q is served over HTTPS only, and there is no certificate for %q", to.Project, to.name).
			WithHint("see what is ordered: kontiki certificates"))
	}
	return true
}

// secureOrigin gives where a host is served over HTTPS, as https://host:port; false while that would fail. host is how the user gave it.
func (g *Ingress) secureOrigin(to *place, host string) (string, bool) {
	name, until := to.name, to.until
	if given, _, _ := strings.Cut(host, ":"); given != name {
		if shown, ok := normalize(host); ok && shown != name { // a trusted proxy has asked for it by another name
			name, until = shown, certified(g.cfg.States.State(), shown)
		}
	}
	if until <= fsm.Now() {
		return "", false
	}
	port := g.cfg.States.State().Settings().HTTPSPort
	if port == 0 && portOf(host, schemeHTTP) != "80" {
		if g.cfg.TLSPort != nil {
			port = g.cfg.TLSPort()
		}
		if port == 0 {
			return "", false
		}
	}
	if port == 0 || port == 443 {
		return schemeHTTPS + "://" + name, true
	}
	return schemeHTTPS + "://" + net.JoinHostPort(name, strconv.Itoa(port)), true
}

// lead redirects to the same path elsewhere, for good. The answer is not kept, so that operators can take back what it comes from.
func lead(w http.ResponseWriter, r *http.Request, origin string) {
	w.Header().Set("Cache-Control", "no-store")
	path := r.URL.RequestURI()
	if !strings.HasPrefix(path, "/") {
		path = "/"
	}
	http.Redirect(w, r, origin+path, http.StatusPermanentRedirect)
}

// leadOn leads a user of a host below a former base domain to where that is now, over HTTPS where it will come to that anyway.
func (g *Ingress) leadOn(w http.ResponseWriter, r *http.Request, moved string, by sender) {
	host := moved
	if port := portOf(by.host, by.scheme); port != portOf("", by.scheme) {
		host = net.JoinHostPort(moved, port)
	}
	to, _ := g.place(moved)
	if origin, ok := g.secureOrigin(to, host); ok && by.scheme == schemeHTTP && to.https != fsm.HTTPSOff {
		lead(w, r, origin)
		return
	}
	lead(w, r, by.scheme+"://"+host)
}

// isLocal reports whether an address is this machine's own.
func isLocal(addr string) bool {
	ip, err := netip.ParseAddr(addr)
	return err == nil && ip.Unmap().IsLoopback()
}
