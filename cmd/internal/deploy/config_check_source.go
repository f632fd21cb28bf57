package deploy

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"

	"github.com/spf13/pflag"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/config"
	"kontiki/internal/source"
	"kontiki/internal/upload"
)

// isArchive reports whether path is a file in one of the supported archive formats.
func isArchive(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = source.Detect(f, "")
	return err == nil
}

// scan applies the checks of kontiki deploy to a folder or an archive, as for a new project.
func (k *configCheckCmd) scan(ctx context.Context, flags *pflag.FlagSet, path string, p config.Project) (upload.Content, error) {
	content, err := upload.Stat(path)
	if err != nil {
		return content, cli.ConfigError(err)
	}
	p.Spec.Env = maps.Clone(p.Spec.Env)
	if err := applyDeployFlags(k.app, flags, path, &p); err != nil {
		return content, err
	}
	content.EnvFiles = slices.Concat(p.EnvFiles, flagStrings(flags, "env-file"))
	err = checkContent(ctx, &content, p.Name, &api.Deploy{Environment: k.environment, Spec: p.Spec})
	if content.Detected != nil {
		content.Warnings = append(content.Warnings, content.Detected.Warnings...)
	}
	return content, err
}

// runSource checks an archive, or a folder that has no project file.
func (k *configCheckCmd) runSource(ctx context.Context, flags *pflag.FlagSet, path string) error {
	content, err := k.scan(ctx, flags, path, config.Project{})
	if err != nil {
		return &cli.ExitError{Code: cli.ExitUsage, Err: err}
	}
	if k.app.JSON {
		return k.app.PrintJSON(map[string]any{"source": path, "kind": content.Kind, "detected": content.Detected, "warnings": append([]string{}, content.Warnings...)})
	}
	k.describe(content)
	k.app.Say("%s can be deployed", path)
	if content.Archive {
		return nil
	}
	return k.app.Table(nil, [][]string{{"kind", cmp.Or(string(content.Kind), "detected during the build")}, {"files", cli.Count(content.Files, "file", "files") + ", " + cli.Size(content.Bytes)}})
}

// describe prints the detected stack and the warnings of a source.
func (k *configCheckCmd) describe(content upload.Content) {
	if content.Detected != nil {
		for _, line := range content.Detected.Summary() {
			k.app.Say("note: %s", line)
		}
	}
	for _, warning := range content.Warnings {
		k.app.Warn(warning)
	}
}
