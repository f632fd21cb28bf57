// Package database implements kontiki db.
package database

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// Command returns kontiki db.
func Command(a *cli.App) *cobra.Command {
	return cli.Group("db", "Add and manage databases", nil,
		acceptYes(newAdd(a)),
		newList(a),
		acceptYes(newUpdate(a)),
		newRemove(a),
		newMembers(a),
		acceptYes(newSwitchover(a)),
		acceptYes(newPromote(a)),
		newShell(a),
		newDump(a),
		newImport(a),
		newStatus(a),
		newRestore(a),
		newInspect(a),
		newClone(a),
	)
}

// target returns the project and the service of the arguments "<project> [service]". The service is "" if it is omitted.
func target(args []string) (project, service string) {
	if len(args) > 1 {
		service = args[1]
	}
	return args[0], service
}
