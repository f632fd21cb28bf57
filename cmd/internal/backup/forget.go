package backup

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

type backupForgetCmd struct {
	app *cli.App
	all bool
	yes bool
}

func newBackupForget(a *cli.App) *cobra.Command {
	f := &backupForgetCmd{app: a}
	c := &cobra.Command{
		Use: "forget <name>… | --all", Short: "Remove backups from the cluster's backup list without deleting their files",
		Long: `Removes backups from the cluster's list, for example after their files were deleted by hand. Backup files that still exist
are not deleted, now or later.`,
		Args: func(c *cobra.Command, args []string) error {
			if f.all == (len(args) > 0) {
				return cli.Usage("list the backups: kontiki backup list", "specify backup names or --all")
			}
			return nil
		},
		RunE: a.WithClient(f.run),
	}
	c.Flags().BoolVar(&f.all, "all", false, "remove all backups from the list")
	cli.AddYesFlag(c, &f.yes)
	return c
}

func (f *backupForgetCmd) run(ctx context.Context, c *client.Client, args []string) error {
	names := args
	if f.all {
		known, err := c.Backups(ctx)
		if err != nil {
			return err
		}
		for _, b := range known.Items {
			if b.Made() {
				names = append(names, b.Name)
			}
		}
	}
	if err := f.app.Confirm(f.yes, "Remove "+cli.Count(len(names), "backup", "backups")+" from the backup list? The files are kept, and will not be deleted automatically"); err != nil {
		return err
	}
	for _, name := range names {
		err := c.ForgetBackup(ctx, name)
		if f.all && errs.CodeOf(err) == errs.NotFound {
			continue // the retention policy has just removed this backup
		}
		if err != nil {
			return err
		}
	}
	return f.app.Result(map[string][]string{"forgotten": names}, "removed %s from the list", cli.Count(len(names), "backup", "backups"))
}
