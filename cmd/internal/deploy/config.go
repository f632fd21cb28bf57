package deploy

import (
	"io"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/config"
)

func newConfig(a *cli.App) *cobra.Command {
	docs := &cobra.Command{
		Use: "docs", Short: "Describe every key of the project file, kontiki.yaml", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := io.WriteString(a.Out, config.ProjectDocs())
			return err
		},
	}
	return cli.Group("config", "Validate and document project files", nil, newConfigCheck(a), newConfigDockerfile(a), docs)
}
