package compose

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"kontiki/fsm"
)

// inferRoute chooses the port that serves the project's URL. It never chooses a port that the file keeps private, unless the
// live deployment already serves it.
func (c *converter) inferRoute(at origin) {
	var all []endpoint
	for _, s := range c.services {
		if !s.out.OneShot && !s.out.ZeroReplicas && !s.compose.HostNetwork {
			all = append(all, s.endpoints()...)
		}
	}
	candidates := slices.DeleteFunc(slices.Clone(all), func(e endpoint) bool { return e.loopback || e.service.spec.Network.Internal() })
	if on80 := slices.DeleteFunc(slices.Clone(candidates), func(e endpoint) bool { return !e.on80 || e.service.isConsole() }); len(on80) > 0 {
		candidates = on80
	}
	live := slices.IndexFunc(all, func(e endpoint) bool { return e.String() == c.Live.Route })
	// A live route to port 80 on an internal network does not move to a port that ranks lower.
	outranks := live >= 0 && all[live].on80 && !all[live].loopback && len(candidates) == 1 && !candidates[0].on80
	obvious := len(candidates) == 1 && candidates[0].privacy() == "" && !outranks
	switch {
	case len(all) == 0:
		c.warn(at, "no service has an HTTP port, so nothing is served at the project's URL; choose the service and port with --route SERVICE:PORT")
	case obvious && candidates[0].service.isUnrouted():
		c.routeRequired = true
		c.fail(at, routeHint, "the project's URL would go to %s, but the live deployment routes it to %s", candidates[0], cmp.Or(c.Live.Route, "no service"))
	case obvious:
		e := candidates[0]
		e.service.addRoute(fsm.Route{}, e.port, at)
		e.service.out.RouteInferred = e.String() != c.Live.Route
	case live >= 0:
		e := all[live]
		e.service.addRoute(fsm.Route{}, e.port, at)
		if why := e.privacy(); why != "" {
			c.warn(at, "%s stays public at the project's URL, although it %s; %s", e, why, routeHint)
		}
	case len(candidates) > 1:
		c.routeRequired = true
		c.fail(at, routeHint+c.labeledPorts(), "cannot determine which port serves the project's URL; the candidates are: %s", listEndpoints(all))
	default:
		var reasons []string
		for _, e := range all[:min(len(all), 5)] {
			reasons = append(reasons, e.String()+" "+e.privacy())
		}
		hint := routeHint + c.labeledPorts()
		if unused := c.productionFiles(); unused != nil && len(c.Files) == 0 {
			hint += ". To apply the file for production, pass -f " + c.app.Files[0] + " -f " + unused[0] + ", or only the second option if the file is complete"
		}
		c.routeRequired = true
		c.fail(at, hint, "cannot determine which port serves the project's URL, because all candidates are private: %s", strings.Join(reasons, "; "))
	}
}

// labeledPorts returns a sentence for a hint that names the ports in Traefik's labels, or "". They are not candidates, because
// Traefik may require authentication for them.
func (c *converter) labeledPorts() string {
	var ports []endpoint
	for _, s := range c.services {
		for _, name := range slices.Sorted(maps.Keys(s.in.Labels)) {
			port, err := strconv.Atoi(s.in.Labels[name])
			if err == nil && strings.HasPrefix(name, "traefik.http.") && strings.HasSuffix(strings.ToLower(name), ".loadbalancer.server.port") {
				ports = append(ports, endpoint{service: s, port: port})
			}
		}
	}
	if ports == nil {
		return ""
	}
	return ". The Traefik labels route to " + listEndpoints(ports) + ", but their authentication rules do not apply"
}

// GuessedService returns the service whose route was inferred, or "". a may be nil.
func (a *App) GuessedService() string {
	if a != nil {
		if i := slices.IndexFunc(a.Services, func(s Service) bool { return s.RouteInferred }); i >= 0 {
			return a.Services[i].Name
		}
	}
	return ""
}

// UnknownExposure returns a warning if ports or routes refer to some of a project's variables, whose values Load did not have. a may be nil.
func (a *App) UnknownExposure(variables []string) []string {
	if a != nil {
		if names := slices.DeleteFunc(slices.Clone(a.exposing), func(name string) bool { return !slices.Contains(variables, name) }); len(names) > 0 {
			return []string{"the project sets " + strings.Join(names, ", ") + ", so the ports and routes may differ from those in this plan"}
		}
	}
	return nil
}

// privacy returns why the port is not meant to be public, or "".
func (e endpoint) privacy() string {
	switch {
	case e.service.spec.Network.Internal():
		return "is only on internal networks"
	case e.loopback:
		return "is bound to a specific host IP"
	case e.exposed && !e.service.isEntryPoint():
		return "is exposed only to other services"
	case e.service.isConsole():
		return "is a database console"
	}
	return ""
}

// isUnrouted reports whether the live deployment keeps s away from the project's URL, and the service that has the URL, if any, is
// still in the file. That may be an authentication proxy, so a forgotten --route or --profile must not move the URL to s.
func (s *service) isUnrouted() bool {
	routed, _, _ := strings.Cut(s.Live.Route, ":")
	return slices.Contains(s.Live.Unrouted, s.in.Name) && (routed == "" || s.service(routed) != nil || slices.Contains(s.disabled, routed))
}

// isEntryPoint reports whether no other service can be meant to receive the application's requests. That is so if no service
// publishes a port, and each of the others is a dependency of s or runs the same image. Datastores and tasks do not count.
func (s *service) isEntryPoint() bool {
	needed := []string{s.in.Name}
	for i := 0; i < len(needed); i++ {
		for _, d := range s.service(needed[i]).out.DependsOn {
			if !slices.Contains(needed, d.Service) {
				needed = append(needed, d.Service)
			}
		}
	}
	return !slices.ContainsFunc(s.services, func(other *service) bool {
		if other.isDatastore() || other.out.OneShot {
			return false
		}
		publishes := slices.ContainsFunc(other.in.Ports, func(p types.ServicePortConfig) bool {
			return p.Protocol == "tcp" && !slices.Contains(datastorePorts, int(p.Target)) && (other != s || isBound(p))
		})
		sameImage := other.in.Image == s.in.Image && reflect.DeepEqual(other.in.Build, s.in.Build)
		return publishes || !sameImage && !slices.Contains(needed, other.in.Name)
	})
}

// configurationFiles are the extensions of mounted files that configure an image instead of supplying its code.
var configurationFiles = []string{".conf", ".cnf", ".cfg", ".ini", ".json", ".toml", ".yaml", ".yml", ".xml", ".sql", ".env", ".pem"}

// usesSource reports whether the service builds an image or mounts something from the source that may be code.
func (s *service) usesSource() bool {
	return s.in.Build != nil || !s.isDatastore() && slices.ContainsFunc(s.compose.TreePaths(), s.mayBeCode)
}

// mayBeCode reports whether a path is neither a configuration file nor a small subfolder that has only such files and hidden ones.
func (s *service) mayBeCode(root string) bool {
	if slices.Contains(configurationFiles, path.Ext(root)) {
		return false
	}
	entries := 0
	return root == "." || fs.WalkDir(s.tree, root, func(name string, entry fs.DirEntry, err error) error {
		if entries++; err == nil && entries <= 100 && (entry.IsDir() || entry.Name()[0] == '.' || slices.Contains(configurationFiles, path.Ext(name))) {
			return nil
		}
		return fs.ErrInvalid
	}) != nil
}
