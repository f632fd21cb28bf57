// Package deployments handles the API routes that plan, create, list and follow deployments, including uploads,
// rollbacks, operations on services and git webhooks.
package deployments

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/reconcile/placement"
	"kontiki/internal/source"
)

// Handlers holds the handlers' dependencies, which httpapi.Deps documents.
type Handlers struct {
	Uploads        Uploads
	Logs           Logs
	Mirror         History
	Hosts          func(context.Context) map[string]placement.Host
	CheckGit       func(url, ref string, rules fsm.SourceRules) (string, error)
	BranchHead     func(ctx context.Context, project string, g fsm.Git) (string, error)
	NormalizeImage func(reference string) (string, error)
	Obtainable     func(context.Context, *fsm.Deployment) error
	ReadSource     func(ctx context.Context, src fsm.Source, names ...string) (source.Texts, error)
	MaxUpload      int64
	MaxUploads     int

	uploads      atomic.Int64 // uploads in progress
	deliveries   atomic.Int64 // webhook deliveries being read
	large        atomic.Int64 // webhook deliveries being read that exceed largeDelivery
	mirrorOutage mirrorOutage
}

var statuses = []fsm.Status{fsm.StatusQueued, fsm.StatusRunning, fsm.StatusActive, fsm.StatusSuperseded, fsm.StatusPreview, fsm.StatusFailed, fsm.StatusCancelled}

// filter selects deployments. An empty field matches everything.
type filter struct {
	project string
	status  fsm.Status
	phase   fsm.Phase
	rights  *fsm.Rights // limits the result to the caller's projects; nil if no such limit is needed
}

func (f filter) matches(d *fsm.Deployment) bool {
	return d.CreatedBy() == d.ID && (f.project == "" || d.Project == f.project) && (f.status == "" || d.Status == f.status) && (f.phase == "" || d.Phase == f.phase) &&
		(f.rights == nil || f.rights.Role(d.Project) != "")
}

func parseFilter(c *rest.Call) (filter, error) {
	f := filter{project: c.Query["project"]}
	if name := c.Param("project"); name != "" {
		f.project = name
	}
	var err error
	if f.status, err = rest.OneOf(c.Query, "status", statuses); err != nil {
		return f, err
	}
	f.phase, err = rest.OneOf(c.Query, "phase", fsm.Phases)
	return f, err
}

// brief returns a copy of d without its steps and events.
func brief(d *fsm.Deployment) fsm.Deployment {
	b := *d
	b.Steps, b.Events = nil, nil
	return b
}

// withoutHashes returns d without the password hashes of its access rules, which could be attacked offline.
func withoutHashes(d *fsm.Deployment) *fsm.Deployment {
	if len(d.Spec.Edge.Access.Users) == 0 {
		return d
	}
	shown := *d
	shown.Spec.Edge.Access.Users = map[string]string{}
	for name := range d.Spec.Edge.Access.Users {
		shown.Spec.Edge.Access.Users[name] = ""
	}
	return &shown
}

// forCaller returns d as the caller may see it.
func forCaller(c *rest.Call, d *fsm.Deployment) *fsm.Deployment {
	if c.Rights.Role(d.Project).Covers(fsm.Deployer) {
		return d
	}
	return withoutHashes(d)
}

// deploymentsFor iterates over the candidates for a filter, newest first, starting after the deployment whose ID is in
// before. To avoid a full scan, it uses the status index for queued, running and active deployments, and the project
// index for a caller who is limited to some projects.
func deploymentsFor(s *fsm.State, f filter, before string) func(yield func(*fsm.Deployment) bool) {
	var few []*fsm.Deployment
	add := func(found func(yield func(*fsm.Deployment) bool)) {
		for d := range found {
			if (before == "" || d.ID < before) && f.matches(d) {
				few = append(few, d)
			}
		}
	}
	switch {
	case f.status == fsm.StatusQueued || f.status == fsm.StatusRunning || f.status == fsm.StatusActive:
		add(s.NumberedIn(f.status))
		return newestFirst(few)
	case f.rights != nil:
		for _, project := range f.rights.Projects() {
			for _, name := range append(s.Project(project).PreviewNames(), project) {
				add(s.DeploymentsOf(name, 0))
			}
		}
		return newestFirst(few)
	}
	if f.project == "" {
		return s.Deployments(before)
	}
	var number uint64
	if d := s.Deployment(before); d != nil && d.Project == f.project {
		number = d.Number
	}
	return func(yield func(*fsm.Deployment) bool) {
		for d := range s.DeploymentsOf(f.project, number) {
			if (before == "" || number != 0 || d.ID < before) && !yield(d) {
				return
			}
		}
	}
}

func newestFirst(all []*fsm.Deployment) func(yield func(*fsm.Deployment) bool) {
	slices.SortFunc(all, func(a, b *fsm.Deployment) int { return cmp.Compare(b.ID, a.ID) })
	return slices.Values(all)
}

// currentDeployment responds to a write with the deployment's current state.
func (s *Handlers) currentDeployment(c *rest.Call, status int, id string) error {
	state := c.Replica.State()
	d := state.Deployment(id)
	if d == nil {
		return rest.DeletedSince("deployment", id)
	}
	return c.Reply(status, state.WithServices(d))
}

func (s *Handlers) CancelDeployment(c *rest.Call) error {
	id := c.Param("id")
	if err := checkScopeCanCancel(c, id); err != nil {
		return err
	}
	if _, err := c.Propose(fsm.DeploymentCancel{ID: id}, nil); err != nil {
		return err
	}
	return s.currentDeployment(c, http.StatusOK, id)
}

// checkScopeCanCancel keeps a token that is limited to scopes from canceling a change of a database. Canceling a rotation, for
// example, restores the old passwords.
func checkScopeCanCancel(c *rest.Call, id string) error {
	if len(c.Token.Actions) == 0 {
		return nil
	}
	if c.Replica.State().Deployment(id) == nil {
		if err := c.CatchUp(); err != nil {
			return err
		}
	}
	state := c.Replica.State()
	d := state.Deployment(id)
	if d != nil {
		d = state.Deployment(d.CreatedBy()) // canceling a service's part cancels the whole deployment
	}
	if d == nil || !d.ChangesDatabase() {
		return nil
	}
	return errs.New(errs.Forbidden, "deployment #%d changes a database, and a token that is limited to scopes cannot cancel it", d.Number).
		WithHint("wait for the deployment, or cancel it with another token")
}

func (s *Handlers) GetDeploymentLogs(c *rest.Call, state *fsm.State) error {
	id := c.Param("id")
	if state.Deployment(id) == nil {
		return fsm.NotFound("deployment", id)
	}
	lines, err := s.Logs.Logs(c.Request.Context(), id)
	if err != nil {
		return err
	}
	if lines == nil {
		lines = []api.LogLine{}
	}
	return c.Reply(http.StatusOK, api.Logs{Deployment: id, Lines: lines})
}

func noProject(name string) error {
	return fsm.NotFound("project", name).WithHint("create the project first, or send create=true")
}

// parseReplicas parses the "replicas" query parameter.
func parseReplicas(c *rest.Call) (fsm.Replicas, error) {
	s, ok := c.Query["replicas"]
	if !ok {
		return fsm.DefaultSpec().Replicas, nil
	}
	return fsm.ParseReplicas(s)
}

// parseSince returns the index at which to resume a stream, from the Last-Event-ID header or the "since" parameter. ok is
// false if neither is set.
func parseSince(c *rest.Call) (index uint64, ok bool, err error) {
	name, text := "Last-Event-ID", c.Request.Header.Get("Last-Event-ID")
	if text == "" {
		name, text = "since", c.Query["since"]
	}
	if text == "" {
		return 0, false, nil
	}
	index, err = strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, false, errs.New(errs.Invalid, "invalid %s %q", name, errs.Clip(text)).WithField(name).
			WithHint("use the id of the last event received")
	}
	return index, true, nil
}

// Logs returns the output of a deployment's steps from all nodes, oldest line first.
type Logs interface {
	Logs(ctx context.Context, deployment string) ([]api.LogLine, error)
}
