package rest

import (
	"net"
	"strings"

	"kontiki/fsm"
)

// ProjectAt returns the project that the ingress serves under the request's host name, or "". Browsers share a host's
// cookies between its ports, so signing in at a project's host is not allowed.
func ProjectAt(state *fsm.State, host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return state.HostOwner(strings.TrimSuffix(strings.ToLower(host), "."))
}

// checkHostClaims checks the domains that a command gives to a project.
func (c *Call) checkHostClaims(state *fsm.State, body fsm.Body) error {
	var project string
	var domains []string
	switch b := body.(type) {
	case fsm.ProjectCreate:
		project, domains = b.Name, b.Domains
	case fsm.DeploymentCreate:
		project, domains = b.Project, b.Spec.Domains
	case fsm.ProjectUpdate:
		project, domains = b.Name, b.DomainsOf(&fsm.Project{})
	}
	return state.CheckNewDomains(project, domains, c.Rights.Role("").Covers(fsm.Deployer))
}
