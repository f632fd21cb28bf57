// Package deploy implements the commands that configure, create, follow and stop deployments.
package deploy

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// Commands returns the package's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newDeploy(a), newPromote(a), newOpen(a), newRollback(a), newCancel(a), newRestart(a), newStop(a), newStart(a), newScale(a),
		newDeployments(a), newPreviews(a), newPR(a), newEnv(a), newConfig(a), newHashPassword(a), newWebhook(a)}
}
