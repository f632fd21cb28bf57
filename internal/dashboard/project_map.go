package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"kontiki/api"
)

// projectMap shows which service each route leads to, and what runs on each node.
type projectMap struct {
	Routes []mapRoute
	Nodes  []mapNode
}

type mapRoute struct{ From, Service, Target string }

type mapNode struct {
	Name, State string
	Replicas    []mapReplica
}

type mapReplica struct {
	Service, Name, State, Detail string
	Kind                         string // CSS class: routed, database or ""
}

// mapOf returns the map of a project's live services.
func (v *request) mapOf(p *projectPage) (m projectMap) {
	nodes := map[string][]mapReplica{}
	for _, s := range p.Services {
		routes := routesOf(p, s)
		m.Routes = append(m.Routes, routes...)
		for _, r := range s.Replicas {
			shown := mapReplica{Service: s.Name, Name: cmp.Or(s.Name, p.Name), State: r.State, Detail: "private"}
			if i := slices.IndexFunc(p.Databases.Items, func(d api.Database) bool { return d.Service == s.Name }); i >= 0 {
				shown.Kind, shown.Detail = "database", strings.TrimSpace(string(p.Databases.Items[i].Engine)+" "+p.roleOn(s.Name, r.Node))
			} else if len(routes) > 0 {
				shown.Kind, shown.Detail = "routed", "receives requests"
			}
			nodes[r.Node] = append(nodes[r.Node], shown)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		state := "unknown"
		if n := v.node(id); n.Reachable || n.State.Unreachable() {
			state = string(n.Shown())
		}
		m.Nodes = append(m.Nodes, mapNode{Name: id, State: state, Replicas: nodes[id]})
	}
	return m
}

// routesOf returns the ways in which a service is reached from outside the cluster.
func routesOf(p *projectPage, s liveService) (out []mapRoute) {
	add := func(from string) {
		out = append(out, mapRoute{From: from, Service: s.Name, Target: cmp.Or(s.Name, p.Name)})
	}
	for _, r := range s.Routes {
		add(cmp.Or(r.Host, p.Hosts[0].Name) + cmp.Or(r.Path, "/"))
	}
	if s.Name == "" && len(s.Routes) == 0 && s.Listens() {
		add(p.Hosts[0].Name + "/")
	}
	for _, r := range s.Passthrough {
		add(r.Host + " (TLS)")
	}
	for _, port := range s.Spec.Network.Ports {
		add("port " + port.String())
	}
	return out
}

// roleOn returns the role of a replicated database's member on a node, or "".
func (p *projectPage) roleOn(service, node string) string {
	for _, box := range p.Replication {
		for _, member := range box.Rows {
			if box.Service == service && member.Node == node {
				return string(member.Role)
			}
		}
	}
	return ""
}
