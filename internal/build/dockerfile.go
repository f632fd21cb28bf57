package build

import (
	"context"
	"maps"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/detect"
)

// dockerfileWarnings points out what a project's first deployment of a Dockerfile would lack. fileEnv has the variables of the
// project file. The checks are only advice, so it returns nothing if they fail.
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
	defer func() { _ = recover() }() // some patterns are built from the source's text
	spec, env := a.spec, maps.Collect(maps.All(fileEnv))
	for variable := range a.d.Spec.Env { // the values are encrypted, but they override the Dockerfile's
		env[variable] = ""
	}
	spec.Env = map[string]fsm.Sealed{}
	for variable := range env {
		spec.Env[variable] = fsm.Sealed{}
	}
	dockerfile := strings.ToValidUTF8(texts[name], "?")
	return append(detect.ParseStage(dockerfile, spec.Build.Target).Warnings(spec), detect.SourceWarnings(dockerfile, tree, spec, env)...)
}
