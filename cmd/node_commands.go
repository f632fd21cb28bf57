//go:build linux

package cmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/internal/backup"
	"kontiki/internal/config/nodeconf"
	"kontiki/internal/exec/sidecar"
	"kontiki/node"
)

// Only files with the linux build constraint may import the server's packages. The other files reach them through the
// functions below, which node_commands_other.go replaces.

// nodeCommands returns the commands that run or create a node.
func nodeCommands(a *app) []*cobra.Command {
	return []*cobra.Command{newInit(a), newJoin(a), newRestore(a), newRecover(a), newServer(a), newServe(a), newVolumeData(a), newExecHelper(a), newBuildLimits(a), newNetwork(a), newWatchdog(a), newDemo(a)}
}

// newExecHelper returns the command that runs in a node's helper containers.
func newExecHelper(a *app) *cobra.Command {
	return &cobra.Command{Use: "exec-helper <action> <argument>...", Short: "Send a signal to a process or connect to a port (used internally, in containers)", Args: cobra.MinimumNArgs(2), Hidden: true,
		RunE: func(c *cobra.Command, args []string) error { return sidecar.Run(c.Context(), args, a.In, a.Out) }}
}

// verifyBackup reads a backup and restores it in memory.
func verifyBackup(r io.Reader, with backup.Openers) (backup.Manifest, error) {
	return node.VerifyBackup(r, with)
}

// unreachableHint returns the next step if no node responds.
func unreachableHint(a *app) string {
	if a.nodeSources().PackageConfig() != "" {
		return "check this machine's node: systemctl status " + nodeconf.PackageUnit + ", or connect to another node with --server"
	}
	return "start the node with kontiki server --data …, or connect to another node with --server"
}

// createAdminToken creates an admin token using the identity of a local node.
func createAdminToken(ctx context.Context, a *app, data, name string) error {
	id, err := node.LoadIdentity(data)
	if err != nil {
		return configError(err)
	}
	created, secret, err := node.AdminToken(ctx, data, name)
	if err != nil {
		return err
	}
	found := initResult{Server: "https://" + reachable(id.APIAddr, id.Advertise), Token: secret, Fingerprint: id.Fingerprint}
	if err := a.storeContexts(&found); err != nil {
		return err
	}
	if a.json {
		return a.printJSON(api.TokenCreated{Token: created, Secret: secret})
	}
	if files := found.stored(); len(files) > 0 {
		a.say("saved the context in %s", strings.Join(files, ", "))
	} else {
		a.say("to use it: kontiki context set --server %s --ca %s --token-file -", found.Server, found.Fingerprint)
	}
	a.say("created token %s (%s, role %s); it is shown only once:", created.ID, created.Name, roleText(created))
	_, err = fmt.Fprintln(a.Out, secret)
	return err
}
