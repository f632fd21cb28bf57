package dashboard

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
	"kontiki/internal/plantext"
)

// projectPage shows a project and its deployments.
type projectPage struct {
	projectRow
	Tab            string // the tab that is shown unless the URL's fragment selects another
	Map            projectMap
	Services       []liveService
	Traffic        *trafficSection // nil without a live deployment
	Network        *networkSection // nil for a static site
	Jobs           []jobRow
	Rights         []hostRight
	Deployments    []fsm.Deployment
	History        *api.History
	Older          string // URL of older deployments; "" for none
	Newest         string // URL of the first page; "" on the first page
	CanRollBack    bool   // there is a deployment to roll back to
	Rollback       *rollback
	EnvPlan        *rollback // the plan for redeploying with the changed variables; nil if no change is pending
	Env            api.EnvNames
	Hook           *hookPart
	PullRequests   []pullRequestRow
	PreviewOf      string // the parent project, if this is the preview of pull request PreviewNumber
	PreviewNumber  int
	CanEditCompose bool
	Pass           string          // maintenance bypass link, shown only once
	DeletePlan     []plantext.Line // nil unless requested
	DeleteDigest   string
	CommonProblem  hostRow // why several hosts have no certificate

	Databases   api.Databases
	Replication []replicationBox
	VolumeList  api.Volumes
	Alerts      []api.Alert // see api.DataAlerts
}

// HasServices reports whether the live deployment has named services.
func (p *projectPage) HasServices() bool {
	return p.Active != nil && (len(p.Active.ServiceNames()) > 0 || p.Active.HasAttached())
}

func (v *request) project() string { return v.PathValue("project") }

// projectURL returns the URL of the project's page.
func projectURL(v *request) string { return "/projects/" + url.PathEscape(v.project()) }

func project(v *request) (view, error) {
	p, err := readProject(v)
	if err != nil {
		return view{}, err
	}
	return v.showProject(p), nil
}

func (v *request) showProject(p *projectPage) view {
	refresh := jobsRefresh(p.Jobs...)
	if p.PreviewsEnabled() { // previews are other projects, so they are not in this project's event stream
		refresh = min(refresh, 10*time.Second)
	}
	if len(p.Replication) > 0 { // lag is not in the state, so no event announces it
		refresh = min(refresh, 5*time.Second)
	}
	return view{name: "project", title: p.Name, data: p, events: projectEvents(p.Name), refresh: refresh}
}

// projectEvents returns the URL of a project's event stream.
func projectEvents(project string) string {
	return assetPrefix + "events?" + url.Values{"project": {project}}.Encode()
}

// readProject loads the page data of the project in the request path.
func readProject(v *request) (*projectPage, error) {
	found, err := v.api.Project(v.Context(), v.project())
	if err != nil {
		return nil, err
	}
	p := &projectPage{Tab: "overview", Project: found.Project, State: stateOf(found.Project)}
	p.Alerts = api.DataAlerts(v.layout.health.Alerts, found.Name)
	awaitTraffic := v.loadTraffic()
	if err := v.readLive(p); err != nil {
		return nil, err
	}
	if err := v.readDeployments(p); err != nil {
		return nil, err
	}
	if p.Env, err = v.api.Env(v.Context(), v.project()); err != nil {
		return nil, err
	}
	p.Env.Deployment = slices.DeleteFunc(p.Env.Deployment, func(e api.EnvName) bool { return isInternalVariable(e.Name) })
	if p.Env.Pending() {
		p.EnvPlan = v.planEnvApply()
	}
	if p.VolumeList, err = v.api.Volumes(v.Context(), v.project()); err != nil {
		return nil, err
	}
	if p.Databases, err = v.api.Databases(v.Context(), v.project()); err != nil {
		return nil, err
	}
	v.readReplication(p)
	if err := v.readJobs(p); err != nil {
		return nil, err
	}
	if err := v.readHook(p); err != nil {
		return nil, err
	}
	if err := v.readPreviews(p); err != nil {
		return nil, err
	}
	if err := v.readDeletePlan(p, found); err != nil {
		return nil, err
	}
	rows := []projectRow{p.projectRow}
	if err := v.addDetails(rows); err != nil {
		return nil, err
	}
	p.projectRow = rows[0]
	p.Map = v.mapOf(p)
	p.CommonProblem = extractCommonReason(p.Hosts)
	if traffic, err := awaitTraffic(); p.Active != nil {
		p.Traffic = trafficSectionOf(traffic, err, p.Deployments)
	}
	return p, nil
}

// readLive loads the live deployment and its replicas by service.
func (v *request) readLive(p *projectPage) error {
	if p.Project.Active == "" {
		p.Rights = hostRightsOf(p.Project, nil)
		return nil
	}
	live, err := v.api.Deployment(v.Context(), p.Project.Active)
	if err != nil {
		return err
	}
	p.Active = &live
	p.CanEditCompose = v.layout.RevealsVariables() && live.Source.Type == fsm.SourceUpload && len(live.ServiceNames()) > 0 && live.Source.Size <= maxPastedSize
	p.Serving = replicaStatusOf(*p.Active, v.layout.health.Nodes)
	p.State = p.Serving.confirm(p.State)
	services, err := v.readServices(*p.Active)
	if err != nil {
		return err
	}
	p.Services, p.Rights = v.liveServices(*p.Active, services), hostRightsOf(p.Project, services)
	p.Network, err = v.readNetwork(*p.Active, services)
	return err
}

// readDeployments loads one page of deployments, the deployment in progress and, if requested, a rollback plan.
func (v *request) readDeployments(p *projectPage) error {
	cursor := v.URL.Query().Get("cursor")
	if cursor != "" {
		p.Newest, p.Tab = projectURL(v)+"#tab-deployments", "deployments"
	}
	deployments, err := v.api.Deployments(v.Context(), client.Filter{Project: v.project(), Limit: 20, Cursor: cursor})
	if err != nil {
		return err
	}
	p.Deployments, p.History = deployments.Items, deployments.History
	v.addTimelines(p.Deployments)
	p.CanRollBack = slices.ContainsFunc(p.Deployments, func(d fsm.Deployment) bool {
		return d.Status == fsm.StatusSuperseded && !d.Collected && !d.OnlyDatabases()
	})
	if deployments.NextCursor != "" {
		p.Older = projectURL(v) + "?" + url.Values{"cursor": {deployments.NextCursor}}.Encode()
	}
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
		some, err := v.api.Deployments(v.Context(), client.Filter{Project: v.project(), Status: status})
		if err != nil {
			return err
		}
		if len(some.Items) > 0 {
			p.Running = &some.Items[0]
		}
	}
	if back := v.URL.Query().Get("back"); back != "" {
		p.Rollback, p.Tab = v.planRollback(back), "deployments"
	}
	return nil
}

// addTimelines loads the timelines of replaced deployments, which list responses omit. Only the timeline records when
// such a deployment went live. If it cannot be loaded, the deployment is shown without a duration.
func (v *request) addTimelines(list []fsm.Deployment) {
	for i := range list {
		d := &list[i]
		if d.Status != fsm.StatusSuperseded {
			continue
		}
		full, err := v.api.Deployment(v.Context(), d.ID)
		if err != nil {
			d.FinishedAt = 0
		}
		d.Events = full.Events
	}
}

// node returns a node's current status. An unknown node is reported as unreachable.
func (v *request) node(id string) api.Peer {
	for _, n := range v.layout.health.Nodes {
		if n.ID == id {
			return n
		}
	}
	return api.Peer{ID: id}
}

// projectActions registers the forms and subpages of the project page.
func (s *server) projectActions() {
	s.pages.HandleFunc("GET /projects/{project}/domains", s.page(projectDomains))
	s.pages.HandleFunc("GET /projects/{project}/edit", s.page(editService))
	s.pages.HandleFunc("GET /projects/{project}/jobs/{job}", s.page(job))
	s.handleForm("POST /projects/{project}/jobs/{job}/run", runJob)
	s.handleForm("POST /projects/{project}/jobs/{job}/cancel", cancelJobRun)
	s.handleForm("POST /projects/{project}/services", updateService)
	s.handleForm("POST /projects/{project}/restart", operateServices((*client.Client).Restart))
	s.handleForm("POST /projects/{project}/stop", operateServices((*client.Client).Stop))
	s.handleForm("POST /projects/{project}/start", operateServices((*client.Client).Start))
	s.handleForm("POST /new", createProject)
	s.handleForm("POST /projects/{project}/rollback", rollBack)
	s.handleForm("POST /projects/{project}/domains", changeDomains)
	s.handleForm("POST /projects/{project}/env", changeEnv)
	s.handleSecretForm("POST /projects/{project}/env/reveal", revealVariable)
	s.handleForm("POST /projects/{project}/compose-file", editPasted)
	s.pages.HandleFunc("GET /projects/{project}/compose-file", s.page(pasteForm))
	s.pages.HandleFunc("GET /projects/{project}/promote", s.page(planPromotion))
	s.handleForm("POST /projects/{project}/promote", promote)
	s.pages.HandleFunc("GET /projects/{project}/terminal", allowInlineStyles(s.page(terminal)))
	s.pages.HandleFunc("GET "+assetPrefix+"terminal/{project}", s.terminalSocket)
	s.handleForm("POST /projects/{project}/hook", setHook)
	s.handleForm("POST /projects/{project}/hook/remove", removeHook)
	s.handleForm("POST /projects/{project}/pull-requests/{number}/approve", deployPullRequest((*client.Client).ApprovePullRequest))
	s.handleForm("POST /projects/{project}/pull-requests/{number}/redeploy", deployPullRequest((*client.Client).RedeployPullRequest))
	s.handleForm("POST /projects/{project}/maintenance", beginMaintenance)
	s.handleForm("POST /projects/{project}/maintenance/end", endMaintenance)
	s.handleForm("POST /projects/{project}/databases", addDatabase)
	s.handleForm("POST /projects/{project}/switchover", switchOver)
	s.volumeActions()
	s.handleForm("POST /projects/{project}/host-rights/grant", changeHostRight((*client.Client).GrantHostRight))
	s.handleForm("POST /projects/{project}/host-rights/revoke", changeHostRight((*client.Client).RevokeHostRight))
	s.handleForm("POST /projects/{project}/delete", deleteProject)
}

// newProject is the page that creates an empty project.
func newProject(*request) (view, error) { return view{name: "new", title: "New project"}, nil }

func createProject(v *request) (string, error) {
	in := api.ProjectCreate{Name: strings.TrimSpace(v.PostForm.Get("name")), Domains: input.List(v.PostForm.Get("domains"))}
	if _, err := v.api.CreateProject(v.Context(), in); err != nil {
		return "", err
	}
	return "/projects/" + url.PathEscape(in.Name), nil
}

// readDeletePlan loads the plan for deleting the project. It does so only on request, because the nodes measure every volume.
func (v *request) readDeletePlan(p *projectPage, project api.Project) error {
	if !v.URL.Query().Has("delete") || v.layout.Lacks("GET /api/projects/:project/volumes/delete", project.Name) != "" {
		return nil
	}
	volumes, err := v.api.PlanVolumeDelete(v.Context(), project.Name, "", "")
	if err != nil {
		return err
	}
	p.DeletePlan, p.DeleteDigest, p.Tab = plantext.ProjectDelete(project, volumes), volumes.Digest, "settings"
	return nil
}

// deleteProject requires the project's name as confirmation, because deletion is permanent.
func deleteProject(v *request) (string, error) {
	if name := v.project(); v.PostForm.Get("name") != name {
		return "", errs.New(errs.Invalid, "the confirmation %q does not match the project name", errs.Clip(v.PostForm.Get("name"))).WithField("name").WithHint("type %s to confirm", name)
	}
	if err := v.api.DeleteProjectAsPlanned(v.Context(), v.project(), v.PostForm.Get("plan_digest")); err != nil {
		return "", err
	}
	return "/", nil
}

// number returns a deployment's number in the API's format.
func number(d fsm.Deployment) string { return strconv.FormatUint(d.Number, 10) }
