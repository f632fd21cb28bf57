// Package project implements the commands that manage projects and inspect or access their running services.
package project

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// Commands returns the package's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newProjects(a), newDomains(a), newStatus(a), newPS(a), newLogs(a), newExec(a), newRun(a), newPortForward(a),
		newCp(a), newMaintenance(a), newJobs(a)}
}
