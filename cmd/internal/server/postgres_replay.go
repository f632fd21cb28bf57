//go:build linux

package server

import (
	"os"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/database/replay"
	"kontiki/internal/database/supervisor"
)

// newPostgresReplay returns the command that runs PostgreSQL on staged data.
func newPostgresReplay() *cobra.Command {
	return &cobra.Command{Use: replay.Command + " <folder> <request>", Short: "Recover or inspect a copy of a database (used internally, in containers)", Hidden: true, Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			self, err := os.Executable()
			if err != nil {
				return err
			}
			code, err := replay.Run(c.Context(), args[0], args[1], []string{self, supervisor.Command, supervisor.WALAction}, os.Stdin, os.Stdout, os.Stderr)
			if code != 0 {
				return cli.CommandExit(code)
			}
			return err
		}}
}
