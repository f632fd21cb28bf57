//go:build linux

package server

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/access"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/backup"
	"kontiki/internal/config/nodeconf"
	"kontiki/internal/exec/sidecar"
	"kontiki/node"
)

// Commands returns the commands that run or create a node.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newInit(a), newJoin(a), newRestore(a), newRecover(a), newServer(a), newServe(a), newVolumeData(a), newExecHelper(a), newPostgresSupervisor(), newPostgresReplay(), newBuildLimits(a), newNetwork(a), newWatchdog(a), newDemo(a)}
}

// newExecHelper returns the command that runs in a node's helper containers.
func newExecHelper(a *cli.App) *cobra.Command {
	return &cobra.Command{Use: "exec-helper <action> <argument>...", Short: "Send a signal to a process or connect to a port (used internally, in containers)", Args: cobra.MinimumNArgs(2), Hidden: true,
		RunE: func(c *cobra.Command, args []string) error { return sidecar.Run(c.Context(), args, a.In, a.Out) }}
}

// VerifyBackup reads a backup and restores it in memory.
func VerifyBackup(r io.Reader, with backup.Openers) (backup.Manifest, error) {
	return node.VerifyBackup(r, with)
}

// UnreachableHint returns the next step if no node responds.
func UnreachableHint(a *cli.App) string {
	if nodeSources(a).PackageConfig() != "" {
		return "check this machine's node: systemctl status " + nodeconf.PackageUnit + ", or connect to another node with --server"
	}
	return "start the node with kontiki server --data …, or connect to another node with --server"
}

// CreateAdminToken creates an admin token using the identity of a local node.
func CreateAdminToken(ctx context.Context, a *cli.App, data, name string) error {
	id, err := node.LoadIdentity(data)
	if err != nil {
		return cli.ConfigError(err)
	}
	created, secret, err := node.AdminToken(ctx, data, name)
	if err != nil {
		return err
	}
	found := initResult{Server: "https://" + reachable(id.APIAddr, id.Advertise), Token: secret, Fingerprint: id.Fingerprint}
	if err := storeContexts(a, &found); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(api.TokenCreated{Token: created, Secret: secret})
	}
	if files := found.stored(); len(files) > 0 {
		a.Say("saved the context in %s", strings.Join(files, ", "))
	} else {
		a.Say("to use it: kontiki context set --server %s --ca %s --token-file -", found.Server, found.Fingerprint)
	}
	a.Say("created token %s (%s, role %s); it is shown only once:", created.ID, created.Name, access.RoleText(created))
	_, err = fmt.Fprintln(a.Out, secret)
	return err
}
