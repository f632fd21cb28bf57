package cli

import (
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"kontiki/internal/base/textfile"
	"kontiki/internal/config"
)

// Lookup returns a variable from this process's environment. An empty variable counts as unset.
func (a *App) Lookup(name string) (string, bool) {
	value := a.Getenv(name)
	return value, value != ""
}

// DefaultProject returns the project in ./kontiki.yaml, or "" if there is none. It applies the --environment flag of c, if c has one.
func (a *App) DefaultProject(c *cobra.Command) (string, error) {
	file, err := config.FindProjectFile(".")
	if err != nil {
		return "", ConfigError(err)
	}
	content, err := textfile.ReadRaw(file)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", Usage("specify the project with --project", "failed to read the project file: %w", err)
	}
	reading := config.Reading{File: file, Lookup: a.Lookup}
	if f := c.Flags().Lookup("environment"); f != nil {
		reading.Environment = f.Value.String()
	}
	name, err := config.ProjectName(content, reading)
	if name != "" {
		a.Say("using project %s from %s", name, file)
	}
	return name, ConfigError(err)
}
