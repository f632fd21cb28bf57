package dashboard

import (
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// networkSection shows how the containers of the live deployment are connected.
type networkSection struct {
	Private bool
	Ports   []publishedPort
	Links   []link
	Alerts  []api.Alert
}

type publishedPort struct {
	fsm.PublishedPort
	Service string
}

// link is a project that the live deployment links to. Traffic flows only if that project links back.
type link struct {
	Project      string
	State, Label string // CSS class and text of the link's status
	Visible      bool   // the user may view that project, and it exists
}

// readNetwork returns the network section, or nil if the live deployment is a static site.
func (v *request) readNetwork(live fsm.Deployment, services []service) (*networkSection, error) {
	if !live.HasContainers() {
		return nil, nil
	}
	n := &networkSection{}
	for _, s := range services {
		n.Private = n.Private || s.Spec.Network.Private
		for _, port := range s.Spec.Network.Ports {
			n.Ports = append(n.Ports, publishedPort{port, s.Name})
		}
	}
	for _, name := range linksOf(services) {
		l, err := v.readLink(live.Project, name)
		if err != nil {
			return nil, err
		}
		n.Links = append(n.Links, l)
	}
	for _, a := range v.layout.health.Alerts {
		onNode := slices.ContainsFunc(live.AllInstances(), func(i fsm.Instance) bool { return i.Node == a.Object })
		if a.Kind == "published_port_taken" && a.Project == live.Project || n.Private && onNode && (a.Kind == "network_down" || a.Kind == "tunnel_blocked") {
			n.Alerts = append(n.Alerts, a)
		}
	}
	return n, nil
}

// linksOf returns the sorted projects that any of the services links to.
func linksOf(services []service) (projects []string) {
	for _, s := range services {
		projects = append(projects, s.Spec.Network.Links...)
	}
	slices.Sort(projects)
	return slices.Compact(projects)
}

// readLink checks whether the linked project (to) also links to this project (from).
func (v *request) readLink(from, to string) (link, error) {
	if v.layout.Lacks("GET /api/projects/:project", to) != "" {
		return link{Project: to, State: "unknown", Label: "the other project must also declare this network link for it to take effect"}, nil
	}
	other, err := v.api.Project(v.Context(), to)
	if errs.CodeOf(err) == errs.NotFound {
		return link{Project: to, State: "warning", Label: "project not found"}, nil
	} else if err != nil {
		return link{}, err
	}
	inactive := link{Project: to, State: "warning", Label: "the other project does not declare this network link", Visible: true}
	if other.Active == "" {
		return inactive, nil
	}
	live, err := v.readNumbered(other.Active)
	if err != nil {
		return link{}, err
	}
	services, err := v.readServices(live)
	if err != nil || !slices.Contains(linksOf(services), from) {
		return inactive, err
	}
	return link{Project: to, State: "active", Label: "linked", Visible: true}, nil
}
