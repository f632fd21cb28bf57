package cmd

import "github.com/spf13/cobra"

func newMirror(a *app) *cobra.Command {
	return group("mirror", "Manage the PostgreSQL mirror", nil, newMirrorStatus(a), newMirrorVerify(a), newMirrorRebuild(a), newMirrorForget(a))
}
