package build

import (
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

// The .env file and compose.override.yaml are often ignored by git, so another checkout lacks them. Compose then applies its defaults.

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
	lost, err := lostVariables(ctx, live, app, variables, secrets)
	if err != nil || len(lost) == 0 {
		return err
	}
	problem := fmt.Sprintf("the source has no %s, from which deployment #%d took %s", app.NoEnvFile, live.Number, errs.ClipTo(strings.Join(lost, ", "), 300))
	for _, s := range app.Services {
		w := state.Workload(live, s.Name)
		if a.d.Reverts != "" || w == nil || !w.RunsDatabase() || !w.HasVolumes() && !w.HasUnmanagedData() {
			continue
		}
		if changed, err := changesDatabase(ctx, w, s, secrets); err != nil {
			return err
		} else if changed {
			return errs.New(errs.Conflict, "%s, and the settings of the database %s would change", problem, s.Name).
				WithHint("deploy with that file, or store its variables with kontiki env set. If the database already accepts the defaults, add an empty %s", app.NoEnvFile)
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

// lostVariables returns the sorted names that app refers to, and that only the .env file of the live deployment sets.
func lostVariables(ctx context.Context, live *fsm.Deployment, app *compose.App, variables map[string]string, secrets agent.Secrets) (lost []string, err error) {
	for _, key := range []string{compose.SourceFileVariable(app.NoEnvFile), compose.FileVariable(app.NoEnvFile)} {
		sealed, found := live.Spec.Env[key]
		foreign := key == compose.SourceFileVariable(app.NoEnvFile) && deploy.HasPromotedSource(live) && live.Source.Type == fsm.SourceUpload
		if app.NoEnvFile == "" || !found || foreign {
			continue
		}
		file, err := secrets.Env(ctx, map[string]fsm.Sealed{key: sealed})
		if err != nil {
			return nil, fmt.Errorf("failed to decrypt the %s of deployment #%d: %w", app.NoEnvFile, live.Number, err)
		}
		lookup := func(name string) (string, bool) { value, set := variables[name]; return value, set }
		env, _ := config.ParseComposeEnvFile(app.NoEnvFile, []byte(file[key]), lookup, func(string) {}) // the error could quote a secret
		return slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool {
			_, set := variables[name]
			return set || app.Referenced != nil && !app.Referenced[name]
		}), nil
	}
	return nil, nil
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
