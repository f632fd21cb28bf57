package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

var (
	// datastorePorts are the default ports of databases, caches and brokers.
	datastorePorts = []int{1433, 1521, 2181, 2379, 2380, 3306, 4222, 5432, 5433, 5672, 5984, 6379, 6380, 6432, 7687, 8529, 9042, 9092, 9200, 9300,
		11211, 26257, 26379, 27017, 27018, 27019, 28015, 33060}
	datastoreImage = regexp.MustCompile(`^(postgres(ql)?|postgis|pgvector|pgvecto-rs|pgautoupgrade|timescaledb(-ha)?|mysql(-server)?|mariadb|percona(-server)?|mongo(db)?|` +
		`redis(-stack-server)?|valkey|keydb|dragonfly|memcached|clickhouse(-server)?|cassandra|scylla|cockroach|etcd|zookeeper|(cp-)?kafka|elasticsearch|opensearch)$`)
	// otherProtocols are well-known TCP ports that do not serve plain HTTP.
	otherProtocols = []int{21, 22, 23, 25, 53, 110, 143, 389, 443, 465, 587, 636, 853, 993, 995, 1025, 1883, 1935, 2222, 3389, 3478, 4190, 5222, 5900,
		6667, 6697, 8443, 8883, 9443, 25565}
)

func (s *service) isDatastore() bool {
	return datastoreImage.MatchString(s.imageName())
}

// isConsole reports whether the service runs a well-known web interface for administering a database.
func (s *service) isConsole() bool {
	return slices.Contains([]string{"adminer", "phpmyadmin", "pgadmin4", "pgweb", "mongo-express", "redis-commander", "redisinsight"}, s.imageName())
}

// imageName returns the last element of the image's repository.
func (s *service) imageName() string {
	name, _, _ := strings.Cut(path.Base(strings.Split(s.in.Image, "@")[0]), ":")
	return name
}

// network sets the networks that the service joins, and its names in them.
func (s *service) network() {
	s.compose.ExtraHosts = sortedSet(s.in.ExtraHosts.AsList(":"))
	n := fsm.Network{Private: true, Links: s.settings.Links, DNS: s.in.DNS}
	switch s.in.NetworkMode {
	case "host":
		if s.compose.HostNetwork = true; len(n.Links)+len(n.DNS) > 0 || s.in.Hostname != "" {
			s.note(s.at("network_mode"), `"hostname", "dns" and "links" have no effect when the service uses host networking`)
		}
		return
	case "none":
		n.Networks = []fsm.NetworkMembership{{Name: uniqueName("none:" + s.in.Name), Internal: true}}
	case "", "bridge", "default":
	default:
		s.fail(s.at("network_mode"), "remove the key, and connect by service name", "not supported: a service cannot use another container's network")
	}
	for _, name := range slices.Sorted(maps.Keys(s.in.Networks)) {
		declared := s.project.Networks[name]
		if !slices.Contains([]string{"", "bridge", "overlay"}, declared.Driver) {
			s.fail(s.origins.find(keyPath{"networks", name, "driver"}), "remove the driver key; to expose a service, publish its ports", "the network driver %q is not supported", declared.Driver)
		}
		s.applyNetworkOptions(declared.DriverOpts, s.origins.find(keyPath{"networks", name, "driver_opts"}))
		if declared.External {
			s.note(s.at("networks"), "external: true is ignored for network %s, which is created as a private network of this project. To connect to other projects, use x-kontiki.links", name)
		}
		m := fsm.NetworkMembership{Name: name, Internal: declared.Internal}
		if membership := s.in.Networks[name]; membership != nil {
			m.Aliases = membership.Aliases
		}
		n.Networks = append(n.Networks, m)
	}
	if s.in.ContainerName != "" && s.in.ContainerName != s.in.Name {
		n.Aliases = append(n.Aliases, s.in.ContainerName)
	}
	for _, other := range s.services {
		for _, link := range other.in.Links {
			if name, alias, ok := strings.Cut(link, ":"); ok && name == s.in.Name && alias != name {
				n.Aliases = append(n.Aliases, alias)
				s.checkLinkAlias(other, alias)
			}
		}
	}
	n.Aliases = sortedSet(n.Aliases)
	s.spec.Network, s.compose.Hostname = n, s.in.Hostname
	switch {
	case s.in.Hostname == "" || !s.has(feature.ComposeSemantics):
	case s.UnusedHostnames[s.in.Name] == s.in.Hostname:
		s.note(s.at("hostname"), "the container keeps its generated host name, because the data in its volumes may depend on it. To switch, deploy once without the key")
	default:
		s.compose.UseHostname = true
	}
}

// endpoint is a container port that could receive the project's HTTP requests.
type endpoint struct {
	service  *service
	port     int
	on80     bool // published as port 80
	loopback bool // only published on a specific address
	exposed  bool // exposed, but not published
}

func (e endpoint) String() string { return e.service.in.Name + ":" + strconv.Itoa(e.port) }

// isBound reports whether a port is published on one address instead of all.
func isBound(p types.ServicePortConfig) bool {
	address, err := netip.ParseAddr(p.HostIP)
	return p.HostIP != "" && (err != nil || !address.IsUnspecified())
}

// applyNetworkOptions binds the ports without a host IP to the one that a network of the service sets, as Docker does. A live port
// stays published.
func (s *service) applyNetworkOptions(options types.Options, at origin) {
	const defaultHostIP = "com.docker.network.bridge.host_binding_ipv4"
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if name != defaultHostIP {
			s.note(at, "the option %s has no effect: the cluster manages the network", errs.Clip(name))
		}
	}
	for i, p := range s.in.Ports {
		live := func(o fsm.PublishedPort) bool {
			return strings.HasPrefix(p.Published+"-", strconv.Itoa(o.Port)+"-") && o.Target == int(p.Target) && string(o.Protocol) == p.Protocol
		}
		bound := p
		if bound.HostIP = cmp.Or(p.HostIP, options[defaultHostIP]); !isBound(p) && isBound(bound) && slices.ContainsFunc(s.Live.Ports, live) {
			s.warn(at, "port %s/%s stays published on every node, although the network binds it to %s. To make it private, remove it from the ports", p.Published, p.Protocol, errs.Clip(bound.HostIP))
			continue
		}
		if first, err := strconv.Atoi(strings.Split(p.Published, "-")[0]); err == nil && !isBound(p) && isBound(bound) {
			s.app.Withheld = append(s.app.Withheld, first)
		}
		s.in.Ports[i] = bound
	}
}

// endpoints returns the TCP ports that the service publishes or exposes, without those of datastores, TLS passthrough
// and other protocols.
func (s *service) endpoints() (all []endpoint) {
	add := func(e endpoint) {
		if e.port == s.out.Passthrough.Port || !e.on80 && (s.isDatastore() || slices.Contains(datastorePorts, e.port) || slices.Contains(otherProtocols, e.port)) {
			return
		}
		i := slices.IndexFunc(all, func(o endpoint) bool { return o.port == e.port })
		if i < 0 {
			all = append(all, e)
			return
		}
		if !e.exposed && !e.loopback {
			all[i].on80, all[i].loopback = all[i].on80 && !all[i].loopback || e.on80, false
		}
	}
	for _, p := range s.in.Ports {
		if p.Protocol == "tcp" {
			add(endpoint{service: s, port: int(p.Target), on80: p.Published == "80", loopback: isBound(p)})
		}
	}
	for _, exposed := range s.in.Expose {
		if port, err := strconv.Atoi(strings.TrimSuffix(exposed, "/tcp")); err == nil {
			add(endpoint{service: s, port: port, exposed: true})
		}
	}
	return all
}

func hasPort(all []endpoint, port int) bool {
	return slices.ContainsFunc(all, func(e endpoint) bool { return e.port == port })
}

// addRoute sends the requests that match r to a port of the service. Port 0 selects the only port of the service or of
// its image.
func (s *service) addRoute(r fsm.Route, port int, at origin) {
	current := &s.spec.Container.Port
	if own := s.endpoints(); port == 0 && *current == 0 && len(own) > 1 {
		s.fail(at, "add the port to the route, such as "+own[0].String(), "the route must specify a port, because service %s has several ports: %s", s.in.Name, listEndpoints(own))
	} else if port == 0 && *current == 0 && len(own) == 1 {
		port = own[0].port
	}
	if port != 0 && *current != 0 && port != *current {
		s.fail(at, "route HTTP to only one of the ports, and publish the other port", "service %s can receive HTTP requests on only one port, but has routes to ports %d and %d", s.in.Name, *current, port)
	}
	*current, s.compose.Worker = cmp.Or(*current, port), false
	r.Host, r.Path = strings.ToLower(r.Host), strings.TrimRight(r.Path, "/")
	if !slices.Contains(s.out.Routes, r) {
		s.out.Routes = append(s.out.Routes, r)
	}
}

// addPassthrough sends the TLS connections for a route's host to a port of the service.
func (s *service) addPassthrough(r routeSetting) {
	at, p, port := s.at(extension), &s.out.Passthrough, cmp.Or(int(r.Port), 443)
	switch {
	case r.host() == "" || strings.Trim(r.Path, "/") != "":
		s.fail(at, "use the form {host: example.org, port: 443, passthrough: true}", "a passthrough route requires a host, and cannot have a path")
	case s.Access.Restricted():
		s.fail(at, `remove "passthrough" from the route, or remove "access" from kontiki.yaml`, "TLS passthrough would bypass the project's access rules")
	case p.Enabled() && p.Port != port:
		s.fail(at, "use the same port in all passthrough routes", "service %s can use only one port for TLS passthrough, but has routes to ports %d and %d", s.in.Name, p.Port, port)
	default:
		p.Hosts, p.Port = sortedSet(append(p.Hosts, strings.ToLower(r.host()))), port
		s.note(at, "TLS passthrough for %s: Kontiki does not request a certificate, and the project's ingress rules do not apply to these connections", errs.Clip(r.host()))
	}
}

func listEndpoints(all []endpoint) string {
	var names []string
	for _, e := range all {
		names = append(names, e.String())
	}
	return errs.ClipTo(strings.Join(names, ", "), 300)
}

const routeHint = "choose the service and port with --route SERVICE:PORT or compose.route in kontiki.yaml, or use --route none"

// route decides which services receive HTTP requests.
func (c *converter) route() {
	at, explicit := c.origins.find(keyPath{"services"}), false
	for _, s := range c.services {
		for _, r := range s.settings.Routes { // add passthrough routes first, so that no HTTP route defaults to the TLS port
			if r.Passthrough {
				s.addPassthrough(r)
			}
		}
		for _, r := range s.settings.Routes {
			if !r.Passthrough {
				s.addRoute(fsm.Route{Host: r.host(), Path: r.Path}, int(r.Port), s.at(extension))
				if explicit = true; r.Host != nil && *r.Host == "" && !c.Partial { // it may come from a variable
					s.warn(s.at(extension), "a route's host is empty, so the service is public at the project's URL and on all its domains. Set the host, or omit the key")
				}
			}
		}
	}
	name, port := c.RouteTarget()
	if s := c.service(name); s != nil {
		s.addRoute(fsm.Route{}, port, s.at())
	} else if slices.Contains(c.disabled, name) {
		c.fail(at, "enable its profile with --profile", "the route refers to the service %q, which is not deployed", name)
	} else if c.Route != "" && c.Route != fsm.NoRoute {
		c.fail(at, routeHint, "the route refers to the service %q, which is not deployed", errs.Clip(name))
	}
	if explicit && c.Route == "" {
		c.warnUnrouted()
	}
	if c.Route == fsm.NoRoute || explicit || c.routeTemplate() || c.Route != "" {
		return
	}
	c.inferRoute(at)
}

// warnUnrouted warns of each service that publishes port 80 and receives no requests, because other services declare routes.
func (c *converter) warnUnrouted() {
	for _, s := range c.services {
		for _, e := range s.endpoints() {
			if e.on80 && len(s.out.Routes) == 0 && !s.compose.HostNetwork {
				c.warn(s.at("ports"), "the service receives no HTTP requests, because other services declare routes. To serve it at the project's URL, use --route %s", e)
			}
		}
	}
}

// templateURL is a URL that a Coolify template requests for a service.
type templateURL struct {
	service *service
	id      string
	port    int
	at      origin
}

// templateURLs returns the URLs that the services declare as variables, and any other referenced URLs that are named
// after a service. The URL for the template's main port comes first, then other URLs with a port, then the rest, each
// in file order.
func (c *converter) templateURLs() (all []templateURL) {
	for _, s := range c.services {
		for _, name := range slices.Sorted(maps.Keys(s.in.Environment)) {
			if m := urlName.FindStringSubmatch(name); m != nil && !s.out.OneShot && !s.out.ZeroReplicas && !s.compose.HostNetwork {
				port, _ := strconv.Atoi(m[3]) // digits, or empty
				all = append(all, templateURL{s, m[2], port, s.at("environment")})
			}
		}
	}
	for _, id := range c.template.urls {
		i := slices.IndexFunc(c.services, func(s *service) bool { return slug(s.in.Name) == slug(id) })
		if i >= 0 && !slices.ContainsFunc(all, func(u templateURL) bool { return u.id == id || u.service == c.services[i] }) {
			all = append(all, templateURL{service: c.services[i], id: id, at: c.services[i].at()})
		}
	}
	rank := func(u templateURL) int {
		return slices.Index([]bool{u.port != 0 && u.port == c.template.port, u.port != 0, true}, true)
	}
	slices.SortStableFunc(all, func(a, b templateURL) int { return cmp.Or(rank(a)-rank(b), a.at.line-b.at.line) })
	return all
}

// routeTemplate adds the routes of a Coolify template, and reports whether it has any.
func (c *converter) routeTemplate() bool {
	if c.template == nil {
		return false
	}
	taken, routed := map[fsm.Route]bool{{}: c.Route != ""}, map[string]bool{}
	for _, u := range c.templateURLs() {
		s, r := u.service, fsm.Route{Host: c.templateHost(u.id), Path: c.template.paths[u.id]}
		current := s.spec.Container.Port
		switch {
		case routed[u.id] && (u.port == 0 || u.port == current), slices.Contains(s.out.Routes, r) && (u.port == 0 || u.port == current):
		case !s.compose.Worker && u.port != 0 && u.port != current:
			c.warn(u.at, "port %d is not routed, because only one port per service can receive HTTP requests", u.port)
		case taken[r]:
			c.warn(u.at, "the service receives no HTTP traffic, because another service uses the project's URL. To give it its own domain, set the variable SERVICE_FQDN_%s", u.id)
		default:
			port := cmp.Or(u.port, current)
			if len(routed) == 0 {
				port = cmp.Or(port, c.template.port)
			}
			s.addRoute(r, port, u.at)
			taken[r], routed[u.id] = true, true
		}
	}
	return len(routed) > 0
}

// publish decides which of the service's ports listen on the nodes.
func (s *service) publish() {
	at := s.at("ports")
	if s.compose.HostNetwork {
		if len(s.in.Ports) > 0 {
			s.note(at, "has no effect when the service uses host networking")
		}
		return
	}
	for _, target := range s.settings.Publish {
		if !slices.ContainsFunc(s.in.Ports, func(p types.ServicePortConfig) bool { return portNumber(p.Target) == target }) {
			s.fail(s.at(extension), "use a container port that is listed under the service's ports key", "x-kontiki.publish lists port %d, which is not in the service's ports", target)
		}
	}
	private := map[string][]string{} // unpublished ports, keyed by the reason
	var open []string                // published ports that may serve HTTP
	endpoints := s.endpoints()
	for _, p := range s.in.Ports {
		first, _, _ := strings.Cut(p.Published, "-")
		published, err := strconv.Atoi(cmp.Or(first, "0"))
		port := fsm.PublishedPort{Port: published, Target: int(p.Target), Protocol: fsm.PortProtocol(p.Protocol)}
		optedIn := slices.Contains(s.settings.Publish, portNumber(p.Target))
		unbound := func(o types.ServicePortConfig) bool {
			return !isBound(o) && o.Published == p.Published && o.Target == p.Target && o.Protocol == p.Protocol
		}
		reason := ""
		switch {
		case isBound(p) && slices.ContainsFunc(s.in.Ports, unbound):
			s.warn(at, `the host IP of port %d/%s has no effect, because the port is also listed without one. To replace the ports of an earlier file, use "ports: !override"`, p.Target, p.Protocol)
		case err != nil:
			s.fail(at, "use a number from 1 to 65535", "invalid published port %q", p.Published)
		case port.Protocol == fsm.TCP && port.Target == s.spec.Container.Port && !optedIn:
			reason = "the built-in reverse proxy serves the port at the project's URL"
		case port.Protocol == fsm.TCP && port.Target == s.out.Passthrough.Port && !optedIn:
			reason = "the port is reached through the built-in reverse proxy (TLS passthrough)"
		case published == 0:
			reason = "no host port is specified"
		case isBound(p):
			reason = "the port is bound to a specific host IP"
		case published == 80 || published == 443:
			reason = "ports 80 and 443 are used by the built-in reverse proxy, which terminates TLS"
		case (s.isDatastore() || slices.Contains(datastorePorts, port.Target)) && !optedIn:
			reason = "database ports are private by default; to publish this port, list it in x-kontiki.publish"
		case s.isConsole() && !optedIn && !slices.Contains(s.Live.Ports, port):
			reason = "a database console is private by default; to publish this port, list it in x-kontiki.publish"
			s.app.Withheld = append(s.app.Withheld, port.Port)
		case s.spec.Network.Internal() && !optedIn && !slices.Contains(s.Live.Ports, port):
			reason = "the service is only on internal networks; to publish this port, list it in x-kontiki.publish"
			s.app.Withheld = append(s.app.Withheld, port.Port)
		case !slices.Contains(s.spec.Network.Ports, port):
			if s.spec.Network.Internal() && !optedIn {
				s.warn(at, "port %s stays published, although the service is only on internal networks. Remove the port, or list it in x-kontiki.publish", port)
			} else if !optedIn && s.Route != fsm.NoRoute && port.Protocol == fsm.TCP && hasPort(endpoints, port.Target) {
				open = append(open, fmt.Sprintf("%d:%d", port.Port, port.Target))
			}
			s.claimPort(port)
		}
		if reason != "" {
			private[reason] = append(private[reason], fmt.Sprintf("%d/%s", port.Target, port.Protocol))
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(private)) {
		s.note(at, "port %s is not published: %s", listNames(private[reason]), reason)
	}
	if len(open) > 0 {
		s.warn(at, `port %s is published on every node, without TLS or access rules. If it should be private, remove it from "ports": other services can still reach it. `+
			"To serve it at a path or domain, use x-kontiki.routes, and --route for the project's URL. To keep it published, list the container's port in x-kontiki.publish", listNames(open))
	}
	s.warnOfProxy()
}

// warnOfProxy points out a reverse proxy that expects to have the host to itself.
func (s *service) warnOfProxy() {
	tls := slices.ContainsFunc(s.in.Ports, func(p types.ServicePortConfig) bool {
		return p.Published == "443" && p.Protocol == "tcp" && !isBound(p)
	})
	if tls && !s.out.Passthrough.Enabled() && !s.compose.Worker {
		s.warn(s.at("ports"), "the service receives only plain HTTP, because the built-in reverse proxy terminates TLS. Turn off its own certificates and HTTPS redirects, "+
			"and remove port 443. To keep them, add a route with passthrough: true to x-kontiki.routes")
	}
	i := slices.IndexFunc(s.services, func(other *service) bool { return other.compose.HostNetwork })
	if i >= 0 && slices.ContainsFunc(s.endpoints(), func(e endpoint) bool { return e.loopback }) {
		s.warn(s.at("ports"), "%[1]s uses the host's network, and cannot reach this service, because ports that are bound to a host IP are not published. "+
			"If %[1]s is a reverse proxy, remove it and use --route. Otherwise remove its network_mode, and connect by service name", s.services[i].in.Name)
	}
}

func (s *service) claimPort(port fsm.PublishedPort) {
	for _, other := range s.services {
		if slices.ContainsFunc(other.spec.Network.Ports, func(p fsm.PublishedPort) bool { return p.Port == port.Port && p.Protocol == port.Protocol }) {
			s.fail(s.at("ports"), "use a different host port", "service %s already publishes port %s", other.in.Name, port)
			return
		}
	}
	s.spec.Network.Ports = append(s.spec.Network.Ports, port)
}
