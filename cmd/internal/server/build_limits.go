//go:build linux

package server

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/node"
)

func newBuildLimits(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "build-limits <hostname prefix> <memory> <CPU quota>", Short: "Limit the resources of build steps (runs in a container)", Args: cobra.ExactArgs(3), Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			return node.EnforceBuildLimits(c.Context(), args, a.In, a.Out)
		},
	}
}
