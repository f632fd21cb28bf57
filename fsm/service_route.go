package fsm

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// ServiceRoute is a route together with the child deployments that serve it.
type ServiceRoute struct {
	Route
	Children []string // IDs of the child deployments
}

// RoutesFor returns the routes of a parent that apply to a host, in order of precedence.
func (d *Deployment) RoutesFor(host string) (out []ServiceRoute) {
	for _, m := range d.Members {
		for _, r := range m.Routes {
			if r.Host == "" || r.Host == host || r.Host == WildcardFor(host) {
				out = append(out, ServiceRoute{r, m.Children()})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b ServiceRoute) int {
		return cmp.Or(cmp.Compare(specificity(b.Host), specificity(a.Host)), cmp.Compare(len(b.Path), len(a.Path)))
	})
	return out
}

// specificity ranks a route's host: a name takes precedence over a wildcard, and a wildcard over no host.
func specificity(host string) int {
	switch {
	case host == "":
		return 0
	case IsWildcard(host):
		return 1
	}
	return 2
}

// MatchesPath reports whether a decoded request path is below the route's prefix, both as it was sent and with its dot
// segments resolved. A service therefore never receives a path outside its prefix, whether or not it resolves dot
// segments itself.
func (r Route) MatchesPath(requested string) bool {
	below := func(p string) bool {
		rest, ok := strings.CutPrefix(p, r.Path)
		return ok && (rest == "" || rest[0] == '/')
	}
	return r.Path == "" || below(requested) && below(path.Clean(requested))
}
