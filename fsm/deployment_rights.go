package fsm

import (
	"strings"

	"kontiki/internal/base/feature"
)

// ClusterWide reports whether the deployment was requested by someone with the deployer role for the whole cluster.
// Below Level8 the requester's role is not recorded, so the result is true only if every user and token with the
// deployment's actor name has that role.
func (s *State) ClusterWide(d *Deployment) bool {
	if s.Has(feature.ClusterWideRights) {
		return d.ClusterWide
	}
	if u := s.User(d.Actor); u != nil && !roleIn(u.Grants, "").Covers(Deployer) {
		return false
	}
	found := false
	for t := range s.Tokens() {
		if t.User != d.Actor && (t.User != "" || t.Name != strings.TrimPrefix(d.Actor, "token:")) {
			continue
		}
		// Ignore revocation and expiry, which may have happened after the deployment was requested.
		valid := *t
		valid.RevokedAt, valid.ExpiresAt = 0, 0
		if r, err := s.RightsOf(&valid, 0); err != nil || !r.Role("").Covers(Deployer) {
			return false
		}
		found = true
	}
	return found
}

// PredatesProject reports whether a deployment ID is older than the project, which means that the deployment belonged to a
// deleted project of the same name.
func (s *State) PredatesProject(project, deployment string) bool {
	p := s.Project(project)
	// The ID of the deployment that creates a project is slightly older than the project, so a deployment that is still in
	// the state is excluded.
	return p != nil && ValidID(deployment) && IDTime(deployment) < p.CreatedAt && s.Deployment(deployment) == nil
}
