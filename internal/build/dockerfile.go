package build

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"runtime/debug"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/detect"
)

// dockerfileWarnings points out what a project's first deployment of a Dockerfile would lack. fileEnv has the variables of the
// project file. The checks are only advice, so they never fail the deployment.
func (a application) dockerfileWarnings(ctx context.Context, fileEnv map[string]string) []string {
	if a.state == nil || a.d.Preview || fsm.IsPreviewName(a.d.Project) {
		return nil
	}
	if previous := a.previous(); previous != nil && !previous.OnlyDatabases() {
		return nil
	}
	name := a.survey.Dockerfile(a.spec.Build.Dockerfile)
	texts, err := a.files(ctx).Heads(name)
	if err != nil {
		return nil
	}
	tree, err := a.unpack(ctx)
	if err != nil {
		return nil
	}
	defer tree.Close()
	spec, env := a.spec, maps.Collect(maps.All(fileEnv))
	for variable := range a.d.Spec.Env { // the values are encrypted, but they override the Dockerfile's
		env[variable] = ""
	}
	spec.Env = map[string]fsm.Sealed{}
	for variable := range env {
		spec.Env[variable] = fsm.Sealed{}
	}
	dockerfile := strings.ToValidUTF8(texts[name], "?")
	return a.runChecks(func() []string {
		return append(detect.ParseStage(dockerfile, spec.Build.Target).Warnings(spec), detect.SourceWarnings(dockerfile, tree, spec, env)...)
	})
}

// runChecks returns the warnings of the Dockerfile checks. It turns a panic into a warning, because some of their patterns are built
// from the source's text.
func (a application) runChecks(checks func() []string) (warnings []string) {
	defer func() {
		if p := recover(); p != nil {
			cmp.Or(a.Logger, slog.Default()).Error("Dockerfile check panicked", "project", a.d.Project, "deployment", a.d.ID, "panic", p, "stack", string(debug.Stack()))
			warnings = []string{"the Dockerfile check did not finish because of a bug in Kontiki, so warnings may be missing. Please report this bug, and include the build node's log"}
		}
	}()
	return checks()
}
