package build

import (
	"context"
	"encoding/json"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/config/compose"
	"kontiki/internal/detect"
	"kontiki/internal/source"
)

// liveShape returns the shape that the deployment keeps if its source is ambiguous.
func (a application) liveShape() fsm.Shape {
	if a.state == nil {
		return a.live
	}
	return a.state().Shape(a.previous())
}

// previous returns the deployment that is rebuilt or live, or nil. For a pull request's preview, that is the parent project's.
func (a application) previous() *fsm.Deployment {
	state, project := a.state(), a.d.Project
	if a.d.Rebuilds != "" {
		return state.Deployment(a.d.Rebuilds)
	}
	if fsm.IsPreviewName(project) {
		project = fsm.ParentProject(project)
	}
	return state.ActiveOf(state.Project(project))
}

// wasGenerated reports whether the previous deployment has a generated build. known is false if that is not recorded.
func (a application) wasGenerated() (generated, known bool) {
	if built := a.liveShape().Kind == fsm.ShapeBuilt; !built || a.state == nil {
		return built, true
	}
	d := a.previous()
	if d.ServiceNames() != nil || !d.IsImage() || d.Source.Type == fsm.SourceImage {
		return d.Source.Type != fsm.SourceImage, true
	}
	recorded := a.state().RecordedGenerated(d)
	return recorded == "true", recorded != ""
}

func (a application) files(ctx context.Context) source.Files {
	return a.survey.Files(ctx, a.archive, source.Format(a.d.Source.Format))
}

// checkKind rejects a source whose default kind is in doubt, unless the project is live. It returns a plan if the live
// deployment's kind requires a generated Dockerfile.
func (a application) checkKind(ctx context.Context) (*detect.Plan, []string, error) {
	doubt, err := a.doubt(ctx)
	if err != nil {
		return nil, nil, err
	}
	build, warnings, err := doubt.Resolve(a.liveShape().Kind)
	if !build {
		return nil, warnings, err
	}
	plan, err := a.detect(ctx)
	if err != nil {
		return nil, nil, doubt.Err()
	}
	return plan, warnings, nil
}

// doubt returns the evidence against the source's default kind, or nil.
func (a application) doubt(ctx context.Context) (*detect.Doubt, error) {
	kind, _ := a.survey.Decide("", "") // the caller reports the error
	switch {
	case !detect.Defaults(a.spec):
	case kind == source.KindSite:
		return detect.SiteDoubt(a.files(ctx))
	case kind == source.KindCompose && detect.Recognizes(a.survey.Has):
		tree, err := a.unpack(ctx)
		if err != nil {
			return nil, err
		}
		defer tree.Close()
		// Errors are reported once the variables are known.
		if app, _ := compose.Load(tree, compose.Options{Project: a.d.Project, Partial: true, URL: compose.ExampleURL}); app.OnlyImages {
			return detect.ComposeDoubt(tree, a.spec, a.survey.ComposeFiles()[0]), nil
		}
		if generated, known := a.wasGenerated(); generated || !known {
			doubt := detect.ReplacementDoubt(tree, a.spec, a.survey.ComposeFiles()[0])
			if doubt != nil && (!known || a.packedForCompose()) {
				return nil, doubt.Err()
			}
			return doubt, nil
		}
	}
	return nil, nil
}

// packedForCompose reports whether the CLI has uploaded only the files that the compose file uses, and has shown a plan of its services.
func (a application) packedForCompose() bool {
	var requested api.Spec
	return json.Unmarshal(a.d.Requested, &requested) == nil && requested.Compose != nil
}

// unusedProcfile returns a warning if a source with a Dockerfile also has a Procfile.
func (a application) unusedProcfile(ctx context.Context) ([]string, error) {
	name, files := detect.ProcfileOf(a.spec), a.files(ctx)
	if !slices.Contains(files.Names(), name) {
		return nil, nil
	}
	dockerfile := a.survey.Dockerfile(a.spec.Build.Dockerfile)
	texts, err := files.Heads(name, dockerfile)
	return detect.UnusedProcfile(texts[name], texts[dockerfile], a.spec), err
}
