package build

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/feature"
	"kontiki/internal/config/compose"
	"kontiki/internal/deploy"
	"kontiki/internal/detect"
	"kontiki/internal/source"
	"kontiki/internal/source/treemount"
)

// isCompose reports whether a source is deployed as a Compose application. spec already includes the settings of the
// source's project file. A tree with a Dockerfile or an index.html counts as a Compose application only if the user
// requests it or the project already has services.
func (s Sources) isCompose(survey source.Survey, spec fsm.Spec, d *fsm.Deployment) (bool, error) {
	if spec.Compose.IsSet() || d.Rebuilds != "" {
		return true, nil
	}
	kind, err := survey.Decide(spec.Build.Dockerfile, spec.Build.Output)
	if err != nil || kind == source.KindCompose || s.state == nil || spec.Build.Dockerfile+spec.Build.Output != "" {
		return kind == source.KindCompose, err
	}
	state := s.state()
	live := state.ActiveOf(state.Project(d.Project))
	if live.ServiceNames() == nil {
		return false, nil
	}
	if state.Shape(live).Kind != fsm.ShapeCompose {
		return false, errs.New(errs.Invalid, "this source would replace the processes of the project's Procfile with a single %s deployment", kind).WithField("build").
			WithHint("to keep them, set build.auto in %s. To replace them, set build.dockerfile or build.output there, or specify a compose file with -f", source.ProjectFile)
	}
	if len(d.Requested) > 0 && survey.ComposeFiles() != nil {
		return true, nil
	}
	// The project has services, but the upload was not packed as a Compose application or has no compose file.
	return false, errs.New(errs.Invalid, "this source would replace the project's Compose services with a single %s deployment", kind).WithField("compose").
		WithHint("specify the compose file with -f. To replace the project's services instead, set build.dockerfile or build.output in %s", source.ProjectFile)
}

// application is a deployment's source with its settings.
type application struct {
	Sources
	archive agent.Blob
	survey  source.Survey
	d       *fsm.Deployment
	spec    fsm.Spec // d's spec, merged with its project file
}

// load unpacks the source and converts its compose files to a compose.App. On success, the caller must close the
// returned folder.
func (a application) load(ctx context.Context, o compose.Options) (*compose.App, *source.Folder, error) {
	o.Project, o.Access, o.ComposeOptions, o.Files = a.d.Project, a.spec.Edge.Access, a.spec.Compose, slices.Clone(a.spec.Compose.Files)
	for i, file := range o.Files {
		// A source with a single top-level folder is deployed from that folder, but the user's paths may still include it.
		if inner, ok := strings.CutPrefix(file, a.survey.Root+"/"); ok && !a.survey.Has(file) {
			o.Files[i] = inner
		}
	}
	if a.d.Rebuilds != "" && o.Pull == fsm.PullAlways { // applying variables does not update images
		o.Pull = ""
	}
	o.Live, o.Promoted = a.liveShape(), deploy.HasPromotedSource(a.d) && a.d.Source.Type == fsm.SourceUpload
	tree, err := a.unpack(ctx)
	if err != nil {
		return nil, nil, err
	}
	app, err := compose.Load(tree, o)
	if err != nil && !app.Incomplete {
		err = detect.SuggestBuild(err, tree, a.spec)
		_ = tree.Close() // the earlier error is returned instead
		return nil, nil, err
	}
	return app, tree, nil
}

// check returns the errors that do not depend on the project's variables.
func (a application) check(ctx context.Context, variables map[string]string) error {
	_, tree, err := a.load(ctx, compose.Options{Variables: variables, Partial: true, URL: compose.ExampleURL})
	if err != nil {
		return err
	}
	return tree.Close()
}

// declare implements agent.Declare.
func (a application) declare(ctx context.Context, variables map[string]string, secrets agent.Secrets,
	put func(context.Context, io.Reader) (fsm.Held, error)) (out agent.Declaration, err error) {
	state := a.state()
	options := compose.Options{Variables: variables, URL: PublicURL(state, a.d, a.spec), Volumes: volumeNames(state, a.d.Project),
		Level: state.Level(), UnusedHostnames: unusedHostnames(state, a.d.Project),
		Existing: func(service string) compose.Existing { return a.existing(state, service) }}
	app, tree, err := a.load(ctx, options)
	if err != nil {
		return out, err
	}
	defer tree.Close()
	if a.d.Preview || fsm.IsPreviewName(a.d.Project) {
		isolatePreview(app, a.d)
	} else {
		app.Warnings = slices.Concat(a.removedFromServices(state, app), a.exposureWarnings(state, app), a.lostOverlap(state, app), app.Warnings)
	}
	if err := a.checkGenerated(state, app); err != nil {
		return out, err
	}
	if err := a.checkLostInputs(ctx, state, app, options, secrets); err != nil {
		return out, err
	}
	out = agent.Declaration{Files: app.Files, Hosts: app.Hosts(), Notes: app.Notes, Warnings: append(compose.UnusedSettings(a.spec), app.Warnings...)}
	if out.VariableUse = variableUse(app); out.VariableUse != nil {
		out.Warnings = append(out.Warnings, unusedVariables(state.Project(a.d.Project), app)...)
	}
	if err := state.CheckNewDomains(a.d.Project, out.Hosts, state.ClusterWide(a.d)); err != nil {
		return out, err
	}
	contexts, err := contextDigests(ctx, app, tree) // builds read the archive, so this precedes any change to the tree
	if err != nil {
		return out, err
	}
	warnings, err := replaceForeignFiles(app, tree, variables)
	if err != nil {
		return out, err
	}
	out.Warnings = slices.Concat(out.Warnings, warnings, a.envFileWarnings(ctx, app.Inputs.Builds...))
	if err := a.identifySharedFiles(app, tree); err != nil {
		return out, err
	}
	for _, s := range app.Services {
		a.applyProjectSettings(state, &s.Service)
		if paths := s.Spec.Container.Compose.TreePaths(); len(paths) > 0 {
			perm := tree.Perm
			if !s.Spec.Container.Compose.ExactFiles {
				perm = nil
			}
			held, err := putBlob(put).from(ctx, func(w io.Writer) error { return treemount.Pack(w, tree.Root, paths, perm) })
			if err != nil {
				return out, fmt.Errorf("failed to store the mounted files: %w", err)
			}
			s.Spec.Container.Compose.Files, out.Held = held.Digest, append(out.Held, held)
		}
		a.omitDatabaseURLs(&s, variables)
		if s.Input, err = a.input(ctx, state, s, contexts[buildPaths(s.Spec.Build)], secrets); err != nil {
			return out, err
		}
		if s.Spec.Env, err = secrets.SealEnv(ctx, s.Env); err != nil {
			return out, fmt.Errorf("failed to encrypt the variables of service %s: %w", s.Name, err)
		}
		out.Services = append(out.Services, s.Service)
	}
	if out.Generated, err = secrets.SealEnv(ctx, app.Generated); err != nil {
		return out, fmt.Errorf("failed to encrypt the generated variables: %w", err)
	}
	if err := fsm.CheckServices(out.Services); err != nil {
		return out, err
	}
	err = a.sealSource(ctx, app, tree, secrets, put, &out)
	return out, err
}

func buildPaths(b fsm.Build) source.BuildPaths {
	return source.BuildPaths{Context: b.Context, Dockerfile: b.Dockerfile}
}

// contextDigests returns the digest of each build context of app.
func contextDigests(ctx context.Context, app *compose.App, tree *source.Folder) (digests map[source.BuildPaths]string, err error) {
	digests = map[source.BuildPaths]string{}
	for _, s := range app.Services {
		if paths := buildPaths(s.Spec.Build); s.Image == nil && digests[paths] == "" {
			if digests[paths], err = tree.ContextDigest(ctx, paths); err != nil {
				return nil, errs.New(errs.Invalid, "service %s: %w", s.Name, err).WithField("build").WithHint("check the build context and its .dockerignore")
			}
		}
	}
	return digests, nil
}

// maxReferences limits the size of a fsm.VariableUse.
const maxReferences = 64 << 10

// variableUse returns the variables that app refers to, or nil if it gets all of them or there are too many to record.
func variableUse(app *compose.App) *fsm.VariableUse {
	names := slices.Sorted(maps.Keys(app.Referenced))
	if app.Referenced == nil || len(strings.Join(names, " ")) > maxReferences {
		return nil
	}
	return &fsm.VariableUse{Names: names}
}

// unusedVariables returns a warning if app does not refer to some variables of its project.
func unusedVariables(p *fsm.Project, app *compose.App) []string {
	if p == nil {
		return nil
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(p.Env)), func(name string) bool { return app.Referenced[name] })
	if len(names) == 0 {
		return nil
	}
	return []string{"no service uses these variables: " + errs.ClipTo(strings.Join(names, ", "), 300) + `. To pass one on, list it under a service's "environment"`}
}

// omitDatabaseURLs removes the URLs of attached databases that a service only passes on. The state adds them, and keeps them current.
func (a application) omitDatabaseURLs(s *compose.Service, variables map[string]string) {
	for name := range a.d.Connections {
		if value, set := s.Env[name]; set && value == variables[name] && s.Spec.Network.Private && s.Spec.Container.DatabaseEngine(s.Image) == "" {
			delete(s.Env, name)
		}
	}
}

// identifySharedFiles derives the ID of each shared mount from its content. The services keep their copy until that changes, and are
// then all replaced.
func (a application) identifySharedFiles(app *compose.App, tree *source.Folder) error {
	ids, project := map[string]string{}, uint64(0)
	if p := a.state().Project(a.d.Project); p != nil { // a node may still have the copy of a deleted project with the same name
		project = p.CreateIndex
	}
	for _, s := range app.Services {
		for i, m := range s.Spec.Container.Compose.Mounts {
			if m.Shared == "" {
				continue
			}
			if ids[m.Source] == "" {
				hash := sha256.New()
				if err := treemount.Pack(hash, tree.Root, []string{m.Source}, tree.Perm); err != nil {
					return err
				}
				key := fmt.Sprintf("%d %x %t %s", project, hash.Sum(nil), m.DiscardWrites, m.Source)
				if a.d.Preview {
					key = a.d.ID + key
				}
				ids[m.Source] = compose.SharedID(key)
			}
			s.Spec.Container.Compose.Mounts[i].Shared = ids[m.Source]
		}
	}
	return nil
}

// existing returns the behaviors that a service keeps from its live deployment.
func (a application) existing(state *fsm.State, service string) compose.Existing {
	live := a.liveService(state, service)
	// A preview has the project's variables, and only one-shot services are kept from reaching the production database.
	e := compose.Existing{OneShot: a.d.Preview}
	if live != nil {
		c := live.Spec.Container.Options()
		e = compose.Existing{Service: !live.IsJob(), OneShot: live.OneShot || a.d.Preview && c.AwaitExit, Restarts: !c.MayFinish && !live.OneShot,
			PlainFiles: c.Files != "" && !c.ExactFiles, Aliases: live.Spec.Network.Aliases}
	}
	if !state.Has(feature.ComposeSemantics) {
		e.OneShot, e.Restarts, e.PlainFiles = true, true, true
	}
	return e
}

// liveService returns the first workload of a service of the project's live deployment, or nil.
func (a application) liveService(state *fsm.State, service string) *fsm.Deployment {
	return state.Workload(state.ActiveOf(state.Project(a.d.Project)), service)
}

// removedFromServices returns warnings about the live deployment's services, jobs and volumes that app no longer has.
func (a application) removedFromServices(state *fsm.State, app *compose.App) []string {
	var uses []fsm.VolumeUse
	for _, s := range app.Services {
		uses = append(uses, state.WithEdits(a.d, s.Service).VolumeUses()...)
	}
	live := state.ActiveOf(state.Project(a.d.Project))
	return deploy.Warnings(slices.Concat(deploy.WithServices(state, nil, live, app.Names()), deploy.ServiceVolumes(state, live, uses, app.Names()),
		deploy.UnusedVolumes(state, live, a.spec, uses), deploy.OmittedByHook(state, live, a.spec, uses)))
}

// applyProjectSettings copies the settings of kontiki.yaml that apply to individual services.
func (a application) applyProjectSettings(state *fsm.State, s *fsm.Service) {
	build := a.spec.Build
	if s.Image == nil {
		s.Spec.Build.Credential, s.Spec.Build.SSH, s.Spec.Build.NoCache = build.Credential, build.SSH, s.Spec.Build.NoCache || build.NoCache
	} else if s.Image.Credential = build.Credential; state.CheckSource(a.d.Project, fsm.Source{Type: fsm.SourceImage, Image: s.Image}) != nil {
		s.Image.Credential = "" // the credential is for another registry
	}
	c := &s.Spec.Container
	c.DefaultLimits = a.spec.Container.DefaultLimits
	if c.DefaultLimits = c.EffectiveDefaults(); c.DefaultLimits.Memory > 0 { // a service with its own limits does not change with the defaults
		c.DefaultLimits.Memory = max(c.DefaultLimits.Memory, s.Scheduling.Memory)
	}
	if len(s.Routes) > 0 {
		s.Spec.Edge.Protocol = a.spec.Edge.Protocol
		s.Spec.Container.Drain, s.Spec.Container.ResponseTimeout = a.spec.Container.Drain, a.spec.Container.ResponseTimeout
	}
}

// isolatePreview removes the settings that only the live deployment may have: links, published ports, TLS passthrough
// and host-based routes.
func isolatePreview(app *compose.App, d *fsm.Deployment) {
	app.Services = slices.DeleteFunc(app.Services, func(s compose.Service) bool { return s.ZeroReplicas }) // a preview cannot be scaled
	for i := range app.Services {
		s := &app.Services[i]
		if n := &s.Spec.Network; len(n.Links)+len(n.Ports) > 0 {
			app.Notes = append(app.Notes, "service "+s.Name+": links and published ports are disabled in previews")
			n.Links, n.Ports = nil, nil
		}
		if s.Passthrough.Enabled() {
			app.Notes = append(app.Notes, "service "+s.Name+": a preview has no TLS passthrough")
			s.Passthrough = fsm.Passthrough{}
		}
		if len(s.Spec.Jobs) > 0 {
			app.Notes = append(app.Notes, "job "+s.Name+": jobs do not run in previews")
		} else if d.Preview && (s.OneShot || len(s.Spec.Container.Release) > 0) { // a pull request has no production variables
			describePreviewTasks(app, s)
		}
	}
	routePreview(app)
}

// routePreview replaces the host-based routes, because a preview has only one host. That host serves what one of the live hosts
// serves, so a path without a route stays private.
func routePreview(app *compose.App) {
	var all []fsm.Route
	for _, s := range app.Services {
		all = append(all, s.Routes...)
	}
	host := ""
	if i := slices.IndexFunc(all, func(r fsm.Route) bool { return r.Path == "" }); len(all) > 0 && !slices.Contains(all, fsm.Route{}) {
		host = all[max(i, 0)].Host
	}
	if host != "" {
		app.Notes = append(app.Notes, "the preview has the routes of "+host)
	}
	for i := range app.Services {
		s := &app.Services[i]
		var routes []fsm.Route
		for _, r := range s.Routes {
			if r.Host == host || r.Host == "" && !slices.Contains(all, fsm.Route{Host: host, Path: r.Path}) {
				routes = append(routes, fsm.Route{Path: r.Path})
			}
		}
		s.Routes = routes
	}
}

// describePreviewTasks reports how a preview runs a one-shot service, or a service's pre_start steps.
func describePreviewTasks(app *compose.App, s *compose.Service) {
	prefix := "service " + s.Name + ": in a preview, migrations "
	switch s.Spec.Container.Compose.PreviewTasks {
	case fsm.PreviewTasksSkip:
		app.Notes = append(app.Notes, prefix+"are skipped")
	case fsm.PreviewTasksUnrestricted:
		app.Warnings = append(app.Warnings, prefix+"can reach any database configured in the project's variables, because preview_tasks is unrestricted")
	default:
		app.Notes = append(app.Notes, prefix+"can reach only the preview's own services")
	}
}

// input returns the value of fsm.Service.Input, which has two parts: a digest of all the service's inputs except the
// values of its variables, and the ID of the deployment that first had those values. The values are left out of the
// digest because a plain hash would allow guessing them, and a keyed hash would change whenever the key changes.
func (a application) input(ctx context.Context, state *fsm.State, s compose.Service, contextDigest string, secrets agent.Secrets) (string, error) {
	images := []*fsm.Image{s.Image}
	if s.Image != nil && s.Image.Pull != fsm.PullNever { // checking the tag does not change the service
		plain, checked := *s.Image, *s.Image
		plain.Pull, checked.Pull = "", fsm.PullAlways
		images = append(images, &plain, &checked)
	}
	var prefixes []string
	for _, image := range images {
		public, err := json.Marshal([]any{image, s.Spec, contextDigest, slices.Sorted(maps.Keys(s.Env))})
		if err != nil {
			return "", errs.New(errs.Internal, "failed to encode service %s: %w", s.Name, err)
		}
		prefixes = append(prefixes, fmt.Sprintf("%x.", sha256.Sum256(public)))
	}
	prefix := prefixes[0]
	live := a.liveService(state, s.Name)
	if again := live != nil && live.Health.Finished() && a.d.Rebuilds == ""; again || s.Spec.Build.NoCache { // docker compose up also runs it again
		return prefix + a.d.ID, nil
	}
	if slices.ContainsFunc(state.LostContent(live), func(digest string) bool { return digest == live.Artifact.Content }) { // the image must be built and saved again
		return prefix + a.d.ID, nil
	}
	candidates := slices.Collect(state.WorkloadsOf(a.d.Project))
	if live != nil {
		candidates = slices.Insert(candidates, 0, live)
	}
	compared := map[string]bool{}
	for _, w := range candidates {
		if digest, _, _ := strings.Cut(w.Input, "."); w.Service != s.Name || !slices.Contains(prefixes, digest+".") || compared[w.Input] {
			continue
		}
		compared[w.Input] = true
		env, err := secrets.Env(ctx, w.OwnEnv())
		if err != nil {
			return "", fmt.Errorf("failed to compare the variables of service %s: %w", s.Name, err)
		}
		if maps.Equal(env, s.Env) {
			return w.Input, nil
		}
	}
	return prefix + a.d.ID, nil
}

// unusedHostnames returns the value of compose.Options.UnusedHostnames.
func unusedHostnames(state *fsm.State, project string) map[string]string {
	names := map[string]string{}
	for _, w := range state.ActiveWorkloads(state.Project(project)) {
		if c := w.Spec.Container.Compose; c != nil && !c.UseHostname && len(w.Spec.Container.Volumes) > 0 {
			names[w.Service] = c.Hostname
		}
	}
	return names
}

// volumeNames returns the names of the volumes that the project has or had.
func volumeNames(state *fsm.State, project string) (names []string) {
	if p := state.Project(project); p != nil {
		for _, record := range state.Volumes(p) {
			names = append(names, record.Name)
		}
		for _, w := range state.ActiveWorkloads(p) {
			for _, v := range w.Spec.Container.Volumes {
				names = append(names, v.Name)
			}
		}
	}
	return names
}
