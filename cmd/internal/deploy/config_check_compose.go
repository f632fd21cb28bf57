package deploy

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/config/compose"
	"kontiki/internal/detect"
	"kontiki/internal/source"
	"kontiki/internal/upload"
)

// runCompose checks the Compose application at path, which is a folder or a Compose file. It returns false if path is
// not a Compose application.
func (k *configCheckCmd) runCompose(ctx context.Context, flags *pflag.FlagSet, path string) (bool, error) {
	dir, file := path, ""
	if info, err := os.Stat(path); err != nil {
		return false, nil // the caller reports this as a missing project file
	} else if !info.IsDir() {
		if dir, file = filepath.Dir(path), filepath.Base(path); !strings.Contains(file, "compose") || strings.HasPrefix(file, "kontiki") || isArchive(path) {
			return false, nil
		}
	}
	var warnings []string // collected instead of printed, so that a project file's warnings do not appear twice
	p, err := config.LoadFolder(dir, config.Reading{Environment: k.environment, Lookup: k.app.Lookup, Warn: func(w string) { warnings = append(warnings, w) }})
	if err != nil {
		return false, cli.ConfigError(err)
	}
	if file != "" {
		p.Spec.Compose = cmp.Or(p.Spec.Compose, &fsm.ComposeOptions{})
		p.Spec.Compose.Files = []string{file}
	}
	if err := applyDeployFlags(k.app, flags, dir, &p); err != nil {
		return false, err
	}
	folder, err := source.OpenFolder(dir)
	if err != nil {
		return false, cli.ConfigError(err)
	}
	defer folder.Close()
	uses, files := upload.UsesCompose(folder, p.Spec)
	if p.Git != nil || p.Image != nil {
		return false, nil
	}
	project, err := config.FindProjectFile(dir)
	switch {
	case uses:
		_, doubt := k.scan(ctx, flags, dir, p)
		if !errors.As(doubt, new(*fsm.AmbiguousError)) || errs.From(doubt).Field != "build" {
			return true, k.checkCompose(folder, p, warnings, nil)
		}
		warning := errs.From(doubt).Message + "; " + errs.From(doubt).Hint
		if err = k.checkCompose(folder, p, append(warnings, warning), nil); err != nil {
			k.app.Warn(warning) // kontiki deploy reports this first
		}
		return true, err
	case files == nil, p.Spec.Build != nil, err == nil && folder.Has(filepath.Base(project)):
		return false, nil
	}
	content, err := k.scan(ctx, flags, dir, p)
	fields := map[string]any{"source": path, "kind": content.Kind}
	if err != nil {
		delete(fields, "kind") // nothing would be deployed
		warnings = append(warnings, errs.From(err).Message+"; "+errs.From(err).Hint)
	} else if content.Detected != nil || !k.app.JSON {
		return false, nil
	}
	// Scripts rely on the compose file's JSON fields, and on exit code 0 if that file is valid.
	unused := source.UnusedCompose(files)
	warnings = append(warnings, slices.DeleteFunc(content.Warnings, func(w string) bool { return w == unused })...)
	// Deploying the folder would not use its compose file, so the file's errors do not count.
	warnings = append(warnings, "kontiki deploy would use the Dockerfile or the static site instead of the compose file: "+unused)
	return k.checkCompose(folder, p, warnings, fields) == nil, nil
}

// checkCompose shows the services of the Compose application in a folder. fields are added to the JSON output.
func (k *configCheckCmd) checkCompose(folder *source.Folder, p config.Project, warnings []string, fields map[string]any) error {
	spec := p.Spec.WithDefaults()
	app, err := compose.Load(folder, compose.Options{ComposeOptions: spec.Compose, Project: p.Name, Access: spec.Edge.Access, Variables: p.Spec.Env, URL: compose.ExampleURL})
	if err != nil {
		return cli.ConfigError(detect.SuggestBuild(err, folder.Checkout(detect.Excludes), spec))
	}
	warnings, generated := slices.Concat(warnings, compose.UnusedSettings(spec), app.Warnings), slices.Sorted(maps.Keys(app.Generated))
	if k.app.JSON {
		type service struct {
			fsm.ServiceConfig
			Image      *fsm.Image `json:"image,omitempty"`
			Spec       fsm.Spec   `json:"spec"`
			Env        []string   `json:"env,omitempty"`
			HostRights []string   `json:"host_rights,omitempty"`
		}
		var services []service
		for _, s := range app.Services {
			services = append(services, service{s.ServiceConfig, s.Image, s.Spec, s.VariableNames(), s.Spec.HostRights()})
		}
		out := map[string]any{"files": app.Files, "project": p.Name, "services": services, "generated": append([]string{}, generated...),
			"notes": append([]string{}, app.Notes...), "warnings": append([]string{}, warnings...)}
		maps.Copy(out, fields)
		return k.app.PrintJSON(out)
	}
	for _, note := range app.Notes {
		k.app.Say("note: %s", note)
	}
	if len(generated) > 0 {
		k.app.Say("note: the first deployment generates values for %s", strings.Join(generated, ", "))
	}
	for _, warning := range warnings {
		k.app.Warn(warning)
	}
	k.app.Say("%s can be deployed", strings.Join(app.Files, " with "))
	var rows [][]string
	for _, s := range app.Services {
		details, name := s.Details(), s.Name
		if names := s.VariableNames(); len(names) > 0 {
			details = append(details, cli.Count(len(names), "variable", "variables"))
		}
		for _, detail := range details {
			rows, name = append(rows, []string{name, detail}), ""
		}
	}
	return k.app.Table([]string{"SERVICE", "SETTINGS"}, rows)
}
