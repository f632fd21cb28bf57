// Package build turns a deployment's source into something to deploy. It clones repositories, reads the project file,
// decides whether the source is a static site or needs an image build, and creates a site's manifest.
package build

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/feature"
	"kontiki/internal/config"
	"kontiki/internal/deploy"
	"kontiki/internal/detect"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
	"kontiki/internal/source"
)

var _ agent.Sources = Sources{}

// Sources clones and inspects deployment sources under the cluster's current source rules. It is safe for concurrent use.
type Sources struct {
	Logger *slog.Logger // optional

	dir   string // directory for clones
	rules func() fsm.SourceRules
	// approved reports whether the project's live deployment was built with the credential. If nil, no credential is
	// approved.
	approved func(project, credential string) bool
	level    func() fsm.Level  // the cluster's level; nil disables the warnings that need it
	state    func() *fsm.State // nil disables the checks and warnings that need it
	live     fsm.Shape         // the live deployment's shape, if state is nil
}

// NewSources returns Sources that clone into dir.
func NewSources(dir string, state func() *fsm.State) Sources {
	return Sources{dir: dir, state: state,
		rules:    func() fsm.SourceRules { return state().Settings().Sources },
		level:    func() fsm.Level { return state().Level() },
		approved: func(project, credential string) bool { return builtWith(state(), project, credential) }}
}

// builtWith reports whether the project's live deployment was built with the credential. If so, a deployment request
// has already approved the credential for this project.
func builtWith(s *fsm.State, project, credential string) bool {
	active := s.ActiveOf(s.Project(project))
	return active != nil && slices.Contains([]string{active.Spec.Build.Credential, active.Spec.Build.SSH}, credential)
}

// Clone implements agent.Sources.
func (s Sources) Clone(ctx context.Context, d *fsm.Deployment, g fsm.Git, c credential.Credential, progress engine.ProgressFunc) (agent.Tree, error) {
	rules := s.rules()
	tree, err := source.Clone(ctx, source.CloneRequest{URL: g.URL, Ref: cmp.Or(g.Commit, g.Ref), Submodules: g.Submodules, LFS: g.LFS,
		Credential: source.GitCredential{Server: c.Server, Username: c.Username, Secret: c.Secret, KnownHosts: c.KnownHosts},
		Scope:      s.credentialScope(d.Project, g),
		Rules:      source.GitRules{Local: rules.Local, Private: rules.Private, Limit: rules.Limit},
		Dir:        s.dir, Progress: func(line string) { progress(line, -1) }, Output: outputOf})
	if err != nil {
		return agent.Tree{}, err
	}
	if err := checkIgnoredProject(tree.IgnoredProject, d, progress); err != nil {
		return agent.Tree{}, errors.Join(err, tree.Close())
	}
	return agent.Tree{Archive: tree, Format: string(tree.Format), Commit: tree.Commit}, nil
}

// credentialScope limits a pull request's preview to the repositories that its parent's live commit uses. For any other
// project, it returns nil.
func (s Sources) credentialScope(project string, g fsm.Git) *source.CredentialScope {
	if !fsm.IsPreviewName(project) {
		return nil
	}
	state, scope := s.state(), &source.CredentialScope{}
	if live := state.ActiveOf(state.Project(fsm.ParentProject(project))); live != nil {
		if trusted := live.Source.Git; trusted != nil && trusted.URL == g.URL && trusted.Credential == g.Credential {
			scope.TrustedCommit = trusted.Commit
		}
	}
	return scope
}

// outputOf returns the build output directory in a project file, or "". Errors in the file are reported later, by
// Inspect.
func outputOf(text []byte) string {
	p, err := config.ReadProject(text, config.Reading{File: source.ProjectFile})
	if err != nil || p.Spec.Build == nil {
		return ""
	}
	return p.Spec.Build.Output
}

// Inspect implements agent.Sources. One pass over the archive both decides its kind and builds a site's manifest.
func (s Sources) Inspect(ctx context.Context, archive agent.Blob, d *fsm.Deployment) (agent.Inspection, error) {
	survey, err := source.SurveyArchive(ctx, archive, source.Format(d.Source.Format), source.DefaultLimits)
	if err != nil {
		return agent.Inspection{}, err
	}
	found, spec := agent.Inspection{}, d.Spec
	if d.Service != "" { // the services have been declared, and this is the build of one of them
		return application{s, archive, survey, d, spec}.inspectProcess(ctx)
	}
	if len(d.Requested) > 0 {
		if found, err = s.withProject(survey.Project, d); err == nil {
			err = cmp.Or(s.checkCredential(found, d), s.checkDomains(found, d))
		}
		if err != nil {
			return agent.Inspection{}, err
		}
		if found.Spec != nil {
			spec = *found.Spec
		}
	}
	unread := unreadProjectWarnings(survey.Project, d)
	if len(spec.Watch) > 0 {
		if found.WatchDigest, err = survey.WatchDigest(spec.Watch); err != nil {
			return agent.Inspection{}, err
		}
	}
	if found, err = (application{s, archive, survey, d, spec}).inspect(ctx, found); err == nil && len(spec.Watch) > 0 && found.WatchDigest == "" {
		found.Warnings = append(found.Warnings, `no files match the "watch" patterns, so every push is deployed`)
	}
	found.Warnings = append(unread, found.Warnings...)
	if fsm.IsPreviewName(d.Project) {
		found.Notes = append(found.Notes, "a pull request preview ignores domains, links, published ports, replicas, snapshots, failover, jobs and build credentials")
	}
	return found, err
}

// inspect decides how the application is built, and adds that to found.
func (a application) inspect(ctx context.Context, found agent.Inspection) (agent.Inspection, error) {
	s, archive, survey, d, spec := a.Sources, a.archive, a.survey, a.d, a.spec
	if plan, err := a.detected(ctx); err != nil {
		return agent.Inspection{}, err
	} else if plan != nil {
		return a.inspectDetected(ctx, found, plan), nil
	}
	plan, doubts, err := a.checkKind(ctx)
	if err != nil {
		return agent.Inspection{}, err
	} else if plan != nil {
		found = a.inspectDetected(ctx, found, plan)
		found.Warnings = append(found.Warnings, doubts...)
		return found, nil
	}
	if compose, err := s.isCompose(survey, spec, d); err != nil {
		return agent.Inspection{}, err
	} else if compose {
		found.Declare, found.Requires = a.declare, agent.RequiredLevel{What: "compose files", Level: fsm.Level8}
		found.Warnings = slices.Concat(s.removals(found, d, api.ChangeVolume), doubts, lfsWarnings(survey, nil, d))
		return found, nil
	}
	build := spec.Build
	if unused := source.UnusedCompose(survey.ComposeFiles()); unused != "" {
		found.Warnings = []string{unused}
	}
	if build.CustomizesAuto() {
		found.Warnings = append(found.Warnings, detect.UnusedSettings)
	}
	kind, err := survey.Decide(build.Dockerfile, build.Output)
	if err != nil {
		return agent.Inspection{}, err
	}
	if kind == source.KindImage {
		found.Kind, found.Requires = fsm.ArtifactImage, requiredLevel(survey.Later())
		moved, err := a.checkVolumePaths(ctx)
		if err != nil {
			return agent.Inspection{}, err
		}
		procfile, err := a.unusedProcfile(ctx)
		advice := detect.UrgentFirst(slices.Concat(found.Warnings, procfile, a.dockerfileWarnings(ctx, found.Env)))
		found.Warnings = slices.Concat(moved, s.removals(found, d), a.envFileWarnings(ctx, build), lfsWarnings(survey, nil, d), advice)
		return found, err
	}
	site, err := survey.Site(ctx, build.Output)
	if err == nil {
		err = checkEnvFiles(survey, site)
	}
	if err != nil {
		return agent.Inspection{}, err
	}
	manifest, ruleWarnings, err := s.siteWithRules(ctx, archive, source.Format(d.Source.Format), survey, site)
	if err != nil {
		return agent.Inspection{}, err
	}
	found.Kind, found.Site = fsm.ArtifactStatic, manifest
	found.Warnings = slices.Concat(s.removals(found, d), doubts, lfsWarnings(survey, &site, d), found.Warnings)
	if message := survey.UnbuiltWarning(build.Output); message != "" {
		found.Warnings = append(found.Warnings, message)
	}
	if len(spec.Jobs) > 0 {
		found.Warnings = append(found.Warnings, "jobs are ignored because a static site has no container to run them in. Add a Dockerfile, or remove the jobs")
	}
	found.Warnings = append(found.Warnings, ruleWarnings...)
	return found, nil
}

// lfsWarnings returns warnings about Git LFS pointers whose content is missing.
func lfsWarnings(survey source.Survey, site *source.Manifest, d *fsm.Deployment) (all []string) {
	fix := source.PullPointers
	if d.Source.Git != nil {
		fix = "deploy with --lfs to download the files. If you use a webhook, configure it with --lfs too"
	}
	if about := source.PointerWarning(survey.Pointers(site), fix); about != "" {
		all = append(all, about)
	}
	return all
}

// withProject resolves the spec using the content of the source's project file. file is nil if there is no project
// file. The spec is merged from, in increasing order of precedence: the defaults or inherited settings, the file with
// its environment overlay, and the request.
func (s Sources) withProject(file []byte, d *fsm.Deployment) (agent.Inspection, error) {
	if file == nil {
		if d.Environment == "" || deploy.HasPromotedSource(d) {
			return agent.Inspection{}, nil
		}
		return agent.Inspection{}, errs.New(errs.Invalid, "the environment %q does not exist, because the source has no %s", d.Environment, source.ProjectFile).
			WithField("environment").WithHint("omit the environment, or add the file to the root of the source")
	}
	p, err := config.ReadProject(file, config.Reading{File: source.ProjectFile, Environment: d.Environment, SkipLocal: deploy.HasPromotedSource(d)})
	if err != nil {
		return agent.Inspection{}, err
	}
	var requested api.Spec
	if err := json.Unmarshal(d.Requested, &requested); err != nil {
		return agent.Inspection{}, errs.New(errs.Internal, "failed to decode the requested settings of deployment %s: %w", d.ID, err)
	}
	spec, setBy := requested.OverFile(p.Spec, d) // excludes env, which Apply merges
	found := agent.Inspection{Spec: &spec, Env: p.Spec.Env}
	if fsm.IsPreviewName(d.Project) {
		spec = s.state().ConfineToPreview(d.Project, spec)
	}
	if err := spec.Validate(); err != nil {
		return agent.Inspection{}, err
	}
	if s.level != nil && s.level().Has(feature.InheritedSettings) {
		found.SetBy = setBy
	}
	return found, nil
}

// removals returns warnings about what the deployment will remove from its project, given the settings in its project
// file. unknown lists the kinds of change that cannot be determined yet; they produce no warnings.
func (s Sources) removals(found agent.Inspection, d *fsm.Deployment, unknown ...api.ChangeKind) []string {
	if s.state == nil || len(d.Requested) == 0 {
		return nil
	}
	next := *d
	if found.Spec != nil {
		file := map[string]fsm.Sealed{}
		for name := range found.Env {
			file[name] = fsm.Sealed{} // only the variable names are compared
		}
		next.Spec = *found.Spec
		next.Spec.Env, _ = d.MergeFileEnv(file, nil)
	}
	changes := deploy.Draft{Next: &next, Kind: found.Kind, Unread: unknown}.Changes(s.state())
	if found.Kind != "" && !d.Preview { // a single container or a site
		kept := []string{""}
		for _, job := range next.Spec.Jobs {
			kept = append(kept, job.Name)
		}
		changes = deploy.WithServices(s.state(), changes, s.state().ActiveOf(s.state().Project(d.Project)), kept)
	}
	// List these warnings first, because the deployment stores only the beginning of a long list.
	urgent := []api.ChangeKind{api.ChangeVolume, api.ChangeAccess}
	slices.SortStableFunc(changes, func(a, b api.PlanChange) int { return slices.Index(urgent, b.Kind) - slices.Index(urgent, a.Kind) })
	return deploy.Warnings(changes)
}

// checkCredential prevents a project file from choosing a stored credential for its build, because anyone who can push
// to the repository could then extract it. The deployment request must name the credential, or the live deployment must
// have been built with it.
func (s Sources) checkCredential(found agent.Inspection, d *fsm.Deployment) error {
	if found.Spec == nil {
		return nil
	}
	for _, x := range []struct{ key, name, named string }{{"credential", found.Spec.Build.Credential, d.Spec.Build.Credential}, {"ssh", found.Spec.Build.SSH, d.Spec.Build.SSH}} {
		if x.name == "" || x.name == x.named || s.approved != nil && s.approved(d.Project, x.name) {
			continue
		}
		return errs.New(errs.Policy, "the source's %s requests the build credential %q, which is not allowed for this deployment", source.ProjectFile, x.name).
			WithField("build."+x.key).WithHint("deployments triggered by a git push can only use the live deployment's build credential. To change the credential, run: kontiki deploy --build-%s %s", x.key, x.name)
	}
	return nil
}

// Context implements agent.Sources.
func (s Sources) Context(ctx context.Context, archive agent.Blob, d *fsm.Deployment, w io.Writer) error {
	format, build := source.Format(d.Source.Format), d.Spec.Build
	if build.Context != "" {
		return source.ServiceContext(ctx, archive, format, source.BuildPaths{Context: build.Context, Dockerfile: build.Dockerfile}, build.DockerfileInContext(), w)
	}
	return source.Context(ctx, archive, format, w)
}

// checkDomains applies the API's checks to the domains of a project file.
func (s Sources) checkDomains(found agent.Inspection, d *fsm.Deployment) error {
	if found.Spec == nil || s.state == nil {
		return nil
	}
	state := s.state()
	return state.CheckNewDomains(d.Project, found.Spec.Domains, state.ClusterWide(d))
}

// BuildDifference implements agent.Apps.BuildDifference.
func BuildDifference(ctx context.Context, archive agent.Blob, format string, from, to fsm.Build) (string, error) {
	name := deploy.DockerfileOf(to)
	texts, err := source.ReadTexts(ctx, archive, source.Format(format), name)
	return deploy.BuildDifference(from, to, texts.Files[name]), err
}

// CheckGit validates a repository against the cluster's source rules and returns the URL to store.
func CheckGit(url, ref string, rules fsm.SourceRules) (string, error) {
	return source.PlainURL(url), source.CheckGit(url, ref, source.GitRules{Local: rules.Local, Private: rules.Private})
}
