// Package projects handles the API routes of projects and their variables, jobs, logs, previews, certificates and exec
// sessions.
package projects

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/input"
)

// Handlers holds the handlers' dependencies, which httpapi.Deps documents.
type Handlers struct {
	Sessions    ExecSessions
	ProjectLogs ProjectLogs
	CheckDNS    func(ctx context.Context, s *fsm.State, domains []string) []api.DNSCheck
	LogPause    time.Duration

	execs execCounts
}

func (s *Handlers) GrantHostRight(c *rest.Call) error {
	return s.changeHostRight(c, func(project, right string) fsm.Body { return fsm.HostRightGrant{Project: project, Right: right} })
}

func (s *Handlers) RevokeHostRight(c *rest.Call) error {
	return s.changeHostRight(c, func(project, right string) fsm.Body { return fsm.HostRightRevoke{Project: project, Right: right} })
}

func (s *Handlers) changeHostRight(c *rest.Call, command func(project, right string) fsm.Body) error {
	var in api.HostRight
	if err := c.DecodeJSON(&in); err != nil {
		return err
	}
	if err := fsm.CheckHostRight(in.Right); err != nil {
		return err
	}
	project := c.Param("project")
	if _, err := c.Propose(command(project, in.Right), c.Doc); err != nil {
		return err
	}
	return c.CurrentProject(http.StatusOK, project)
}

func (s *Handlers) ListProjects(c *rest.Call, state *fsm.State) error {
	l, err := c.Listing("projects")
	if err != nil {
		return err
	}
	p, blocked := &rest.Page[*fsm.Project]{Listing: l}, c.BlockedDatabases(state, "")
	for o := range state.Projects(l.After) {
		if c.CanView(o.Name) && !p.Add(blocked.ConfirmProject(o), o.Name) {
			break
		}
	}
	return p.Respond(c)
}

func (s *Handlers) GetProject(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	shown := c.BlockedDatabases(state, p.Name).ConfirmProject(p)
	if at := rollbackInProgress(state, p); at != nil || shown != p {
		return c.Reply(http.StatusOK, api.Project{Project: *shown, Rollback: at})
	}
	return c.ReplyCached(p)
}

// rollbackInProgress returns the project's queued or running rollback, or nil. Such a rollback is always newer than the
// live deployment.
func rollbackInProgress(state *fsm.State, p *fsm.Project) *api.RollbackAtWork {
	for d := range state.DeploymentsOf(p.Name, 0) {
		if d.ID == p.Active {
			break
		}
		if d.RollbackOf != "" && d.Operation == "" && !d.Status.Terminal() {
			return &api.RollbackAtWork{Deployment: d.ID, Target: d.RollbackOf, Status: d.Status, Automatic: d.Automatic}
		}
	}
	return nil
}

func (s *Handlers) CreateProject(c *rest.Call, in api.ProjectCreate) error {
	if err := rest.CheckName("name", "project", in.Name); err != nil {
		return err
	}
	c.Project = in.Name
	if err := rest.RequireRole(c.Rights.Role(in.Name), c.Route.Role, rest.ScopeName(in.Name)); err != nil {
		return err
	}
	if err := fsm.CheckMetadata(in.Metadata); err != nil {
		return err
	}
	if err := normalizeDomains(in.Domains); err != nil {
		return err
	}
	if _, err := c.Propose(fsm.ProjectCreate{Name: in.Name, Domains: in.Domains, Metadata: in.Metadata}, c.Doc); err != nil {
		return err
	}
	c.Writer.Header().Set("Location", "/api/projects/"+url.PathEscape(in.Name))
	return c.CurrentProject(http.StatusCreated, in.Name)
}

// normalizeDomains normalizes the domains in place and validates them.
func normalizeDomains(domains []string) error {
	for i := range domains {
		domains[i] = input.Domain(domains[i])
		if err := api.CheckDomain(domains[i]); err != nil {
			return err
		}
	}
	return nil
}

func (s *Handlers) UpdateProject(c *rest.Call, in api.ProjectUpdate) error {
	if in.Domains != nil {
		if err := normalizeDomains(*in.Domains); err != nil {
			return err
		}
	}
	if err := cmp.Or(normalizeDomains(in.AddDomains), normalizeDomains(in.RemoveDomains)); err != nil {
		return err
	}
	name := c.Param("project")
	update := fsm.ProjectUpdate{Name: name, Domains: in.Domains, AddDomains: in.AddDomains, RemoveDomains: in.RemoveDomains, Metadata: in.Metadata}
	if _, err := c.Propose(update, c.Doc); err != nil {
		return err
	}
	return c.CurrentProject(http.StatusOK, name)
}

func (s *Handlers) DeleteProject(c *rest.Call) error {
	return c.Submit(fsm.ProjectDelete{Name: c.Param("project"), PlanDigest: c.Query["plan_digest"]})
}
