package deployments

import (
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/deploy"
)

var (
	sourceTypes   = []fsm.SourceType{fsm.SourceUpload, fsm.SourceGit, fsm.SourceImage}
	artifactKinds = []fsm.ArtifactKind{fsm.ArtifactStatic, fsm.ArtifactImage}
)

// PlanDeploy returns the plan of a deployment request.
func (s *Handlers) PlanDeploy(c *rest.Call, in api.PlanRequest) error {
	r := &request{Deploy: in.Deploy, cmd: fsm.DeploymentCreate{Project: c.Param("project")}}
	if err := rest.CheckName("project", "project", r.cmd.Project); err != nil {
		return err
	}
	if err := checkKind(in.Kind, in.Image != nil); err != nil {
		return err
	}
	base, err := s.resolve(c, r, "spec")
	if err != nil {
		return err
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	if state.Project(r.cmd.Project) == nil && !in.Create {
		return noProject(r.cmd.Project)
	}
	if len(in.Services) > 0 && !state.Has(feature.Services) {
		return fsm.UpgradePending(fsm.Level(feature.Services), state.Level(), nil).WithHint("compose files require a newer Kontiki version on all nodes: see `kontiki upgrade`")
	}
	if err := s.dryRun(c, in.Deploy); err != nil {
		return err
	}
	r.cmd.Spec.Env = deploy.Placeholders(in.Spec.Env)
	base.Apply(&r.cmd, state.Level())
	r.cmd.Source.Type = sourceType(in.Deploy)
	draft, live := deploy.NewDraft(state, r.Deploy, r.cmd, in.Kind, in.File), state.ActiveOf(state.Project(r.cmd.Project))
	// A viewer must not be able to test guesses of a value. Anyone who may deploy can read it from a container.
	if live != nil && c.Rights.Role(live.Project).Covers(fsm.Deployer) {
		keepEqualValues(c, draft.Next.Spec.Env, live.Spec.Env, in)
	}
	plan := draft.Plan(state, s.Hosts(c.Request.Context()))
	if in.VolumeUses != nil {
		plan = deploy.ForCompose(plan)
	}
	if in.Preview {
		plan.Changes = deploy.WithPreviewServices(plan.Changes, in.Services)
	} else {
		plan.Changes = deploy.WithServices(state, plan.Changes, live, in.Services)
		uses := fsm.Service{Spec: draft.Next.WithImageData(plan.ImageData).Spec}.VolumeUses()
		if in.VolumeUses != nil {
			uses = in.VolumeUses
			plan.Changes = append(plan.Changes, deploy.ServiceVolumes(state, live, in.VolumeUses, in.Services)...)
			plan.Changes = append(plan.Changes, deploy.UnusedVolumes(state, live, draft.Next.Spec, in.VolumeUses)...)
			plan.Changes = append(plan.Changes, deploy.OmittedByHook(state, live, draft.Next.Spec, in.VolumeUses)...)
		}
		plan.Changes = append(plan.Changes, deploy.EmptyVolumes(state, plan.Project, uses, c.CanView(""))...)
	}
	return c.Reply(http.StatusOK, plan)
}

// dryRun returns the error with which Deploy would refuse the request, apart from errors in its archive.
func (s *Handlers) dryRun(c *rest.Call, in api.Deploy) error {
	r := &request{Deploy: in, cmd: fsm.DeploymentCreate{Project: c.Param("project")}}
	if err := s.check(c, r, "spec"); err != nil {
		return err
	}
	if r.cmd.Source.Type == fsm.SourceUpload {
		r.cmd.Source.Digest = "sha256:" + strings.Repeat("0", 64)
	}
	return c.DryRun(r.command(c))
}

// keepEqualValues replaces each placeholder in next with the live variable if the request sets it to the same value. A value
// that cannot be decrypted counts as changed.
func keepEqualValues(c *rest.Call, next, live map[string]fsm.Sealed, in api.PlanRequest) {
	for name, sealed := range live {
		value, given := in.Spec.Env[name]
		if !given && in.File != nil {
			value, given = in.File.Env[name]
		}
		if placeholder, set := next[name]; !given || !set || placeholder.Box != nil {
			continue
		}
		if current, err := c.Unseal("env/"+name, sealed); err == nil && current == value {
			next[name] = sealed
		}
	}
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

// PlanFromQuery returns the plan of a deployment that is described by query parameters. They contain no spec, so the plan does
// not list changes.
func (s *Handlers) PlanFromQuery(c *rest.Call) error {
	create, err := c.Query.Flag("create")
	if err != nil {
		return err
	}
	in, err := planQuery(c)
	if err != nil {
		return err
	}
	name := c.Param("project")
	if err := rest.CheckName("project", "project", name); err != nil {
		return err
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	if state.Project(name) == nil && !create {
		return noProject(name)
	}
	if live := state.ActiveOf(state.Project(name)); live != nil && (in.Exclusive || in.Unread != nil && !in.Next.Preview && in.Kind != fsm.ArtifactStatic) {
		container := &in.Next.Spec.Container // assume that the new deployment has the live deployment's volumes
		container.Volumes, container.Overlap = live.Spec.Container.NamedVolumes(), !in.Exclusive && live.Spec.Container.Overlap
	}
	plan := in.Plan(state, s.Hosts(c.Request.Context()))
	plan.Compared, plan.Changes = false, nil
	return c.Reply(http.StatusOK, plan)
}

// planQuery reads the deployment to plan from the query.
func planQuery(c *rest.Call) (deploy.Draft, error) {
	d := &fsm.Deployment{Project: c.Param("project")}
	in, unread := deploy.Draft{Queued: d, Next: d}, false
	health, err := healthQuery(c)
	if err != nil {
		return in, err
	}
	d.Spec = api.Spec{Health: health}.WithDefaults()
	for name, to := range map[string]*bool{"preview": &d.Preview, "exclusive": &in.Exclusive, "unread": &unread} {
		if *to, err = c.Query.Flag(name); err != nil {
			return in, err
		}
	}
	if unread {
		in.Unread = []api.ChangeKind{api.ChangeSetting}
	}
	d.Spec.Container.Overlap = c.Query["exclusive"] != "" && !in.Exclusive
	if d.Spec.Replicas, err = parseReplicas(c); err != nil {
		return in, err
	}
	if d.Source.Type, err = rest.OneOf(c.Query, "source", sourceTypes); err != nil {
		return in, err
	}
	if in.Kind, err = rest.OneOf(c.Query, "kind", artifactKinds); err != nil {
		return in, err
	}
	if d.Spec.Container.ImageVolumes, err = rest.OneOf(c.Query, "image_volumes", []fsm.ImageVolumes{fsm.ImageVolumesKeep, fsm.ImageVolumesFresh}); err != nil {
		return in, err
	}
	if err := checkKind(in.Kind, d.IsImage()); err != nil {
		return in, err
	}
	switch d.Source.Type {
	case "":
		d.Source.Type = fsm.SourceUpload
	case fsm.SourceImage:
		in.Kind = fsm.ArtifactImage
	}
	return in, nil
}
