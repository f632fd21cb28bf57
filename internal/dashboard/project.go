package dashboard

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// projectPage shows a project and its deployments.
type projectPage struct {
	projectRow
	Services []service
	Versions []fsm.Deployment
	History  *api.History
	Older    string // URL of older deployments; "" for none
	Newest   string // URL of the first page; "" on the first page
	Before   bool   // there is a deployment to roll back to
	Back     *rollback
	Apply    *rollback // the plan of env apply; nil if no variable is pending
	Env      api.EnvNames
	Hook     *hookPart
	Pass     string // maintenance bypass link, shown only once
	Kept     []string
	Lacking  hostRow // why several hosts have no certificate

	VolumeList api.Volumes
}

// service is one service of the live deployment and its replicas.
type service struct {
	Name     string // "" if it is the only service
	Replicas []replica
}

// replica is an instance of the live deployment.
type replica struct {
	fsm.Instance
	State string
	Box   *box // container usage; nil if unknown
}

func projectPath(v *visit) string { return "/api/projects/" + url.PathEscape(v.PathValue("project")) }

// pageOf returns the URL of the project's page.
func pageOf(v *visit) string { return "/projects/" + url.PathEscape(v.PathValue("project")) }

func project(v *visit) (view, error) {
	p, err := readProject(v)
	if err != nil {
		return view{}, err
	}
	return v.showProject(p), nil
}

func (v *visit) showProject(p *projectPage) view {
	return view{name: "project", title: p.Name, data: p, events: own + "events?" + url.Values{"project": {p.Name}}.Encode()}
}

// readProject loads the page data of the project in the request path.
func readProject(v *visit) (*projectPage, error) {
	path := projectPath(v)
	var found api.Project
	if err := v.ask.get(path, nil, &found); err != nil {
		return nil, err
	}
	p := &projectPage{projectRow: projectRow{Project: found.Project, State: stateOf(found.Project)}}
	if err := v.readServing(p); err != nil {
		return nil, err
	}
	if err := v.readDeployments(p); err != nil {
		return nil, err
	}
	if err := v.ask.get(path+"/env", nil, &p.Env); err != nil {
		return nil, err
	}
	if p.Env.Pending() {
		p.Apply = v.planEnvApply()
	}
	if err := v.readVolumes(p); err != nil {
		return nil, err
	}
	if err := v.readHook(p); err != nil {
		return nil, err
	}
	rows := []projectRow{p.projectRow}
	if err := v.complete(rows); err != nil {
		return nil, err
	}
	p.projectRow = rows[0]
	p.Lacking = extractCommonReason(p.Hosts)
	return p, nil
}

// readServing loads the live deployment and its replicas by service.
func (v *visit) readServing(p *projectPage) error {
	if p.Project.Active == "" {
		return nil
	}
	p.Active = new(fsm.Deployment)
	if err := v.ask.get("/api/deployments/"+p.Project.Active, nil, p.Active); err != nil {
		return err
	}
	p.Serving = servingOf(*p.Active, v.around.health.Nodes)
	p.State = p.Serving.confirm(p.State)
	if len(p.Active.Instances) > 0 {
		only, boxes := service{}, v.boxesOf(p.Name, p.Active.ID)
		for _, i := range p.Active.Instances {
			only.Replicas = append(only.Replicas, replica{Instance: i, State: string(api.ReplicaHealth(i, v.node(i.Node))), Box: boxes[i.Node]})
		}
		p.Services = []service{only}
	}
	for _, volume := range p.Active.Spec.Container.Volumes {
		p.Kept = append(p.Kept, volume.Path)
	}
	return nil
}

// readDeployments loads one page of deployments, the deployment in progress and, if requested, a rollback plan.
func (v *visit) readDeployments(p *projectPage) error {
	path := projectPath(v) + "/deployments"
	q := url.Values{"limit": {"20"}}
	if cursor := v.URL.Query().Get("cursor"); cursor != "" {
		q.Set("cursor", cursor)
		p.Newest = pageOf(v)
	}
	var versions api.Page[fsm.Deployment]
	if err := v.ask.get(path, q, &versions); err != nil {
		return err
	}
	p.Versions, p.History = versions.Items, versions.History
	v.addTimelines(p.Versions)
	p.Before = slices.ContainsFunc(p.Versions, func(d fsm.Deployment) bool { return d.Status == fsm.StatusSuperseded && !d.Collected })
	if versions.NextCursor != "" {
		p.Older = pageOf(v) + "?" + url.Values{"cursor": {versions.NextCursor}}.Encode()
	}
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
		var some api.Page[fsm.Deployment]
		if err := v.ask.get(path, url.Values{"status": {string(status)}}, &some); err != nil {
			return err
		}
		if len(some.Items) > 0 {
			p.Running = &some.Items[0]
		}
	}
	if back := v.URL.Query().Get("back"); back != "" {
		p.Back = v.planRollback(back)
	}
	return nil
}

// addTimelines reads the timelines of replaced deployments, which lists omit: only they say when such a deployment became live.
// One that cannot be read is shown without a duration.
func (v *visit) addTimelines(list []fsm.Deployment) {
	for i := range list {
		d := &list[i]
		if d.Status != fsm.StatusSuperseded {
			continue
		}
		var whole fsm.Deployment
		if err := v.ask.get("/api/deployments/"+d.ID, nil, &whole); err != nil {
			d.FinishedAt = 0
		}
		d.Events = whole.Events
	}
}

// node returns a node's current status. An unknown node is reported as unreachable.
func (v *visit) node(id string) api.Peer {
	for _, n := range v.around.health.Nodes {
		if n.ID == id {
			return n
		}
	}
	return api.Peer{Node: fsm.Node{ID: id}}
}

// projectActions registers the forms of the project page.
func (s *site) projectActions() {
	s.act("POST /new", createProject)
	s.act("POST /projects/{project}/rollback", rollBack)
	s.act("POST /projects/{project}/domains", changeDomains)
	s.act("POST /projects/{project}/env", changeEnv)
	s.act("POST /projects/{project}/hook", setHook)
	s.act("POST /projects/{project}/hook/remove", removeHook)
	s.act("POST /projects/{project}/maintenance", beginMaintenance)
	s.act("POST /projects/{project}/maintenance/end", endMaintenance)
	s.act("POST /projects/{project}/volumes/accept-empty", acceptEmptyVolume)
	s.act("POST /projects/{project}/volumes/adopt", adoptVolume)
	s.act("POST /projects/{project}/volumes/accept-change", acceptVolumeChange)
	s.act("POST /projects/{project}/delete", deleteProject)
}

// newProject is the page that creates an empty project.
func newProject(*visit) (view, error) { return view{name: "new", title: "New project"}, nil }

func createProject(v *visit) (string, error) {
	in := api.ProjectCreate{Name: strings.TrimSpace(v.PostForm.Get("name")), Domains: listed(v.PostForm.Get("domains"))}
	if err := v.ask.send(http.MethodPost, "/api/projects", nil, in, nil); err != nil {
		return "", err
	}
	return "/projects/" + url.PathEscape(in.Name), nil
}

// listed splits text at commas and white space.
func listed(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' || r == '\n' || r == '\r' || r == '\t' })
}

// changeDomains adds the entered domains and removes the selected ones. Domains added since the page was loaded are
// kept.
func changeDomains(v *visit) (string, error) {
	var p api.Project
	if err := v.ask.get(projectPath(v), nil, &p); err != nil {
		return "", err
	}
	add, remove := listed(v.PostForm.Get("add")), v.PostForm["remove"]
	if len(add)+len(remove) == 0 {
		return "", errs.New(errs.Invalid, "no domains were entered").WithHint("enter a domain, or select one to remove")
	}
	domains := slices.DeleteFunc(append([]string{}, p.Domains...), func(d string) bool { return slices.Contains(remove, d) })
	for _, d := range add {
		if !slices.Contains(domains, d) {
			domains = append(domains, d)
		}
	}
	if err := v.ask.send(http.MethodPatch, projectPath(v), nil, api.ProjectUpdate{Domains: &domains}, nil); err != nil {
		return "", err
	}
	return pageOf(v), nil
}

// deleteProject requires the project's name as confirmation, because deletion is permanent.
func deleteProject(v *visit) (string, error) {
	if name := v.PathValue("project"); v.PostForm.Get("name") != name {
		return "", errs.New(errs.Invalid, "%q is not the name of this project", errs.Clip(v.PostForm.Get("name"))).WithField("name").WithHint("type %s to confirm", name)
	}
	if err := v.ask.send(http.MethodDelete, projectPath(v), nil, nil, nil); err != nil {
		return "", err
	}
	return "/", nil
}

// number returns a deployment's number in the API's format.
func number(d fsm.Deployment) string { return strconv.FormatUint(d.Number, 10) }
