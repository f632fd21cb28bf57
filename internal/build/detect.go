package build

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/feature"
	"kontiki/internal/detect"
	"kontiki/internal/engine"
	"kontiki/internal/source"
)

// detected returns the plan for a generated Dockerfile, or nil if the source is deployed in another way.
func (a application) detected(ctx context.Context) (*detect.Plan, error) {
	b := a.spec.Build
	requested, unbuilt := b.Auto || b.CustomizesAuto(), a.survey.Unbuilt() && (a.level == nil || a.level().Has(feature.GeneratedBuilds))
	if !detect.Applies(a.spec, a.survey.Has, a.survey.ComposeFiles() != nil, unbuilt) {
		return nil, nil
	}
	if !requested && b.Context == "" && !detect.Recognizes(a.survey.Has) {
		_, err := a.survey.Decide("", "")
		return nil, detect.Unrecognized(err, a.survey.Names())
	}
	if !requested && a.replacesCompose() {
		if unbuilt || a.survey.ComposeFiles() != nil || a.d.Rebuilds != "" {
			return nil, nil
		}
		return nil, errs.New(errs.Invalid, "this source has no compose file, so deploying it would replace the project's Compose services").WithField("compose").
			WithHint("specify the compose file with -f. To replace the project's services with a single application instead, set build.auto in %s", source.ProjectFile)
	}
	plan, err := a.detect(ctx)
	switch {
	case err == nil || requested || b.Context != "":
	case unbuilt && (errs.CodeOf(err) == errs.NoIndex || errs.CodeOf(err) == errs.Invalid): // left to checkKind
		return nil, nil
	case errors.Is(err, detect.ErrUnrecognized):
		_, err = a.survey.Decide("", "")
		return nil, detect.Unrecognized(err, a.survey.Names())
	}
	return plan, err
}

// detect unpacks the source and detects its stack.
func (a application) detect(ctx context.Context) (*detect.Plan, error) {
	tree, err := a.unpack(ctx)
	if err != nil {
		return nil, err
	}
	defer tree.Close()
	spec := a.spec
	if spec.Env == nil { // the spec from a project file has no variables yet
		spec.Env = a.d.Spec.Env
	}
	plan, err := detect.Detect(tree, spec)
	if err != nil {
		return nil, err
	}
	return a.replacing(plan), nil
}

// replacing adapts a plan to the volumes of the deployment that it replaces or rebuilds, if there is one.
func (a application) replacing(plan *detect.Plan) *detect.Plan {
	if a.state == nil {
		return plan
	}
	state := a.state()
	old := state.Deployment(a.d.Rebuilds)
	if old == nil || old.Preview { // a preview never has the project's image volumes
		old = state.ActiveOf(state.Project(a.d.Project))
	}
	if old == nil || old.OnlyDatabases() {
		return plan
	}
	live := detect.Live{Project: a.d.Project}
	if !a.d.Preview && !state.KeepsScale(a.d) {
		live.Unmounted = state.UnmountedImageData(state.Project(a.d.Project))
	}
	for _, v := range old.Spec.Container.ImageData() {
		live.ImageVolumes = append(live.ImageVolumes, v.Path)
	}
	return plan.Replacing(live)
}

// unpack writes the source to a temporary folder, which the caller must close.
func (a application) unpack(ctx context.Context) (*source.Folder, error) {
	return a.survey.Unpack(ctx, a.archive, source.Format(a.d.Source.Format), cmp.Or(a.dir, os.TempDir()))
}

// replacesCompose reports whether the project runs the services of a compose file, or the deployment rebuilds them. A source
// that has lost its compose file must not replace them by accident.
func (a application) replacesCompose() bool {
	if a.state == nil {
		return false
	}
	state := a.state()
	parent := state.ActiveOf(state.Project(a.d.Project))
	if a.d.Rebuilds != "" {
		parent = state.Deployment(a.d.Rebuilds)
	}
	return parent != nil && slices.ContainsFunc(parent.Members, func(m fsm.Member) bool {
		child := state.Deployment(m.Deployment)
		return !m.Attached && m.Name != "" && (child == nil || !child.Spec.Build.Auto)
	})
}

// inspectDetected completes the inspection of a source that is built with a generated Dockerfile.
func (a application) inspectDetected(ctx context.Context, found agent.Inspection, plan *detect.Plan) agent.Inspection {
	found.Notes, found.Requires = plan.Summary(), agent.RequiredLevel{What: "builds without a Dockerfile", Level: fsm.Level8}
	if plan.Output != "" {
		found.Kind = fsm.ArtifactStatic
	} else if !plan.HasServices() {
		found.Kind = fsm.ArtifactImage
	}
	envFiles := a.envFileWarnings(ctx, fsm.Build{Context: plan.Context, Dockerfile: detect.DockerfileName})
	found.Warnings = slices.Concat(a.removals(found, a.d), envFiles, lfsWarnings(a.survey, nil, a.d), detect.UrgentFirst(plan.Warnings))
	if plan.HasServices() {
		found.Declare = func(ctx context.Context, variables map[string]string, secrets agent.Secrets, _ func(context.Context, io.Reader) (fsm.Held, error)) (agent.Declaration, error) {
			return a.declareProcesses(ctx, plan, variables, secrets)
		}
		return found
	}
	found.Generated = a.generated(plan)
	if plan.Release != "" && len(a.spec.Container.Release) == 0 {
		spec, setBy := a.spec, fsm.SetBy{}
		if found.Spec == nil {
			found.SetBy = a.d.SetBy
		}
		maps.Copy(setBy, found.SetBy)
		spec.Env, spec.Container.Release, setBy["release"] = nil, releaseOf(plan), fsm.SetByProcfile
		if found.Spec == nil { // without a project file, keep the variables that an earlier one has set
			for _, key := range setBy.Keys(fsm.SetByFile) {
				if name, ok := strings.CutPrefix(key, fsm.EnvKey("")); ok {
					spec.Env = maps.Collect(maps.All(spec.Env))
					spec.Env[name] = a.d.Spec.Env[name]
				}
			}
		}
		found.Spec, found.SetBy = &spec, setBy
	}
	return found
}

func releaseOf(plan *detect.Plan) []fsm.ReleaseCommand {
	if plan.Release == "" {
		return nil
	}
	return []fsm.ReleaseCommand{{Command: detect.Shell(plan.Release)}}
}

// generated returns the agent's view of a plan.
func (a application) generated(plan *detect.Plan) *agent.Generated {
	g := &agent.Generated{Configure: func(ctx context.Context, b *engine.Build) {
		dockerfile := source.GeneratedBuild{Context: plan.Context, Name: detect.DockerfileName, Dockerfile: plan.Dockerfile(b.Secrets), Ignore: plan.Dockerignore()}
		b.Context = func(w io.Writer) error {
			return source.GeneratedContext(ctx, a.archive, source.Format(a.d.Source.Format), dockerfile, w)
		}
		b.Spec.Dockerfile, b.Spec.Target, b.Spec.Args = detect.DockerfileName, "", maps.Collect(maps.All(b.Spec.Args))
		variables := detect.VariablesFile(b.Secrets)
		if b.Secrets = nil; variables != "" {
			b.Secrets, b.Spec.Args[detect.DeploymentArg] = map[string]string{detect.VariablesSecret: variables}, a.d.CreatedBy()
		}
	}}
	if plan.Output != "" {
		g.Site = &agent.GeneratedSite{Archive: a.siteArchive, Inspect: a.inspectSite}
	}
	return g
}

// inspectProcess inspects the source for a child deployment that runs a process of a Procfile.
func (a application) inspectProcess(ctx context.Context) (agent.Inspection, error) {
	plan, err := a.detect(ctx)
	if err != nil {
		return agent.Inspection{}, err
	}
	return agent.Inspection{Kind: fsm.ArtifactImage, Generated: a.generated(plan)}, nil
}
