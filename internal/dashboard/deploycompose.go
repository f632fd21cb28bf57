package dashboard

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
	"kontiki/internal/config/compose"
	"kontiki/internal/plantext"
	"kontiki/internal/source"
)

// composeOptions returns the form's Compose fields, or nil if they are empty or do not apply to its source.
func (f deployForm) composeOptions() *fsm.ComposeOptions {
	o := fsm.ComposeOptions{Files: input.List(f.ComposeFiles), Profiles: input.List(f.Profiles), Route: f.Route}
	if f.From == fromImage || !o.IsSet() {
		return nil
	}
	return &o
}

// currentSettings holds the project's current settings that are needed to plan the deployment of a folder. It is empty
// for a new project.
type currentSettings struct {
	project     *fsm.Project
	compose     fsm.ComposeOptions // options of the deployment whose settings are kept
	hasServices bool
	live        fsm.Shape
	variables   []string
	volumes     []string
}

func (v *request) currentSettings(f deployForm) (c currentSettings, err error) {
	if fsm.CheckName("project", f.Project) != nil { // not an error here: the plan request reports the invalid name
		return c, nil
	}
	project, err := v.api.Project(v.Context(), f.Project)
	if errs.CodeOf(err) == errs.NotFound {
		return c, nil
	} else if err != nil {
		return c, err
	}
	c.project = &project.Project
	env, err := v.api.Env(v.Context(), f.Project)
	if err != nil {
		return c, err
	}
	for _, e := range env.Items {
		c.variables = append(c.variables, e.Name)
	}
	volumes, err := v.api.Volumes(v.Context(), f.Project)
	if err != nil {
		return c, err
	}
	for _, volume := range volumes.Items {
		c.volumes = append(c.volumes, volume.Name)
	}
	if project.Active != "" {
		plan, err := v.api.PlanDeploy(v.Context(), f.Project, api.PlanRequest{ReplaceEnvironment: true})
		if err != nil {
			return c, err
		}
		c.live = *cmp.Or(plan.Live, &c.live)
	}
	inherited := f.Inherit
	if inherited == api.InheritLive {
		inherited = project.Active
	}
	if inherited == "" {
		return c, nil
	}
	d, err := v.api.Deployment(v.Context(), inherited)
	if err != nil {
		return c, err
	}
	c.hasServices = len(d.ServiceNames()) > 0 && c.live.Kind != fsm.ShapeBuilt // not the processes of a Procfile
	// Do not inherit the options that came from the old project file, because the new project file replaces it.
	c.compose = d.Spec.WithKeys(fsm.DefaultSpec(), d.SetBy.Keys(fsm.SetByFile)...).Compose
	for name := range d.Spec.Env {
		if !fsm.IsSourceFile(name) {
			c.variables = append(c.variables, name)
		}
	}
	return c, nil
}

// composeOptions returns the options for a plan. They have a placeholder for each variable of the project.
func composeOptions(project string, spec fsm.Spec, variables map[string]string, current currentSettings) compose.Options {
	o := compose.Options{ComposeOptions: spec.Compose, Project: project, Access: spec.Edge.Access, Variables: map[string]string{}, URL: compose.ExampleURL, Volumes: current.volumes, Live: current.live}
	for _, name := range current.variables {
		o.Variables[name] = "${" + name + "}"
	}
	maps.Copy(o.Variables, variables)
	return o
}

// describeCompose adds a Compose application's services and warnings to the plan, and returns its missing variables.
// The dashboard does not know the values of variables, and the browser may not have sent every file. Errors that could
// depend on either are ignored here; the build node reports them later.
func describeCompose(content *plantext.Content, tree *source.ListingTree, project string, spec fsm.Spec, variables map[string]string, current currentSettings) (missing []compose.MissingVariable, err error) {
	o := composeOptions(project, spec, variables, current)
	app, err := compose.Load(tree, o)
	content.Warnings = append(content.Warnings, compose.UnusedSettings(spec)...)
	if hasDefinitions(tree, app) && len(app.Missing) > 0 {
		missing = app.Missing
		for _, m := range missing {
			o.Variables[m.Name] = "${" + m.Name + "}"
		}
		app, err = compose.Load(tree, o)
	}
	switch certain := hasDefinitions(tree, app); {
	case certain && err == nil:
		describeServices(content, tree, app, current.project)
		return missing, nil
	case certain && len(current.variables)+len(missing) == 0:
		return nil, err
	case certain:
		o.Variables, o.Partial = variables, true
		app, err := compose.Load(tree, o)
		if !app.Incomplete && hasDefinitions(tree, app) {
			if err != nil {
				return nil, err
			}
			describeServices(content, tree, app, current.project)
			content.Warnings = append(content.Warnings, app.UnknownExposure(current.variables)...)
			return missing, nil
		}
	}
	content.Notes = append(content.Notes, "the compose files are validated during the deployment; see the deployment log for the list of services")
	return missing, nil
}

// hasDefinitions reports whether the browser has sent every file that defines the services. Other files, such as a README or the
// application's code, are read only for warnings.
func hasDefinitions(tree *source.ListingTree, app *compose.App) bool {
	return !slices.ContainsFunc(tree.Unknown, func(name string) bool {
		return path.Base(name) == ".env" || slices.Contains(app.Inputs.Definitions, name)
	})
}

func describeServices(content *plantext.Content, tree *source.ListingTree, app *compose.App, project *fsm.Project) {
	content.Notes, content.Warnings = app.Notes, append(content.Warnings, app.Warnings...)
	if slices.ContainsFunc(tree.Unknown, func(name string) bool { return !slices.Contains(app.Inputs.Secret, name) }) {
		content.Notes = append(content.Notes, "the deployment checks more files than this plan, and may log more warnings")
	}
	content.Names, content.VolumeUses = app.Names(), app.VolumeUses()
	for _, s := range app.Services {
		content.Services = append(content.Services, s.Summary())
		if missing := project.MissingHostRights(s.Spec); len(missing) > 0 {
			content.Warnings = append(content.Warnings, "the deployment will fail until an admin grants service "+s.Name+" these host permissions: "+strings.Join(missing, ", "))
		}
	}
}
