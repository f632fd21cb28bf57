package httpapi

import (
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// allowed returns an error if the token may not make the request. A project that the caller may not see is reported as
// not found.
func (s *server) allowed(c *rest.Call) error {
	rule := c.Route
	if !c.Rights.May(rule.Action) {
		return errs.New(errs.Forbidden, "this token is limited to the %s scope", strings.Join(c.Token.Actions, " and ")).
			WithHint("ask an administrator for a token without this limit")
	}
	switch rule.Of {
	case api.OfProject:
		project, err := s.projectOf(c)
		if err != nil {
			return err
		}
		return c.MayIn(project)
	case api.OfAny:
		return rest.RequireRole(c.Rights.RoleAnywhere(), rule.Role, "the cluster or a project")
	}
	return rest.RequireRole(c.Rights.Role(""), rule.Role, rest.ScopeName(""))
}

// projectOf returns the project that the path names, directly or through a deployment. It returns "" for an unknown
// deployment if the caller has the required role on the whole cluster.
func (s *server) projectOf(c *rest.Call) (string, error) {
	if name := c.Param("project"); name != "" {
		return name, nil
	}
	id := c.Param("id")
	d := c.State.Deployment(id)
	if d == nil && c.Rights.Role("").Covers(c.Route.Role) {
		return "", nil
	}
	if d == nil { // authorization requires the deployment's project, so look beyond the local state
		var err error
		if d, err = s.findDeployment(c, id); err != nil {
			return "", err
		}
	}
	if !c.CanView(d.Project) {
		return "", fsm.NotFound("deployment", id)
	}
	return d.Project, nil
}

// findDeployment looks for a deployment that is missing from the local state. It may be new, or exist only in the
// mirror.
func (s *server) findDeployment(c *rest.Call, id string) (*fsm.Deployment, error) {
	if err := c.WaitForMinIndex(); err != nil {
		return nil, err
	}
	c.RefreshState(c.State.Index)
	c.State = s.Replica.State()
	if d := c.State.Deployment(id); d != nil {
		return d, nil
	}
	return s.deployments.PastDeployment(c, id)
}
