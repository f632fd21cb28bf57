package rules

import (
	"net/http"
	"net/netip"
	"slices"

	"kontiki/fsm"
)

// Rules are the compiled rules of a deployment.
type Rules struct {
	redirects []redirect
	headers   []headerRule
	access    []access // a request must pass every set of access rules
}

// New returns the rules of a deployment. A request must pass the deployment's access rules and any additional access
// rules passed to New.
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
		r.headers = append(r.headers, privateCaching)
	}
	for _, x := range e.Headers {
		r.headers = append(r.headers, newHeaderRule(x))
	}
	return r
}

// Apply redirects or rejects a request if the rules require it, and reports whether it has responded. host and client
// are those of the original request, as seen through trusted proxies.
//
// An accepted password is removed from the request's headers, so the caller must own them. Whole-host redirects come
// before authentication, so that a browser prompts only once. Other redirects come after it, because their targets may
// be private.
func (r *Rules) Apply(w http.ResponseWriter, req *http.Request, host string, client netip.Addr) bool {
	status, to, early := r.redirect(req, bareHost(host))
	if !early && !admitsAll(r.access, w, req, bareHost(host), client) {
		return true
	}
	if to != "" {
		lead(w, status, to)
	}
	return to != ""
}

// redirect returns the target of the first matching redirect, or "". early reports whether it redirects a whole host.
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
			return x.status, to, x.redirectsAll()
		}
	}
	return 0, "", false
}

// Headers returns a response writer that applies the header rules.
func (r *Rules) Headers(w http.ResponseWriter, req *http.Request) http.ResponseWriter {
	return withHeaders(w, r.headers, "", req)
}
