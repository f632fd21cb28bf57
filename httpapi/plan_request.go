package httpapi

import (
	"maps"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/plantext"
)

// planRequest is a deployment to plan.
type planRequest struct {
	queued *fsm.Deployment  // the deployment as queued, from which the leader chooses nodes
	next   *fsm.Deployment  // the deployment with its project file applied, if the file is known
	kind   fsm.ArtifactKind // "" if unknown
	// unread lists the kinds of change that a project file may still make once it is read. It is nil if there is no
	// unread file.
	unread []api.ChangeKind
	// exclusive is true if the deployment has volumes that it cannot share, even if next does not list them.
	exclusive bool
}

// planDeploy returns the plan of a deployment request.
func (s *server) planDeploy(c *call) error {
	var in api.PlanRequest
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	r := &request{Deploy: in.Deploy, cmd: fsm.DeploymentCreate{Project: c.Param("project")}}
	if err := checkName("project", "project", r.cmd.Project); err != nil {
		return err
	}
	if err := checkKind(in.Kind, in.Image != nil); err != nil {
		return err
	}
	base, err := s.resolve(c, r, "spec")
	if err != nil {
		return err
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	if state.Project(r.cmd.Project) == nil && !in.Create {
		return noProject(r.cmd.Project)
	}
	if len(in.Services) > 0 && !state.Has(feature.Services) {
		return fsm.UpgradePending(fsm.Level(feature.Services), state.Level(), nil).WithHint("compose files require a newer Kontiki version on all nodes: see `kontiki upgrade`")
	}
	r.cmd.Spec.Env = placeholders(in.Spec.Env)
	base.apply(&r.cmd, state.Level())
	r.cmd.Source.Type = sourceType(in.Deploy)
	plan := s.planIn(c, state, r.draft(state, in.Kind, in.File))
	if in.Preview {
		plan.Changes = plantext.WithPreviewServices(plan.Changes, in.Services)
	} else {
		live := state.ActiveOf(state.Project(r.cmd.Project))
		plan.Changes = plantext.WithServices(state, plan.Changes, live, in.Services)
		if in.VolumeUses != nil {
			plan.Changes = append(plan.Changes, plantext.ServiceVolumes(state, live, in.VolumeUses, in.Services)...)
		}
	}
	return c.reply(http.StatusOK, plan)
}

func sourceType(in api.Deploy) fsm.SourceType {
	switch {
	case in.Git != nil:
		return fsm.SourceGit
	case in.Image != nil:
		return fsm.SourceImage
	}
	return fsm.SourceUpload
}

func checkKind(kind fsm.ArtifactKind, image bool) error {
	switch {
	case kind != "" && !slices.Contains(artifactKinds, kind):
		return errs.New(errs.Invalid, "invalid kind %q", errs.Clip(string(kind))).WithField("kind").WithHint("use static or image, or omit the parameter")
	case image && kind == fsm.ArtifactStatic:
		return errs.New(errs.Invalid, "kind=static cannot be combined with source=image").WithField("kind").WithHint("omit the kind parameter, or use kind=%s", fsm.ArtifactImage)
	}
	return nil
}

// placeholders returns dummy values for variables, because a plan needs only their names.
func placeholders(env map[string]string) map[string]fsm.Sealed {
	out := map[string]fsm.Sealed{}
	for name := range env {
		out[name] = fsm.Sealed{}
	}
	return out
}

// draft returns the deployment that the request's command would queue. file is its project file, nil if unknown.
func (r *request) draft(state *fsm.State, kind fsm.ArtifactKind, file *api.Spec) planRequest {
	d := &fsm.Deployment{Project: r.cmd.Project, Source: r.cmd.Source, Spec: r.cmd.Spec}
	d.Preview, d.SetBy, d.Spec.Env = r.Preview, r.cmd.SetBy, map[string]fsm.Sealed{}
	if p := state.Project(d.Project); p != nil {
		maps.Copy(d.Spec.Env, p.Env)
	}
	maps.Copy(d.Spec.Env, r.cmd.Spec.Env)
	next := *d
	in := planRequest{queued: d, next: &next, kind: kind}
	switch {
	case d.IsImage():
		in.kind = fsm.ArtifactImage
	case r.Complete:
	case file != nil:
		next.Spec, _ = r.Spec.OverFile(*file, d)
		next.Spec.Env, _ = d.MergeFileEnv(placeholders(file.Env), nil)
	default:
		in.unread = []api.ChangeKind{api.ChangeVariable, api.ChangeSetting}
		if r.Spec.Volumes == nil {
			in.unread = append(in.unread, api.ChangeVolume)
		}
		if r.Spec.Edge == nil || r.Spec.Edge.Access == nil {
			in.unread = append(in.unread, api.ChangeAccess)
		}
		if live := state.ActiveOf(state.Project(d.Project)); live != nil && !d.Preview {
			assumeSameFile(&next, live, r.Spec)
		}
	}
	return in
}

// assumeSameFile plans as if the project file were unchanged, to avoid false warnings. It copies the settings that the
// live deployment took from its project file to next, except for access rules.
func assumeSameFile(next, live *fsm.Deployment, asked api.Spec) {
	spec, setBy := declared(live)
	access := next.Spec.Edge.Access
	next.Spec = asked.Over(next.Spec.WithKeys(spec, slices.DeleteFunc(setBy.Keys(fsm.SetByFile), func(key string) bool { return key == "domains" })...))
	next.Spec.Edge.Access = access
	for name, value := range spec.Env {
		if _, set := next.Spec.Env[name]; !set && setBy[fsm.EnvKey(name)] == fsm.SetByFile {
			next.Spec.Env[name] = value
		}
	}
}

// changes returns the differences from the live deployment.
func (in planRequest) changes(state *fsm.State) []api.PlanChange {
	_, left := in.imageData(state.ActiveOf(state.Project(in.next.Project)))
	return append(plantext.Changes(state, in.next, in.unread...), plantext.LeftData(left)...)
}

// imageData splits the live image's VOLUME paths into those whose data the new deployment keeps (kept) and those whose
// data it does not get (left). If the new image is unknown, it is assumed to declare the same paths.
func (in planRequest) imageData(live *fsm.Deployment) (kept, left []string) {
	if live == nil || in.next.Preview {
		return nil, nil
	}
	var paths []string
	for _, v := range live.Spec.Container.ImageData() {
		paths = append(paths, v.Path)
	}
	next := in.next.WithImageData(paths)
	if in.knowsImage() {
		next = in.next.Keeping()
	}
	for _, v := range live.Spec.Container.ImageData() {
		if in.kind != fsm.ArtifactStatic && slices.Contains(next.Spec.Container.Volumes, v) {
			kept = append(kept, v.Path)
		} else {
			left = append(left, v.Path)
		}
	}
	return kept, left
}

// knowsImage reports whether the VOLUME paths of the new image are known.
func (in planRequest) knowsImage() bool {
	a := in.next.Artifact
	return a != nil && a.Image != nil && a.Image.Declares != nil
}

// plan returns the plan of a deployment that is described by query parameters. They contain no spec, so the plan does
// not list changes.
func (s *server) plan(c *call) error {
	create, err := c.query.flag("create")
	if err != nil {
		return err
	}
	in, err := c.planQuery()
	if err != nil {
		return err
	}
	name := c.Param("project")
	if err := checkName("project", "project", name); err != nil {
		return err
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	if state.Project(name) == nil && !create {
		return noProject(name)
	}
	if live := state.ActiveOf(state.Project(name)); live != nil && (in.exclusive || in.unread != nil && !in.next.Preview && in.kind != fsm.ArtifactStatic) {
		container := &in.next.Spec.Container // assume that the new deployment has the live deployment's volumes
		container.Volumes, container.Overlap = live.Spec.Container.NamedVolumes(), !in.exclusive && live.Spec.Container.Overlap
	}
	plan := s.planIn(c, state, in)
	plan.Compared, plan.Changes = false, nil
	return c.reply(http.StatusOK, plan)
}

// planQuery reads the deployment to plan from the query.
func (c *call) planQuery() (planRequest, error) {
	d := &fsm.Deployment{Project: c.Param("project")}
	in, unread := planRequest{queued: d, next: d}, false
	health, err := c.healthQuery()
	if err != nil {
		return in, err
	}
	d.Spec = api.Spec{Health: health}.WithDefaults()
	for name, to := range map[string]*bool{"preview": &d.Preview, "exclusive": &in.exclusive, "unread": &unread} {
		if *to, err = c.query.flag(name); err != nil {
			return in, err
		}
	}
	if unread {
		in.unread = []api.ChangeKind{api.ChangeSetting}
	}
	d.Spec.Container.Overlap = c.query["exclusive"] != "" && !in.exclusive
	if d.Spec.Replicas, err = c.replicas(); err != nil {
		return in, err
	}
	if d.Source.Type, err = oneOf(c.query, "source", sourceTypes); err != nil {
		return in, err
	}
	if in.kind, err = oneOf(c.query, "kind", artifactKinds); err != nil {
		return in, err
	}
	if d.Spec.Container.ImageVolumes, err = oneOf(c.query, "image_volumes", []fsm.ImageVolumes{fsm.ImageVolumesKeep, fsm.ImageVolumesFresh}); err != nil {
		return in, err
	}
	if err := checkKind(in.kind, d.IsImage()); err != nil {
		return in, err
	}
	switch d.Source.Type {
	case "":
		d.Source.Type = fsm.SourceUpload
	case fsm.SourceImage:
		in.kind = fsm.ArtifactImage
	}
	return in, nil
}
