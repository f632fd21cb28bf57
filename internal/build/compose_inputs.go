package build

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/config"
	"kontiki/internal/config/compose"
	"kontiki/internal/deploy"
)

// The .env file and compose.override.yaml are often ignored by git, so another checkout lacks them or has its own.

// checkLostInputs adds a warning to app for each such file that the live deployment has, and this one lacks. It returns an error if the
// loss of .env may be what changes a database, except in a rollback, whose source cannot be corrected.
func (a application) checkLostInputs(ctx context.Context, state *fsm.State, app *compose.App, variables map[string]string, secrets agent.Secrets) error {
	live := state.ActiveOf(state.Project(a.d.Project))
	if live == nil || a.d.Preview || fsm.IsPreviewName(a.d.Project) {
		return nil
	}
	before := slices.DeleteFunc(composeFiles(state, live), func(name string) bool { return strings.Contains(name, "*") }) // masked, because it contains a variable's value
	if dropped := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return slices.Contains(app.Files, name) }); len(dropped) > 0 && len(dropped) < len(before) {
		app.Warnings = append(app.Warnings, fmt.Sprintf("deployment #%d also used %s, whose settings no longer apply", live.Number, strings.Join(dropped, ", ")))
	}
	cause, fix := a.envFileChange(state, live, app)
	if cause == "" {
		return nil
	}
	lost, err := lostVariables(ctx, live, app, variables, secrets)
	if err != nil || len(lost) == 0 {
		return err
	}
	problem := fmt.Sprintf("%s, from which deployment #%d took %s", cause, live.Number, errs.ClipTo(strings.Join(lost, ", "), 300))
	for _, s := range app.Services {
		w := state.Workload(live, s.Name)
		if a.d.Reverts != "" || w == nil || !w.RunsDatabase() || !w.HasVolumes() && !w.HasUnmanagedData() {
			continue
		}
		if changed, err := changesDatabase(ctx, w, s, secrets); err != nil {
			return err
		} else if changed {
			return errs.New(errs.Conflict, "%s, and the settings of the database %s would change", problem, s.Name).
				WithHint("deploy with the live file, or store its variables with kontiki env set. If the database already accepts the new values, %s", fix)
		}
	}
	app.Warnings = append(app.Warnings, problem+"; to keep those values, store them with kontiki env set")
	return nil
}

// composeFiles returns the compose files of a deployment, or of the one that it repeats, if it has several.
func composeFiles(state *fsm.State, d *fsm.Deployment) []string {
	for ; d != nil; d = state.Deployment(d.RollbackOf) {
		if files := d.PhaseMetadata[agent.MetadataComposeFiles]; files != "" {
			return strings.Split(files, ", ")
		}
	}
	return nil
}

// envFileChange describes how the deployment loses the live one's .env although nobody has edited that, and how to confirm the loss. It
// returns "" if the user has supplied the file.
func (a application) envFileChange(state *fsm.State, live *fsm.Deployment, app *compose.App) (cause, fix string) {
	switch {
	case !app.HasEnvFile:
		return "the source has no " + app.EnvFile, "add an empty " + app.EnvFile
	case state.Promotes(a.d):
		return "the preview has its own " + app.EnvFile + " instead of the live one", "deploy the preview's folder"
	case a.d.Source.Type == fsm.SourceGit && live.Source.Type == fsm.SourceUpload && a.d.Rebuilds == "":
		return "the repository has its own " + app.EnvFile + " instead of the live one", "store those with kontiki env set"
	}
	return "", ""
}

// lostVariables returns the sorted names that app refers to, and whose values from the live deployment's .env no longer apply.
func lostVariables(ctx context.Context, live *fsm.Deployment, app *compose.App, variables map[string]string, secrets agent.Secrets) ([]string, error) {
	sent, inSource := compose.FileVariable(app.EnvFile), compose.SourceFileVariable(app.EnvFile)
	files := maps.Clone(live.Spec.Env)
	foreign := deploy.HasPromotedSource(live) && live.Source.Type == fsm.SourceUpload // the file of another project, which was not read
	maps.DeleteFunc(files, func(key string, _ fsm.Sealed) bool { return key != sent && (key != inSource || foreign) })
	if len(files) == 0 {
		return nil, nil
	}
	before, err := secrets.Env(ctx, files)
	if err != nil {
		return nil, fmt.Errorf("failed to decrypt the %s of deployment #%d: %w", app.EnvFile, live.Number, err)
	}
	lookup := func(name string) (string, bool) { value, set := variables[name]; return value, set }
	parse := func(content string) map[string]string {
		env, _ := config.ParseComposeEnvFile(app.EnvFile, []byte(content), lookup, func(string) {}) // Load has reported any error
		return env
	}
	was, now := parse(cmp.Or(before[inSource], before[sent])), map[string]string{}
	if app.HasEnvFile {
		now = parse(cmp.Or(app.SecretFiles[app.EnvFile], variables[inSource], variables[sent]))
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(was)), func(name string) bool {
		_, stored := variables[name]
		value, kept := now[name]
		return stored || kept && value == was[name] || app.Referenced != nil && !app.Referenced[name]
	}), nil
}

// changesDatabase reports whether s has another image, command or mount than the live workload w, or another value for one of its variables.
func changesDatabase(ctx context.Context, w *fsm.Deployment, s compose.Service, secrets agent.Secrets) (bool, error) {
	env, err := secrets.Env(ctx, w.OwnEnv())
	if err != nil {
		return false, fmt.Errorf("failed to decrypt the variables of %s: %w", w.DisplayName(), err)
	}
	maps.DeleteFunc(env, func(name, value string) bool { return s.Env[name] == value })
	unmanaged := func(c fsm.Container) []fsm.Mount {
		return slices.DeleteFunc(append([]fsm.Mount{}, c.Options().Mounts...), func(m fsm.Mount) bool { return m.Type != fsm.MountHost && m.Type != fsm.MountDriver })
	}
	before, after := w.Spec.Container, s.Spec.Container
	image := w.Source.Image != nil && s.Image != nil && w.Source.Image.Reference != s.Image.Reference
	return len(env) > 0 || image || !slices.Equal(before.Command, after.Command) || !reflect.DeepEqual(unmanaged(before), unmanaged(after)), nil
}
