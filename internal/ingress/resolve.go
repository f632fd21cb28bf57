package ingress

import (
	"strconv"
	"strings"

	"kontiki/fsm"
)

// maxHost is the longest host name that is looked up, in bytes; DNS allows no longer one.
const maxHost = 253

// Route is the destination of a host.
type Route struct {
	Project    string   // name
	Deployment string   // ID of the serving deployment; "" if there is none
	Instances  []string // IDs of the nodes with a replica: ready nodes first, each group sorted
	Ready      int      // number of leading Instances on ready nodes
	OnDemand   bool     // a replaced deployment that runs only while requested; without Instances it must be started
	Drains     bool     // its containers are stopping, so a missing one will soon leave Instances
}

// Resolve returns the route of a host, ignoring the port, a trailing dot and letter case. These hosts have routes:
//
//	<project>.<base domain>                   the project's live deployment
//	a project domain or customer domain       the same
//	<deployment ID>--<project>.<base domain>  that deployment, while it is routable or can be started again
//	d<number>--<project>.<base domain>        the same for the project's deployment of that number
//
// For any other host it returns false, and a route that names only the project, if there is one.
func Resolve(s *fsm.State, host string) (Route, bool) {
	host, ok := normalize(host)
	if !ok {
		return Route{}, false
	}
	label, below := strings.CutSuffix(host, "."+s.Settings().BaseDomain)
	if !below || strings.Contains(label, ".") {
		return activeRoute(s, s.ProjectOfHost(host))
	}
	if name, project, release := strings.Cut(label, "--"); release {
		return releaseRoute(s, s.Project(project), name)
	}
	return activeRoute(s, s.Project(label))
}

// normalize returns the lower-case name without port or trailing dot, and whether it is a valid host name.
func normalize(host string) (string, bool) {
	if name, port, found := strings.Cut(host, ":"); found {
		if _, err := strconv.ParseUint(port, 10, 16); err != nil && port != "" {
			return "", false
		}
		host = name
	}
	host = strings.TrimSuffix(host, ".")
	if host == "" || len(host) > maxHost {
		return "", false
	}
	for _, c := range []byte(host) { // check first: lower-casing maps some non-ASCII letters to ASCII
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '.' {
			return "", false
		}
	}
	return strings.ToLower(host), true
}

func activeRoute(s *fsm.State, p *fsm.Project) (Route, bool) {
	if p == nil {
		return Route{}, false
	}
	d := s.ActiveOf(p)
	if d == nil {
		return Route{Project: p.Name}, false
	}
	return routeTo(s, d), true
}

func releaseRoute(s *fsm.State, p *fsm.Project, name string) (Route, bool) {
	if p == nil {
		return Route{}, false
	}
	d := findRelease(s, p.Name, name)
	if d == nil || d.Project != p.Name || !d.Routable() && !s.StartsOnDemand(d) {
		return Route{Project: p.Name}, false
	}
	return routeTo(s, d), true
}

// findRelease finds a deployment by its ID in lower case, or by "d" and its number without leading zeros.
func findRelease(s *fsm.State, project, name string) *fsm.Deployment {
	digits, numbered := strings.CutPrefix(name, "d")
	if !numbered {
		return s.Deployment(strings.ToUpper(name))
	}
	n, err := strconv.ParseUint(digits, 10, 63)
	if err != nil || n == 0 || digits[0] == '0' {
		return nil
	}
	for d := range s.DeploymentsOf(project, n+1) {
		if d.Number == n {
			return d
		}
		break
	}
	return nil
}

func routeTo(s *fsm.State, d *fsm.Deployment) Route {
	asleep := s.StartsOnDemand(d) && !d.OnDemand()
	r := Route{Project: d.Project, Deployment: d.ID, Instances: make([]string, 0, len(d.Instances)), OnDemand: d.OnDemand(), Drains: asleep}
	for _, i := range d.Instances {
		if n := s.Node(i.Node); n != nil && n.State == fsm.NodeReady {
			r.Instances = append(r.Instances, i.Node)
		}
	}
	r.Ready = len(r.Instances)
	if r.Ready == 0 && (asleep || d.OnDemand() && s.Stranded(d)) { // any remaining replicas are unreachable
		r.OnDemand, r.Drains = true, false
		return r
	}
	for _, i := range d.Instances {
		if n := s.Node(i.Node); n != nil && n.State != fsm.NodeReady {
			r.Instances = append(r.Instances, i.Node)
		}
	}
	return r
}
