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
	"kontiki/internal/source"
)

// The .env file and compose.override.yaml are often ignored by git, so another checkout lacks them or has its own.

// checkLostInputs adds a warning to app for each such file that the live deployment has, and this one lacks. It returns an error if the
// loss publishes a port or route, or if that of .env changes a database, except in a rollback, whose source cannot be corrected.
func (a application) checkLostInputs(ctx context.Context, state *fsm.State, app *compose.App, options compose.Options, secrets agent.Secrets) error {
	if a.d.Preview || fsm.IsPreviewName(a.d.Project) {
		live := a.previous()
		return a.checkLostFiles(state, live, app, newlyRouted(live, app))
	}
	live := state.ActiveOf(state.Project(a.d.Project))
	if live == nil {
		return nil
	}
	revealed := a.revealed(state, app)
	if err := a.checkLostFiles(state, live, app, revealed); err != nil {
		return err
	}
	cause, fix := a.envFileChange(state, live, app)
	if cause == "" {
		return nil
	}
	lost, err := lostVariables(ctx, live, app, options.Variables, secrets)
	if err != nil || len(lost) == 0 {
		return err
	}
	problem := fmt.Sprintf("%s, from which deployment #%d took %s", cause, live.Number, errs.ClipTo(strings.Join(slices.Sorted(maps.Keys(lost)), ", "), 300))
	maps.Copy(lost, options.Variables)
	maps.Copy(lost, app.Generated)
	options.Variables = lost
	app.Warnings = append(app.Warnings, problem+"; to keep those values, store them with kontiki env set")
	if a.d.Reverts != "" {
		return nil
	}
	withLost, tree, err := a.load(ctx, options)
	if err != nil {
		return nil // the source no longer accepts those values
	}
	defer tree.Close()
	const keep = "deploy with the live file, or store its variables with kontiki env set. "
	if name := changedDatabase(state, live, app, withLost); name != "" {
		return errs.New(errs.Conflict, "%s, and the settings of the database %s would change", problem, name).WithHint(keep+"If the database already accepts the new values, %s", fix)
	}
	intended := a.revealed(state, withLost)
	if revealed = slices.DeleteFunc(revealed, func(e fsm.Exposure) bool { return slices.Contains(intended, e) }); len(revealed) > 0 {
		return errs.New(errs.Conflict, "%s, and %s would become public", problem, describeExposures(revealed)).WithHint(keep+"To use the new values, %s", fix)
	}
	return nil
}

// checkLostFiles is checkLostInputs for the compose files. live may be nil.
func (a application) checkLostFiles(state *fsm.State, live *fsm.Deployment, app *compose.App, revealed []fsm.Exposure) error {
	before := slices.DeleteFunc(strings.Split(state.RecordedComposeFiles(live), ", "), func(name string) bool { return strings.Contains(name, "*") }) // masked, because it contains a variable's value
	dropped := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return slices.Contains(app.Files, name) })
	if len(dropped) == 0 || len(dropped) == len(before) {
		return nil
	}
	problem := fmt.Sprintf("deployment #%d also used %s, whose settings no longer apply", live.Number, strings.Join(dropped, ", "))
	if len(revealed) > 0 && len(a.spec.Compose.Files) == 0 && a.d.Reverts == "" {
		return errs.New(errs.Conflict, "%s, and %s would become public", problem, describeExposures(revealed)).
			WithHint("deploy with the same files. To deploy without them, name the others: -f %s, or compose.files in %s", strings.Join(app.Files, " -f "), source.ProjectFile)
	}
	app.Warnings = append(app.Warnings, problem)
	return nil
}

// newlyRouted returns the routes of a preview to services that have none in live, such as one behind an authentication proxy. live may be nil.
func newlyRouted(live *fsm.Deployment, preview *compose.App) (out []fsm.Exposure) {
	for _, s := range preview.Services {
		unrouted := func(m fsm.Member) bool { return m.Name == s.Name && len(m.Routes) == 0 }
		if live != nil && slices.ContainsFunc(live.AllServices(), unrouted) {
			out = append(out, s.Exposures()...)
		}
	}
	return out
}

// envFileChange describes how the deployment loses the live one's .env although nobody has edited that, and how to confirm the loss. It
// returns "" if the user has supplied the file.
func (a application) envFileChange(state *fsm.State, live *fsm.Deployment, app *compose.App) (cause, fix string) {
	switch {
	case !app.HasEnvFile:
		return "the source has no " + app.EnvFile, "add an empty " + app.EnvFile
	case state.Promotes(a.d) && (a.d.Source.Type != fsm.SourceGit || live.Source.Type != fsm.SourceGit):
		return "the preview has its own " + app.EnvFile + " instead of the live one", "deploy the preview's folder"
	case a.d.Source.Type == fsm.SourceGit && live.Source.Type == fsm.SourceUpload && a.d.Rebuilds == "":
		return "the repository has its own " + app.EnvFile + " instead of the live one", "store those with kontiki env set"
	}
	return "", ""
}

// lostVariables returns the variables of the live deployment's .env that app refers to, and whose values no longer apply.
func lostVariables(ctx context.Context, live *fsm.Deployment, app *compose.App, variables map[string]string, secrets agent.Secrets) (map[string]string, error) {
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
		env, _ := config.ParseComposeEnvFile(app.EnvFile, []byte(content), lookup, nil, func(string) {}) // Load has reported any error
		return env
	}
	was, now := parse(cmp.Or(before[inSource], before[sent])), map[string]string{}
	if app.HasEnvFile {
		now = parse(cmp.Or(app.SecretFiles[app.EnvFile], variables[inSource], variables[sent]))
	}
	maps.DeleteFunc(was, func(name, old string) bool {
		_, stored := variables[name]
		value, kept := now[name]
		return stored || kept && value == old || app.Referenced != nil && !app.Referenced[name]
	})
	return was, nil
}

// changedDatabase returns a service of app whose live database has data, and that has other variables, or another image, command
// or mount, in other. It returns "" if there is none.
func changedDatabase(state *fsm.State, live *fsm.Deployment, app, other *compose.App) string {
	for _, s := range app.Services {
		w := state.Workload(live, s.Name)
		i := slices.IndexFunc(other.Services, func(o compose.Service) bool { return o.Name == s.Name })
		if i < 0 || w == nil || !w.RunsDatabase() || !w.HasVolumes() && !w.HasUnmanagedData() {
			continue
		}
		o := other.Services[i]
		if !maps.Equal(s.Env, o.Env) || !reflect.DeepEqual(s.Image, o.Image) || !slices.Equal(s.Spec.Container.Command, o.Spec.Container.Command) ||
			!reflect.DeepEqual(s.Spec.Container.Options().Mounts, o.Spec.Container.Options().Mounts) {
			return s.Name
		}
	}
	return ""
}
