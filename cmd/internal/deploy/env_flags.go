package deploy

import (
	"maps"
	"strings"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/textfile"
	"kontiki/internal/config"
)

// addVariables adds variables to env. Each is NAME=VALUE, or a NAME to look up in this process's environment. Arguments
// override files, files override env, and later entries override earlier ones.
func addVariables(a *cli.App, env map[string]string, given, files []string) error {
	for _, file := range files {
		if err := envFile(a, file, env); err != nil {
			return err
		}
	}
	for _, entry := range given {
		if err := addVariable(a, entry, env); err != nil {
			return err
		}
	}
	return nil
}

func envFile(a *cli.App, file string, env map[string]string) error {
	content, err := textfile.ReadRaw(file)
	if err != nil {
		return cli.Usage("specify an existing file with NAME=VALUE lines", "failed to read the env file: %w", err)
	}
	found, err := config.ParseEnvFile(file, content, a.Lookup, a.Warn)
	if err != nil {
		return cli.ConfigError(err)
	}
	maps.Copy(env, found)
	return nil
}

// addVariable adds one entry to env. Its errors never include the value.
func addVariable(a *cli.App, entry string, env map[string]string) error {
	name, value, given := strings.Cut(entry, "=")
	if fsm.CheckEnvName("", name) != nil {
		return cli.Usage("use NAME=VALUE or NAME. Names may contain letters, digits, underscores and dots, and must start with a letter or underscore", "--env: invalid variable name")
	}
	if !given {
		if value = a.Getenv(name); value == "" {
			return cli.Usage("export the variable first, or use NAME= for an empty value", "--env: %s is not set in this environment", name)
		}
	}
	env[name] = value
	return nil
}
