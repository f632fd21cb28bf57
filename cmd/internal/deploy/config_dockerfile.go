package deploy

import (
	"io"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/config"
	"kontiki/internal/source"
	"kontiki/internal/upload"
)

func newConfigDockerfile(a *cli.App) *cobra.Command {
	var environment string
	c := &cobra.Command{
		Use: "dockerfile [folder]", Short: "Print the Dockerfile that Kontiki generates for a folder", Args: cobra.MaximumNArgs(1),
		Long: `Detects the stack of a folder (default: the current folder) and prints the Dockerfile that kontiki deploy builds if the folder has none, or if
its kontiki.yaml sets build.auto. The reasons for each choice are written to standard error. Nothing is run, and the cluster is not contacted.

If you save the file as Dockerfile, also create the .dockerignore that its first lines describe.`,
		Example: "  kontiki config dockerfile\n  kontiki config dockerfile ./app --environment staging",
		RunE: func(_ *cobra.Command, args []string) error {
			return printDockerfile(a, append(args, ".")[0], environment)
		},
	}
	c.Flags().StringVar(&environment, "environment", "", "use this environment's overrides from kontiki.yaml")
	return c
}

func printDockerfile(a *cli.App, dir, environment string) error {
	folder, err := source.OpenFolder(dir)
	if err != nil {
		return cli.ConfigError(err)
	}
	defer folder.Close()
	p, err := config.LoadFolder(dir, config.Reading{Environment: environment, Lookup: a.Lookup, Warn: a.Warn})
	if err != nil {
		return cli.ConfigError(err)
	}
	plan, err := upload.Detect(folder, p.Spec)
	if err != nil {
		return cli.ConfigError(err)
	}
	dockerfile := plan.Dockerfile(p.Spec.Env)
	if a.JSON {
		return a.PrintJSON(map[string]any{"detected": plan, "dockerfile": dockerfile})
	}
	for _, line := range plan.Summary() {
		a.Say("%s", line)
	}
	for _, warning := range plan.Warnings {
		a.Warn(warning)
	}
	_, err = io.WriteString(a.Out, dockerfile)
	return err
}
