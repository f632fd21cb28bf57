package build

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/deploy"
	"kontiki/internal/detect"
	"kontiki/internal/engine"
	"kontiki/internal/source"
)

// lostProtections names what a project file has to protect the project or its data, and d lacks. It returns "" if there is nothing, or if
// the file is invalid.
func lostProtections(file []byte, d *fsm.Deployment) string {
	p, err := config.ReadProject(file, config.Reading{File: source.ProjectFile, Environment: d.Environment, SkipLocal: true})
	if file == nil || err != nil {
		return ""
	}
	var lost []string
	spec := p.Spec.WithDefaults()
	if spec.Edge.Access.Restricted() && !d.Spec.Edge.Access.Restricted() {
		lost = append(lost, "access rules")
	}
	if len(spec.Container.Volumes) > 0 && len(d.Spec.Container.Volumes) == 0 {
		lost = append(lost, "volumes")
	}
	return strings.Join(lost, " and ")
}

// checkIgnoredProject reports a repository's project file that its ignore file excludes. kontiki deploy would apply it in a folder. file may be nil.
func checkIgnoredProject(file []byte, d *fsm.Deployment, progress engine.ProgressFunc) error {
	if file == nil || len(d.Requested) == 0 { // the client has sent all settings
		return nil
	}
	if lost := lostProtections(file, d); lost != "" {
		return errs.New(errs.Invalid, ".kontikiignore excludes the project file, so the deployment would not get its %s", lost).
			WithHint("stop ignoring the file: sites never publish it, and .dockerignore keeps it out of an image")
	}
	progress(".kontikiignore excludes the project file, so its settings are not applied", -1)
	return nil
}

// unreadProjectWarnings reports a repository's project file that is not read, because a local one names the repository.
func unreadProjectWarnings(file []byte, d *fsm.Deployment) []string {
	if d.Source.Git == nil || len(d.Requested) > 0 {
		return nil
	}
	if lost := lostProtections(file, d); lost != "" {
		return []string{fmt.Sprintf("the deployment does not get the %s in the repository's %s, because the request has all settings. "+
			"Copy them to your local file, or deploy with --git", lost, source.ProjectFile)}
	}
	return nil
}

// checkEnvFiles rejects a site that would publish an env_file of any environment. kontiki deploy omits those from a folder.
func checkEnvFiles(survey source.Survey, site source.Manifest) error {
	for _, name := range config.EnvFiles(survey.Project) {
		if slices.ContainsFunc(site.Files, func(f source.File) bool { return path.Join(site.Root, f.Path) == path.Join(survey.Root, name) }) {
			return errs.New(errs.Invalid, "the site would publish %s, which is an env_file of %s", errs.Clip(name), source.ProjectFile).
				WithHint("remove the file from the source, or add it to .kontikiignore")
		}
	}
	return nil
}

// envFileWarnings reports each env_file of any environment that an image may contain. kontiki deploy omits those from a folder, but a
// repository's build may depend on one.
func (a application) envFileWarnings(ctx context.Context, builds ...fsm.Build) (warnings []string) {
	names := config.EnvFiles(a.survey.Project)
	for i, name := range names {
		names[i] = path.Clean(name)
	}
	for _, b := range builds {
		paths := source.BuildPaths{Context: path.Clean(b.Context), Dockerfile: deploy.DockerfileOf(b)}
		read, _ := a.files(ctx).ReadBy(paths, names) // the build reports an invalid .dockerignore
		for _, name := range read {
			if b.Dockerfile != detect.DockerfileName || !detect.Excludes(name) {
				warnings = append(warnings, fmt.Sprintf("an image may contain %s, which is an env_file of %s. Remove the file from the source, or add it to .kontikiignore",
					errs.Clip(name), source.ProjectFile))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(warnings)))
}
