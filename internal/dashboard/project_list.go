package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// projectRow is a project with its live and in-progress deployments.
type projectRow struct {
	fsm.Project
	State   string // health of the live deployment; if there is none, "none", or "failed" after a failed deployment
	Active  *fsm.Deployment
	Serving replicaStatus
	Hosts   []hostRow
	Running *fsm.Deployment // the queued or running deployment, if any
	Failed  *fsm.Deployment // a failed deployment newer than the live one
}

// hostRow is one of a project's hosts.
type hostRow struct {
	Name, URL string
	api.Certificate
	State, Text string // state and description of the host's certificate
}

// overview is the home page.
type overview struct {
	Rows      []projectRow
	Counts    map[string]int // number of projects that match each filter
	Total     int
	Attention int // number of projects that need attention, whatever the search
	Search    string
	Show      string
	Pager     pager
	Stats     *api.Stats // nil for users limited to some projects
	Nodes     []api.Peer
	Ready     int
	Leader    string
	// Replicas is the total across all projects.
	Replicas api.ReplicaCount
	// UnreplicatedVolumes lists the volumes that would be lost with their node, and UnreplicatedProjects the first few of
	// their projects.
	UnreplicatedVolumes, UnreplicatedProjects []string
	NodeColumns                               bool // node names are short enough to be column headings
}

func projects(v *request) (view, error) {
	started := v.prefetch()
	defer started.Wait()
	q := v.URL.Query()
	o := overview{Search: strings.TrimSpace(q.Get("q")), Show: q.Get("show"), Counts: map[string]int{}, Nodes: v.layout.health.Nodes, Leader: v.layout.health.Leader}
	o.UnreplicatedVolumes = v.layout.health.UnreplicatedVolumes
	o.UnreplicatedProjects = firstProjects(o.UnreplicatedVolumes)
	o.NodeColumns = len(o.Nodes) <= 8 && !slices.ContainsFunc(o.Nodes, func(n api.Peer) bool { return len(n.ID) > 3 })
	for _, n := range o.Nodes {
		if n.Shown() == fsm.NodeReady && n.Reachable {
			o.Ready++
		}
	}
	rows, err := v.rows()
	if err != nil {
		return view{}, err
	}
	o.Total = len(rows)
	for _, p := range rows {
		if p.in("attention") {
			o.Attention++
		}
		o.Replicas.Serving += p.Serving.Serving
		o.Replicas.Unknown += p.Serving.Unknown
		o.Replicas.Wanted += p.Serving.Wanted
	}
	rows = slices.DeleteFunc(rows, func(p projectRow) bool { return !p.matches(o.Search) })
	for _, p := range rows {
		for _, show := range []string{"", "attention", "deploying"} {
			if p.in(show) {
				o.Counts[show]++
			}
		}
	}
	rows = slices.DeleteFunc(rows, func(p projectRow) bool { return !p.in(o.Show) })
	slices.SortStableFunc(rows, func(a, b projectRow) int { return cmp.Compare(a.priority(), b.priority()) })
	o.Rows, o.Pager = paged(rows, v.URL)
	started.Wait()
	if v.layout.Lacks(routeStats, "") == "" {
		stats, err := v.cachedStats()
		if err != nil {
			return view{}, err
		}
		o.Stats = &stats
	}
	if err := v.addDetails(o.Rows); err != nil {
		return view{}, err
	}
	return view{name: "projects", title: "Projects", data: o}, nil
}

const routeStats = "GET /api/monitoring/stats"

// cachedStats returns cached statistics. Only the deployment counts are guaranteed to be current.
func (v *request) cachedStats() (api.Stats, error) {
	return v.server.cachedStats.get(v, (*apiClient).Stats)
}

// prefetch starts loading data that is slow to read in a large cluster, while the caller loads the projects. It ignores
// errors: a later read of the same data either hits the cache or gets the error itself.
func (v *request) prefetch() *sync.WaitGroup {
	var started sync.WaitGroup
	started.Go(func() { _, _ = v.allCertificates() })
	if v.layout.Lacks(routeStats, "") == "" {
		started.Go(func() { _, _ = v.cachedStats() })
	}
	return &started
}

// projectIndex holds all projects, sorted by name, and their live and in-progress deployments by project name.
type projectIndex struct {
	projects        []fsm.Project
	active, running map[string]*fsm.Deployment
	failed          map[string]*fsm.Deployment // failed deployments of projects that have no live one
	replicated      bool                       // whether a project has a replicated database
}

func readProjectIndex(a *apiClient, ctx context.Context) (projectIndex, error) {
	out := projectIndex{active: map[string]*fsm.Deployment{}, running: map[string]*fsm.Deployment{}, failed: map[string]*fsm.Deployment{}}
	var err error
	if out.projects, err = all(ctx, a.Projects); err != nil {
		return out, err
	}
	for _, status := range []fsm.Status{fsm.StatusActive, fsm.StatusQueued, fsm.StatusRunning} {
		for d, err := range a.Every(ctx, client.Filter{Status: status}) {
			switch {
			case err != nil:
				return out, err
			case status == fsm.StatusActive:
				out.active[d.Project] = &d
				out.replicated = out.replicated || slices.ContainsFunc(d.Services, func(s fsm.ServiceStatus) bool { return s.Postgres == fsm.PostgresReplicated })
			default:
				out.running[d.Project] = &d // a running deployment takes precedence over queued ones
			}
		}
	}
	for _, p := range out.projects {
		if p.Active != "" || p.NextNumber < 2 || out.running[p.Name] != nil {
			continue
		}
		if out.failed[p.Name], err = lastFailed(ctx, a, p.Name); err != nil {
			return out, err
		}
	}
	return out, nil
}

// lastFailed returns the project's newest deployment if it has failed, otherwise nil.
func lastFailed(ctx context.Context, a *apiClient, project string) (*fsm.Deployment, error) {
	newest, err := a.Deployments(ctx, client.Filter{Project: project, Limit: 1})
	switch {
	case errs.CodeOf(err) == errs.NotFound: // the project was deleted meanwhile
		return nil, nil
	case err != nil || len(newest.Items) == 0 || newest.Items[0].Status != fsm.StatusFailed:
		return nil, err
	}
	return &newest.Items[0], nil
}

// setFailed records the failure of the newest deployment, if any. If the project has no live deployment, its state
// becomes failed.
func (p *projectRow) setFailed(d *fsm.Deployment) {
	if p.Failed = d; d != nil && p.Project.Active == "" {
		p.State = string(fsm.StatusFailed)
	}
}

// rows returns a row for each project, sorted by name.
func (v *request) rows() ([]projectRow, error) {
	found, err := v.server.projectIndex.get(v, readProjectIndex)
	if err == nil && found.replicated { // their health can change while the state does not
		found.projects, err = v.server.projects.get(v, func(a *apiClient, ctx context.Context) ([]fsm.Project, error) { return all(ctx, a.Projects) })
	}
	if err != nil {
		return nil, err
	}
	rows := make([]projectRow, len(found.projects))
	for i, p := range found.projects {
		rows[i] = projectRow{Project: p, State: stateOf(p), Active: found.active[p.Name], Running: found.running[p.Name]}
		rows[i].setFailed(found.failed[p.Name])
		if d := rows[i].Active; d != nil {
			rows[i].Serving = replicaStatusOf(*d, v.layout.health.Nodes)
			rows[i].State = rows[i].Serving.confirm(rows[i].State)
		}
	}
	return rows, nil
}

// addDetails adds the details that need one API call per row. It is called only for visible rows.
func (v *request) addDetails(rows []projectRow) error {
	certificates, err := v.certificates()
	if err != nil {
		return err
	}
	for i := range rows {
		p := &rows[i]
		p.Hosts = v.hosts(p.Project, certificates)
		if p.Failed != nil || p.Running != nil || p.NextNumber < 2 || p.Active != nil && p.Active.Number == p.NextNumber-1 {
			continue
		}
		failed, err := lastFailed(v.Context(), v.api, p.Name)
		if err != nil {
			return err
		}
		p.setFailed(failed)
	}
	return nil
}

func stateOf(p fsm.Project) string {
	switch {
	case p.Active == "":
		return "none"
	case p.Health.Status == "":
		return string(fsm.HealthUnknown)
	}
	return string(p.Health.Status)
}

// matches reports whether text occurs in the project's name or domains, or in the label or author of its live
// deployment.
func (p projectRow) matches(text string) bool {
	in := append([]string{p.Name}, p.Domains...)
	if p.Active != nil {
		in = append(in, p.Active.Actor, labelOf(*p.Active))
	}
	return text == "" || strings.Contains(strings.ToLower(strings.Join(in, "\n")), strings.ToLower(text))
}

// in reports whether the project matches a filter.
func (p projectRow) in(show string) bool {
	switch show {
	case "attention":
		return p.priority() < len(attentionStates)
	case "deploying":
		return p.Running != nil
	}
	return true
}

// attentionStates are the states that need attention, the worst first.
var attentionStates = []string{string(fsm.HealthUnhealthy), string(fsm.HealthStarting), string(fsm.StatusFailed), string(fsm.HealthDegraded), string(fsm.HealthUnknown)}

// priority returns a sort key that puts projects needing attention first.
func (p projectRow) priority() int {
	i := slices.Index(attentionStates, p.State)
	if i < 0 {
		return len(attentionStates)
	}
	return i
}
