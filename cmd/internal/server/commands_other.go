//go:build !linux

package server

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/backup"
)

// Commands returns commands that explain that nodes run on Linux.
func Commands(*cli.App) (commands []*cobra.Command) {
	for _, name := range []string{"init", "join", "restore", "recover", "server", "demo"} {
		commands = append(commands, linuxOnlyCommand(name))
	}
	return commands
}

// NewNodeCleanup returns kontiki node cleanup.
func NewNodeCleanup(*cli.App) *cobra.Command { return linuxOnlyCommand("cleanup") }

func linuxOnlyCommand(name string) *cobra.Command {
	return &cobra.Command{Use: name, Short: "Requires Linux", DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error { return requiresLinux(c.CommandPath()) }}
}

func requiresLinux(command string) error {
	return cli.Usage("run it on a Linux machine or VM; to use a cluster from this machine: kontiki login --server https://…",
		"%s is not available on this system, because nodes run on Linux only", command)
}

// CreateAdminToken returns an error, because it requires a local node.
func CreateAdminToken(context.Context, *cli.App, string, string) error {
	return requiresLinux("kontiki token create --data")
}

// NewUpgrade returns the part of kontiki upgrade that needs no local node.
func NewUpgrade(a *cli.App) *cobra.Command {
	u := &upgradeStatusCmd{app: a}
	c := &cobra.Command{
		Use: "upgrade", Short: "Show the cluster's upgrade progress", Args: cobra.NoArgs,
		Long: "Shows the cluster's feature level and each node's version. To upgrade a node, run kontiki upgrade on that node.",
		RunE: func(c *cobra.Command, _ []string) error { return u.progress(c.Context()) },
	}
	u.addFlags(c)
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return cli.Usage("nodes run on Linux: to upgrade one, run kontiki upgrade on that node", "%w", err)
	})
	return c
}

// VerifyBackup decrypts a backup, verifies its checksums and loads its state. Only a node can try a complete restore.
func VerifyBackup(r io.Reader, with backup.Openers) (backup.Manifest, error) {
	machine := fsm.New()
	m, err := backup.Read(r, with, backup.Visitor{State: machine.Restore})
	if err == nil {
		m.ListImages(machine.State())
	}
	return m, err
}

// UnreachableHint returns the next step if no node responds.
func UnreachableHint(*cli.App) string {
	return "check the address with kontiki context, or connect to a cluster: kontiki login --server https://…"
}
