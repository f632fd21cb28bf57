//go:build linux

package server

import (
	"log/slog"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/volume/lease"
)

// newWatchdog returns the command that runs in a node's watchdog container.
func newWatchdog(a *cli.App) *cobra.Command {
	var dir, name string
	c := &cobra.Command{Use: "watchdog", Short: "Kill containers whose lease has expired (used internally, in a container)", Args: cobra.NoArgs, Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			if dir == "" || name == "" {
				return cli.Usage("this command is for internal use; the node runs it in a container", "--dir and --name are required")
			}
			limitMemory()
			return lease.RunWatchdog(c.Context(), dir, name, slog.New(slog.NewTextHandler(a.Err, nil)))
		}}
	c.Flags().StringVar(&dir, "dir", "", "folder with the node's failover leases")
	c.Flags().StringVar(&name, "name", "", "name of the status socket in the --dir folder")
	return c
}
