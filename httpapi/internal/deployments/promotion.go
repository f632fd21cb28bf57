package deployments

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/config"
	"kontiki/internal/deploy"
	"kontiki/internal/source"
)

// Promote deploys what another project runs.
func (s *Handlers) Promote(c *rest.Call, in api.Promotion) error {
	defer c.TakeLong()()
	var result fsm.Result
	cmd, plan, err := s.promotion(c, in)
	if err == nil {
		result, err = c.Propose(cmd, c.Doc)
	} else {
		result, err = c.ReplayOr(err, c.Doc)
	}
	if err != nil {
		return err
	}
	return s.created(c, result, deploy.Warnings(plan.Changes))
}

// PlanPromotion returns the plan of Promote.
func (s *Handlers) PlanPromotion(c *rest.Call, in api.Promotion) error {
	defer c.TakeLong()()
	_, plan, err := s.promotion(c, in)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, plan)
}

// promotion returns the command and the plan of a promotion.
func (s *Handlers) promotion(c *rest.Call, in api.Promotion) (cmd fsm.DeploymentCreate, plan api.PromotionPlan, err error) {
	project := c.Param("project")
	from, err := s.promoted(c, in)
	if err != nil {
		return cmd, plan, err
	}
	state := c.Replica.State()
	r := &request{cmd: fsm.DeploymentCreate{Project: project},
		Create: true, Inherit: api.InheritLive, Environment: in.Environment, ReplaceEnvironment: in.ReplaceEnvironment}
	if live := deploy.Upcoming(state, project); live != nil {
		r.Environment = cmp.Or(in.Environment, live.Environment)
		if active := state.ActiveOf(state.Project(project)); active != nil && len(active.Members) > 0 && len(live.Members) == 0 && live.Artifact == nil && live.Rebuilds == "" && live.Source.Type == fsm.SourceUpload {
			if files, err := uploadedFiles(c, active); err != nil || len(files) > 0 {
				return cmd, plan, cmp.Or(err, error(errs.New(errs.Conflict, "deployment #%d has yet to read its env files, which the promotion keeps", live.Number).WithHint("try again when it has finished")))
			}
		}
		if r.Spec.Env, err = uploadedFiles(c, live); err != nil {
			return cmd, plan, err
		}
	}
	if err := s.check(c, r, "spec"); err != nil {
		return cmd, plan, err
	}
	r.cmd.PromotedFrom, r.cmd.Requested = from.ID, []byte(deploy.PromotionRequest)
	if r.cmd.Source, err = deploy.PromotedSource(state, from, project); err != nil {
		return cmd, plan, err
	}
	p, err := s.draftPromotion(c, state, r, from)
	if err != nil {
		return cmd, plan, err
	}
	plan = api.PromotionPlan{Plan: p.Plan(state, s.Hosts(c.Request.Context())), From: deploy.Planned(from)}
	plan.Changes = slices.Concat(p.Changes(state), deploy.WithServices(state, plan.Changes, state.ActiveOf(state.Project(project)), ownServices(from)))
	return r.command(c), plan, nil
}

// uploadedFiles returns the env files and secrets that were part of the archive of d, as if they had been sent separately. The
// promotion replaces that archive.
func uploadedFiles(c *rest.Call, d *fsm.Deployment) (env map[string]string, err error) {
	if d.Source.Type != fsm.SourceUpload || deploy.HasPromotedSource(d) {
		return nil, nil
	}
	env, files := map[string]string{}, map[string]string{}
	for name, sealed := range d.Spec.Env {
		if id, ok := strings.CutPrefix(name, fsm.SourceFileVariable("")); ok {
			if files[fsm.SentFileVariable(id)], err = c.Unseal("env/"+name, sealed); err != nil {
				return nil, err
			}
		}
	}
	deploy.AddFilesThatFit(env, files)
	return env, nil
}

// promoted returns the deployment to promote, if the caller has the route's role on its project too.
func (s *Handlers) promoted(c *rest.Call, in api.Promotion) (*fsm.Deployment, error) {
	project := c.Param("project")
	if err := cmp.Or(rest.CheckName("project", "project", project), rest.CheckName("from", "project", fsm.ParentProject(in.From))); err != nil {
		return nil, err
	}
	if err := c.MayIn(in.From); err != nil {
		return nil, err
	}
	c.Project = project
	if err := c.CatchUp(); err != nil {
		return nil, err
	}
	id, err := s.rollbackTarget(c, in.From, in.Deployment)
	if err != nil {
		return nil, err
	}
	state := c.Replica.State()
	p := state.Project(in.From)
	if p == nil {
		return nil, fsm.NotFound("project", in.From)
	}
	from := state.Deployment(cmp.Or(id, p.Active))
	if from == nil {
		return nil, errs.New(errs.Conflict, "project %q has no live deployment to promote", p.Name).WithField("from").WithHint("deploy it first")
	}
	return from, state.CheckPromotion(from, project)
}

// draftPromotion resolves the source's project file for the project that it is promoted to, as the builder will.
func (s *Handlers) draftPromotion(c *rest.Call, state *fsm.State, r *request, from *fsm.Deployment) (p deploy.Promotion, err error) {
	p.From = from
	kind, dockerfile := fsm.ArtifactImage, deploy.DockerfileOf(from.Spec.Build)
	if !from.HasContainers() {
		kind = fsm.ArtifactStatic
	}
	var texts source.Texts
	if from.Source.Type != fsm.SourceImage {
		if texts, err = s.readSource(c, from, dockerfile); err != nil {
			return p, err
		}
	}
	var file *api.Spec
	if r.Complete = texts.Project == nil; !r.Complete {
		own, err := config.ReadProject(texts.Project, config.Reading{File: source.ProjectFile, Environment: r.Environment, SkipLocal: true})
		if err != nil {
			return p, err
		}
		if own.Name == from.Project {
			return p, errs.New(errs.Conflict, "the settings in %s are those of project %q, not of %q", source.ProjectFile, from.Project, r.cmd.Project).WithField("environment").
				WithHint("add an environment for %s to the file and deploy %s again, then select it with --environment", r.cmd.Project, from.Project)
		}
		if other := config.EnvironmentFor(texts.Project, source.ProjectFile, r.cmd.Project); other != "" && own.Name != r.cmd.Project && !r.ReplaceEnvironment {
			return p, errs.New(errs.Conflict, "%s has settings for project %q in environment %s, which is not selected", source.ProjectFile, r.cmd.Project, other).WithField("environment").
				WithHint("select it: kontiki promote %s %s --environment %s", from.Project, r.cmd.Project, other)
		}
		// An error here only makes the plan list more settings that are not promoted.
		theirs, _ := config.ReadProject(texts.Project, config.Reading{File: source.ProjectFile, Environment: from.Environment, SkipLocal: true})
		file, p.FromFile, p.Overridden = &own.Spec, theirs.Spec, overridden(c, deploy.Upcoming(state, r.cmd.Project), own.Spec.Env)
	}
	p.Draft, p.Dockerfile = deploy.NewDraft(state, r.Deploy, r.cmd, kind, file), texts.Files[dockerfile]
	resolved := r.command(c) // refuse now what the builder would refuse later
	resolved.Spec = p.Next.Spec
	resolved.Spec.Env = r.cmd.Spec.Env
	return p, c.DryRun(resolved)
}

// overridden returns the variables to which a project file gives another value than the live deployment has, perhaps from a flag.
func overridden(c *rest.Call, live *fsm.Deployment, file map[string]string) (names []string) {
	if live == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(file)) {
		if sealed, has := live.Spec.Env[name]; has && live.SetBy[fsm.EnvKey(name)] != fsm.SetByFile {
			if value, err := c.Unseal("env/"+name, sealed); err == nil && value != file[name] {
				names = append(names, name)
			}
		}
	}
	return names
}

func (s *Handlers) readSource(c *rest.Call, d *fsm.Deployment, names ...string) (source.Texts, error) {
	if s.ReadSource == nil {
		return source.Texts{}, rest.NotConfigured("reading sources")
	}
	return s.ReadSource(c.Request.Context(), d.Source, names...)
}

// ownServices returns the names of the services that the source of d declares.
func ownServices(d *fsm.Deployment) (names []string) {
	for _, m := range d.Members {
		if m.Name != "" && !m.Attached {
			names = append(names, m.Name)
		}
	}
	return names
}
