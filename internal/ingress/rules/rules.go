package rules

import (
	"net/http"
	"net/netip"
	"slices"

	"kontiki/fsm"
)

// Rules are a version's, ready for use.
type Rules struct {
	redirects []redirect
	headers   []headerRule
	access    []access // a request must pass all of them
}

// New returns the rules of a deployment. A request must pass its access rules and all further ones.
func New(e fsm.Edge, further ...fsm.Access) *Rules {
	r := &Rules{}
	for _, a := range append(slices.Clip(further), e.Access) {
		if a.Restricted() {
			r.access = append(r.access, newAccess(a))
		}
	}
	for _, x := range e.Redirects {
		r.redirects = append(r.redirects, newRedirect(x))
	}
	if len(r.access) > 0 {
		r.headers = append(r.headers, onlyTheirs)
	}
	for _, x := range e.Headers {
		r.headers = append(r.headers, newHeaderRule(x))
	}
	return r
}

// Answer answers a request that the version does not get: one that is redirected or refused. host is the one that the user asked for,
// client whoever asks, behind trusted proxies. It reports whether it has answered.
//
// A password that was for this access is taken out of the request's headers, so they must be the caller's own. What leads a whole host
// elsewhere comes before the password, which a browser would have to be told once for each host; other redirects come after it, for
// where they lead is not everybody's business.
func (r *Rules) Answer(w http.ResponseWriter, req *http.Request, host string, client netip.Addr) bool {
	status, to, early := r.redirect(req, bareHost(host))
	if !early && !admitsAll(r.access, w, req, bareHost(host), client) {
		return true
	}
	if to != "" {
		lead(w, status, to)
	}
	return to != ""
}

// redirect gives where the first redirect that matches leads, and whether it leads a whole host there; "" for nowhere.
func (r *Rules) redirect(req *http.Request, host string) (status int, to string, early bool) {
	if len(r.redirects) == 0 {
		return 0, "", false
	}
	path := pathOf(req)
	for _, x := range r.redirects {
		found, ok := x.from.match(host, path)
		if !ok {
			continue
		}
		if to, elsewhere := x.location(req, host, path, found); elsewhere {
			return x.status, to, x.everything()
		}
	}
	return 0, "", false
}

// Headers gives the writer for the version's answer, which sets the headers that the rules say.
func (r *Rules) Headers(w http.ResponseWriter, req *http.Request) http.ResponseWriter {
	return withHeaders(w, r.headers, "", req)
}
