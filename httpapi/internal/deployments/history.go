package deployments

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// History reads deployments from the PostgreSQL mirror.
type History interface {
	// Past returns at most q.Limit deployments, newest first. It fails with errs.Unavailable if the mirror is unreachable.
	Past(ctx context.Context, q PastQuery) ([]fsm.Deployment, error)
}

const (
	// paramBefore lists only deployments older than the one with this ID.
	paramBefore = "before"
	// maxVisited limits the deployments scanned for one page, so a selective filter may produce short pages.
	maxVisited = 10_000
	// queryMirror is how long a list request waits for the mirror before it responds without it.
	queryMirror = 2 * time.Second
	// silentMirror is how long list requests skip the mirror after it has failed.
	silentMirror = 5 * time.Second
)

// mirrorOutage records that the mirror recently failed to respond.
type mirrorOutage struct {
	mu     sync.Mutex
	until  time.Time
	reason string
}

// lasts returns the reason for the outage, or "" if there is none.
func (x *mirrorOutage) lasts() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Now().Before(x.until) {
		return x.reason
	}
	return ""
}

func (x *mirrorOutage) begin(reason string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.until, x.reason = time.Now().Add(silentMirror), reason
}

// ListDeployments lists deployments without their steps and timeline, which GetDeployment returns.
func (s *Handlers) ListDeployments(c *rest.Call) error {
	f, err := parseFilter(c)
	if err != nil {
		return err
	}
	l, err := deploymentListing(c)
	if err != nil {
		return err
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	switch {
	case c.CanView(f.project): // a role on "" (the cluster) covers all projects
	case f.project != "":
		return fsm.NotFound("project", f.project)
	default:
		f.rights = &c.Rights
	}
	kept := keptPart(state, f, l)
	if slices.ContainsFunc(kept.found, func(d *fsm.Deployment) bool { return d.Status == fsm.StatusActive && len(d.Services) > 0 }) {
		blocked := c.BlockedDatabases(state, f.project)
		for _, d := range kept.found {
			blocked.ConfirmServices(d)
		}
	}
	past, history := s.pastPart(c, state, f, l, kept)
	p := merged(l, kept, past, history)
	if f.project != "" && state.Project(f.project) == nil && len(p.Items) == 0 {
		switch {
		case history != nil && !history.Available:
			return mirrorUnreachable("project", f.project, history.Reason)
		case history == nil || l.After == "" && !p.More:
			return fsm.NotFound("project", f.project)
		}
	}
	for i := range p.Items {
		p.Items[i] = *forCaller(c, &p.Items[i])
	}
	p.History = history
	return p.Respond(c)
}

func deploymentListing(c *rest.Call) (rest.Listing, error) {
	l, err := c.Listing("deployments")
	if err != nil {
		return l, err
	}
	if l.After != "" && !fsm.ValidID(l.After) {
		return l, errs.New(errs.Invalid, "the cursor is not valid for this list").WithField("cursor").WithHint("use next_cursor from the previous response, or omit it to start at the beginning")
	}
	before, ok := c.Query[paramBefore]
	switch {
	case !ok:
		return l, nil
	case !fsm.ValidID(before):
		return l, errs.New(errs.Invalid, "the before parameter %q is not a deployment ID", errs.Clip(before)).WithField(paramBefore).WithHint("use the ID of a deployment")
	case l.After != "":
		return l, errs.New(errs.Invalid, "the before and cursor parameters cannot be combined").WithField(paramBefore).WithHint("use only one of them")
	}
	l.After = before
	return l, nil
}

// part is what one source (the state or the mirror) contributes to a page.
type part struct {
	found []*fsm.Deployment // newest first
	floor string            // lowest ID searched; "" if the source has nothing older
}

// keptPart returns the deployments for a page that are in the replicated state.
func keptPart(state *fsm.State, f filter, l rest.Listing) (p part) {
	visited, last := 0, ""
	for d := range deploymentsFor(state, f, l.After) {
		if visited++; visited > maxVisited {
			p.floor = last
			return p
		}
		if last = d.ID; !f.matches(d) {
			continue
		}
		if len(p.found) == l.Limit {
			p.floor = p.found[l.Limit-1].ID
			return p
		}
		p.found = append(p.found, state.WithServices(d))
	}
	return p
}

// pastPart returns the deployments of a page that exist only in the mirror. history reports the outcome of the mirror
// query, and is nil if no query was needed.
//
// The mirror is queried only if matching deployments may have been pruned from the state. The state always keeps the
// newest deployments of each existing project, so the first page of an unfiltered list needs no query unless a project
// was deleted. A filtered list may always need one.
//
// If a project was deleted and its name reused, the deleted project's deployments appear only in the list of all
// deployments, not in the new project's list.
func (s *Handlers) pastPart(c *rest.Call, state *fsm.State, f filter, l rest.Listing, kept part) (past part, history *api.History) {
	switch f.status {
	case fsm.StatusQueued, fsm.StatusRunning, fsm.StatusActive:
		return past, nil // deployments with these statuses are never pruned
	}
	p := state.Project(f.project)
	if p != nil && (l.After == "" && l.Limit <= fsm.KeepDeployments && kept.floor != "" && f == filter{project: f.project} || complete(state, p)) {
		return past, nil
	}
	if f.rights != nil && !slices.ContainsFunc(f.rights.Projects(), func(name string) bool { p := state.Project(name); return p != nil && !complete(state, p) }) {
		return past, nil
	}
	if f == (filter{}) && l.After == "" && newest(state, kept) {
		return past, nil
	}
	if s.Mirror == nil {
		if kept.floor != "" || f.project != "" && p == nil {
			return past, nil
		}
		return past, &api.History{Reason: "no PostgreSQL mirror is configured on this node, so older deployments cannot be shown"}
	}
	if reason := s.mirrorOutage.lasts(); reason != "" {
		return past, &api.History{Reason: reason}
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), queryMirror)
	defer cancel()
	rows, err := s.Mirror.Past(ctx, PastQuery{Project: f.project, Before: l.After, Limit: l.Limit + 1})
	if err != nil {
		reason := errs.From(err).Message
		if c.Request.Context().Err() == nil { // a client disconnect does not count as a mirror outage
			s.mirrorOutage.begin(reason)
		}
		return past, &api.History{Reason: reason}
	}
	if len(rows) > l.Limit {
		past.floor = rows[len(rows)-1].ID
	}
	for i := range rows {
		if d := &rows[i]; f.matches(d) && state.Deployment(d.ID) == nil && (p == nil || d.CreateIndex >= p.CreateIndex) && c.CanViewRecord(d.Project, d.CreateIndex) {
			past.found = append(past.found, d)
		}
	}
	return past, &api.History{Available: true}
}

// complete reports whether the state has every deployment that the project has ever had.
func complete(state *fsm.State, p *fsm.Project) bool {
	kept := uint64(0)
	for range state.DeploymentsOf(p.Name, 0) {
		kept++
	}
	return kept+1 == p.NextNumber
}

// newest reports whether the state alone can supply the first page of all deployments. It can if no pruned deployment
// belongs on that page or, when it is the only page, after it.
func newest(state *fsm.State, kept part) bool {
	since := uint64(0)
	for i, d := range kept.found {
		if before := d.CreateIndex - 1; kept.floor != "" && (i == 0 || before < since) {
			since = before
		}
	}
	return !state.MayLack(kept.floor, since)
}

// merged merges the deployments from the state and from the mirror by ID, down to the lowest ID that both sources have
// searched.
func merged(l rest.Listing, kept, past part, history *api.History) *rest.Page[fsm.Deployment] {
	p := &rest.Page[fsm.Deployment]{Listing: l}
	floor := max(kept.floor, past.floor)
	all := slices.Clone(kept.found)
	for _, d := range past.found {
		at := len(all)
		for at > 0 && all[at-1].ID < d.ID { // insert by ID without reordering the state's deployments, which are sorted by number
			at--
		}
		all = slices.Insert(all, at, d)
	}
	for _, d := range all {
		if d.ID < floor {
			break
		}
		if !p.Add(brief(d), d.ID) {
			break
		}
		if slices.Contains(past.found, d) {
			history.Items = append(history.Items, d.ID)
		}
	}
	if !p.More && floor != "" {
		p.Last, p.More = floor, true
	}
	return p
}

func (s *Handlers) GetDeployment(c *rest.Call, state *fsm.State) error {
	id := c.Param("id")
	// Do not cache a deployment with services, because its services can change while the deployment itself does not.
	if d := state.Deployment(id); d != nil {
		if shown := forCaller(c, state.WithServices(d)); shown != d {
			if d.Status == fsm.StatusActive {
				c.BlockedDatabases(state, d.Project).ConfirmServices(shown)
			}
			return c.Reply(http.StatusOK, shown)
		}
		return c.ReplyCached(d)
	}
	d, err := s.PastDeployment(c, id)
	if err != nil {
		return err
	}
	c.MarkHistory(&api.History{Available: true, Items: []string{id}})
	return c.Reply(http.StatusOK, api.PastDeployment{Deployment: *forCaller(c, d), History: api.History{Available: true}})
}

// PastDeployment asks the mirror for a deployment that the cluster no longer keeps.
func (s *Handlers) PastDeployment(c *rest.Call, id string) (*fsm.Deployment, error) {
	if c.Past != nil {
		return c.Past, nil
	}
	if s.Mirror == nil || !fsm.ValidID(id) {
		return nil, fsm.NotFound("deployment", id)
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), queryMirror)
	defer cancel()
	rows, err := s.Mirror.Past(ctx, PastQuery{ID: id, Limit: 1})
	if err != nil {
		return nil, mirrorUnreachable("deployment", id, errs.From(err).Message)
	}
	if len(rows) == 0 || !c.CanViewRecord(rows[0].Project, rows[0].CreateIndex) {
		return nil, fsm.NotFound("deployment", id)
	}
	c.Past = &rows[0]
	return c.Past, nil
}

// mirrorUnreachable returns the error for an object that is not in the state when the mirror, which may have it, cannot
// be queried.
func mirrorUnreachable(kind, id, reason string) *errs.Error {
	return errs.New(errs.Unavailable, "%s %q was not found in the cluster, and older history cannot be searched because the PostgreSQL mirror is unreachable: %s", kind, errs.Clip(id), reason).
		WithHint("check the PostgreSQL connection with kontiki mirror status, then retry")
}

// PastQuery selects deployments in the mirror.
type PastQuery struct {
	ID      string // selects one deployment, with its timeline
	Project string // "" selects all projects
	Before  string // only IDs lower than this; "" for all
	Limit   int
}

// ListAllDeployments is ListDeployments for a path without a project.
func (s *Handlers) ListAllDeployments(c *rest.Call) error { return s.ListDeployments(c) }
