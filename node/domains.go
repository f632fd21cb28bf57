package node

import (
	"kontiki/fsm"
	"kontiki/internal/agent"
)

// checkDomains applies the API's checks to the domains of a project file.
func (s sources) checkDomains(found agent.Inspection, d *fsm.Deployment) error {
	if found.Spec == nil || s.state == nil {
		return nil
	}
	state := s.state()
	return state.CheckNewDomains(d.Project, found.Spec.Domains, state.ClusterWide(d))
}
