package node

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	projectfile "kontiki/internal/config" // the tests of this package have a config of their own
	"kontiki/internal/plantext"
	"kontiki/internal/source"
)

var _ agent.Sources = sources{}

// clonesDir is where repositories are cloned to, below the data directory.
const clonesDir = "clones"

// sources reads what is deployed, under the rules that are in force when it does.
type sources struct {
	dir   string // for clones
	rules func() fsm.SourceRules
	// approved reports whether the version that serves the project was built with the credential; nil for none.
	approved func(project, credential string) bool
	level    func() fsm.Level  // the cluster's; nil where nobody is warned
	state    func() *fsm.State // likewise
}

// approvedFor reports whether the version that serves the project was built with the credential: it was named at the door then, or
// for one before it.
func (n *Node) approvedFor(project, credential string) bool {
	s := n.fsm.State()
	active := s.ActiveOf(s.Project(project))
	return active != nil && slices.Contains([]string{active.Spec.Build.Credential, active.Spec.Build.SSH}, credential)
}

// Clone implements agent.Sources.
func (s sources) Clone(ctx context.Context, g fsm.Git, c agent.Credential, say agent.Say) (agent.Tree, error) {
	rules := s.rules()
	tree, err := source.Clone(ctx, source.CloneRequest{URL: g.URL, Ref: cmp.Or(g.Commit, g.Ref), Submodules: g.Submodules, LFS: g.LFS,
		Credential: source.GitCredential{Server: c.Server, Username: c.Username, Secret: c.Secret, KnownHosts: c.KnownHosts},
		Rules:      source.GitRules{Local: rules.Local, Private: rules.Private, Limit: rules.Limit},
		Dir:        s.dir, Say: func(line string) { say(line, -1) }, Output: outputOf})
	if err != nil {
		return agent.Tree{}, err
	}
	return agent.Tree{Archive: tree, Format: string(tree.Format), Commit: tree.Commit}, nil
}

// outputOf gives the directory that a project file has published, "" for none. What is wrong with the file is said when it is read for
// the deployment.
func outputOf(text []byte) string {
	p, err := projectfile.ReadProject(text, projectfile.Reading{File: source.ProjectFile})
	if err != nil || p.Spec.Build == nil {
		return ""
	}
	return p.Spec.Build.Output
}

// Inspect implements agent.Sources. The archive is read once: what it is decided by is what a site's manifest is made of.
func (s sources) Inspect(ctx context.Context, archive *os.File, d *fsm.Deployment) (agent.Found, error) {
	survey, err := source.LookThrough(ctx, archive, source.Format(d.Source.Format), source.DefaultLimits)
	if err != nil {
		return agent.Found{}, err
	}
	found, build := agent.Found{}, d.Spec.Build
	if len(d.Requested) > 0 {
		if found, err = s.withProject(survey.Project, d); err == nil {
			err = cmp.Or(s.checkCredential(found, d), s.checkDomains(found, d))
		}
		if err != nil {
			return agent.Found{}, err
		}
		if found.Spec != nil {
			build = found.Spec.Build
		}
	}
	kind, err := survey.Decide(build.Dockerfile, build.Output)
	if err != nil {
		return agent.Found{}, err
	}
	if kind == source.KindImage {
		found.Kind, found.Later = fsm.ArtifactImage, laterOf(survey.Later())
		found.Warnings = append(s.removals(found, d), warnings(survey, nil, d)...)
		return found, nil
	}
	site, err := survey.Site(ctx, build.Output)
	if err != nil {
		return agent.Found{}, err
	}
	found.Kind, found.Site = fsm.ArtifactStatic, manifestOf(site)
	found.Warnings = append(s.removals(found, d), warnings(survey, &site, d)...)
	if said := survey.Unbuilt(build.Output); said != "" {
		found.Warnings = append(found.Warnings, said)
	}
	if found.Site.Rules && s.level != nil && s.level() >= fsm.Level5 {
		unread, err := unreadRules(ctx, archive, source.Format(d.Source.Format), site)
		if err != nil {
			return agent.Found{}, err
		}
		found.Warnings = append(found.Warnings, unread...)
	}
	return found, nil
}

// warnings are about files that lack their content.
func warnings(survey source.Survey, site *source.Manifest, d *fsm.Deployment) (all []string) {
	instead := source.PullPointers
	if d.Source.Git != nil {
		instead = "deploy with --lfs to get it, and set a webhook with --lfs too"
	}
	if about := source.AboutPointers(survey.Pointers(site), instead); about != "" {
		all = append(all, about)
	}
	return all
}

// withProject reads the tree's project file, nil when it has none: over the defaults or inherited settings goes the file
// with the overlay of the deployment's environment, and over that the request.
func (s sources) withProject(file []byte, d *fsm.Deployment) (agent.Found, error) {
	if file == nil {
		if d.Environment == "" {
			return agent.Found{}, nil
		}
		return agent.Found{}, errs.New(errs.Invalid, "the environment %q does not exist, because the source has no %s", d.Environment, source.ProjectFile).
			WithField("environment").WithHint("leave it out, or add the file at the top of the source")
	}
	p, err := projectfile.ReadProject(file, projectfile.Reading{File: source.ProjectFile, Environment: d.Environment})
	if err != nil {
		return agent.Found{}, err
	}
	var asked api.Spec
	if err := json.Unmarshal(d.Requested, &asked); err != nil {
		return agent.Found{}, errs.New(errs.Internal, "what was asked for of deployment %s is no spec: %w", d.ID, err)
	}
	spec, setBy := asked.OverFile(p.Spec, d) // without env: the deployment's own is put over the file's in the log
	if err := spec.Validate(); err != nil {
		return agent.Found{}, err
	}
	found := agent.Found{Spec: &spec, Env: p.Spec.Env}
	if s.level != nil && s.level() >= fsm.Level8 {
		found.SetBy = setBy
	}
	return found, nil
}

// removals returns warnings about what the deployment removes from its project, now that its project file has been read.
func (s sources) removals(found agent.Found, d *fsm.Deployment) []string {
	if s.state == nil || len(d.Requested) == 0 {
		return nil
	}
	next := *d
	if found.Spec != nil {
		file := map[string]fsm.Sealed{}
		for name := range found.Env {
			file[name] = fsm.Sealed{} // only the names matter
		}
		next.Spec = *found.Spec
		next.Spec.Env, _ = d.MergeFileEnv(file, nil)
	}
	changes := plantext.Changes(s.state(), &next)
	urgent := []api.ChangeKind{api.ChangeVolume, api.ChangeAccess} // first, because the deployment stores only the beginning of the list
	slices.SortStableFunc(changes, func(a, b api.PlanChange) int { return slices.Index(urgent, b.Kind) - slices.Index(urgent, a.Kind) })
	return plantext.Warnings(changes)
}

// checkCredential refuses that a tree chooses a stored credential for its build: who may push to what is deployed may not have
// any of them shown. It is named by who asks for the deployment, or was by who asked for the version that serves, whose project
// file could then name it as well.
func (s sources) checkCredential(found agent.Found, d *fsm.Deployment) error {
	if found.Spec == nil {
		return nil
	}
	for _, x := range []struct{ key, name, named string }{{"credential", found.Spec.Build.Credential, d.Spec.Build.Credential}, {"ssh", found.Spec.Build.SSH, d.Spec.Build.SSH}} {
		if x.name == "" || x.name == x.named || s.approved != nil && s.approved(d.Project, x.name) {
			continue
		}
		return errs.New(errs.Policy, "the source's %s names the credential %q for its build, and the deployment does not allow it", source.ProjectFile, x.name).
			WithField("build."+x.key).WithHint("allow it: kontiki deploy --build-%s %s; pushes may use it as long as the active version was deployed with it", x.key, x.name)
	}
	return nil
}

// Context implements agent.Sources.
func (s sources) Context(ctx context.Context, archive *os.File, format string, w io.Writer) error {
	return source.Context(ctx, archive, source.Format(format), w)
}
