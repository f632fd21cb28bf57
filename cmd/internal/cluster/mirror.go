package cluster

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newMirror(a *cli.App) *cobra.Command {
	return cli.Group("mirror", "Manage the PostgreSQL mirror, a copy of the cluster state for SQL queries", nil, newMirrorStatus(a), newMirrorVerify(a), newMirrorRebuild(a), newMirrorForget(a))
}
