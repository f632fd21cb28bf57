//go:build linux

package server

import (
	"github.com/spf13/cobra"

	"kontiki/internal/database/supervisor"
)

// newPostgresSupervisor returns the command that runs in the containers of supervised PostgreSQL services. The flags after its action
// are the server's.
func newPostgresSupervisor() *cobra.Command {
	return &cobra.Command{Use: supervisor.Command + " <action> <argument>...", Short: "Supervise PostgreSQL (used internally, in containers)", Args: cobra.MinimumNArgs(1), Hidden: true,
		DisableFlagParsing: true, RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "--help" || args[0] == "-h" {
				return c.Help()
			}
			return supervisor.Main(args)
		}}
}
