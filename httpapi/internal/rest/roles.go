package rest

import (
	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// MayIn returns an error if the caller lacks the route's role on the project. A project that the caller may not see is
// reported as not found.
func (c *Call) MayIn(project string) error {
	c.Project = project
	has := c.Rights.Role(project)
	if has == "" {
		return fsm.NotFound("project", project)
	}
	return RequireRole(has, c.Route.Role, ScopeName(project))
}

// CanView reports whether the caller may view the project. "" means the cluster, which includes all projects.
func (c *Call) CanView(project string) bool { return c.Rights.Role(project).Covers(fsm.Viewer) }

// CanViewRecord is like CanView for a record that was created at a log index. Rights on a project are granted by name, so they do not
// extend to the records of an earlier project with that name.
func (c *Call) CanViewRecord(project string, index uint64) bool {
	p := c.State.Project(fsm.ParentProject(project))
	return c.CanView("") || c.CanView(project) && p != nil && index >= p.CreateIndex
}

// ScopeName returns "the cluster" or "project <name>", for use in messages.
func ScopeName(project string) string {
	if project == "" {
		return "the cluster"
	}
	return "project " + errs.Clip(project)
}

// RequireRole returns nil if the caller's role covers the required role. Otherwise it returns an error that names the
// required role and its scope.
func RequireRole(has, needed fsm.UserRole, of string) error {
	if has.Covers(needed) && has != "" || needed == "" {
		return nil
	}
	hint := "ask an administrator for that role"
	if has == "" {
		return errs.New(errs.Forbidden, "this request requires the %s role on %s, but the token has no role there", needed, of).WithHint("%s", hint)
	}
	return errs.New(errs.Forbidden, "this request requires the %s role on %s, but the token has the %s role", needed, of, has).WithHint("%s", hint)
}

// Operates reports whether the caller has the operator role on the project, or on the cluster for "".
func (c *Call) Operates(project string) bool {
	return c.Rights.Role(project).Covers(fsm.Operator)
}

// NodesFor filters nodes for the caller. A caller without a cluster role sees only their addresses, their basic status and
// whether they have Docker, which api.CountReplicas needs.
func (c *Call) NodesFor(all []api.Peer) []api.Peer {
	if c.CanView("") {
		return all
	}
	out := make([]api.Peer, len(all))
	for i, p := range all {
		out[i] = api.Peer{ID: p.ID, APIAddr: p.APIAddr, IngressAddr: p.IngressAddr, State: p.State, Drain: p.Drain, Engine: p.Engine,
			Role: p.Role, Reachable: p.Reachable, Health: fsm.Condition{Status: p.Health.Status}}
	}
	return out
}

// Administers reports whether the caller has the admin role on the project, or on the cluster for "".
func (c *Call) Administers(project string) bool { return c.Rights.Role(project) == fsm.Admin }
