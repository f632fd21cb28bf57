package backup

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

type backupNowCmd struct {
	app        *cli.App
	detach     bool
	incomplete bool
}

func newBackupNow(a *cli.App) *cobra.Command {
	n := &backupNowCmd{app: a}
	c := &cobra.Command{
		Use: "now", Short: "Start a backup now, using the scheduled backup settings", Args: cobra.NoArgs,
		Long: `Starts a backup with the destination and keys from the cluster's settings, and waits until it is complete. It counts as a scheduled backup.`,
		RunE: a.WithClient(n.run),
	}
	c.Flags().BoolVar(&n.detach, "detach", false, "do not wait for the backup to complete")
	c.Flags().BoolVar(&n.incomplete, "allow-incomplete", false, "exit with code 0 even if some volumes or deployment content could not be read")
	return c
}

// backupPollInterval is the polling interval while waiting for a backup.
const backupPollInterval = 500 * time.Millisecond

func (n *backupNowCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	b, err := c.AskBackup(ctx)
	if err != nil {
		return err
	}
	running := b.State == fsm.BackupRunning // it started before this command, so it may lack recent changes
	if running && !n.detach {
		n.app.Say("backup %s is already running; waiting for it to finish before starting another", b.Name)
		if _, err := awaitBackup(ctx, c, b); err != nil && errs.CodeOf(err) != errs.Conflict { // a failed backup is retried below
			return err
		}
		if b, err = c.AskBackup(ctx); err != nil {
			return err
		}
	}
	if !n.detach {
		n.app.Say("started backup %s", b.Name)
		if b, err = awaitBackup(ctx, c, b); err != nil {
			return err
		}
	}
	if b.Missing > 0 && !n.incomplete {
		return errs.New(errs.Conflict, "backup %s is incomplete: it is missing %s", backupLocation(b), b.Lacks).
			WithHint("check the nodes with kontiki peers and kontiki alerts, then retry; the last complete backup is not affected")
	}
	if running && n.detach {
		n.app.Notice("backup %s is already running, so no new backup was started; to include recent changes, run kontiki backup now without --detach", b.Name)
	} else if n.detach {
		n.app.Say("started backup %s\n  next: kontiki backup list", b.Name)
	}
	if n.app.JSON {
		return n.app.PrintJSON(b)
	}
	if !n.detach {
		n.app.Say("saved %s in %s (written by node %s)", cli.Size(b.Size), backupLocation(b), b.Node)
		if warnIncomplete(n.app, b.Name, b.Lacks); b.Missing == 0 && b.Lacks != "" {
			n.app.Say("  to include volume data: kontiki settings set backup_volumes=true")
		}
	}
	return nil
}

// awaitBackup waits until a backup is complete or an attempt has failed.
func awaitBackup(ctx context.Context, c *client.Client, asked fsm.Backup) (fsm.Backup, error) {
	for {
		all, err := c.Backups(ctx)
		if err != nil {
			return asked, err
		}
		i := slices.IndexFunc(all.Items, func(b fsm.Backup) bool { return b.ID == asked.ID })
		switch {
		case i < 0:
			return asked, errs.New(errs.Conflict, "backup %s was cancelled because the settings changed", asked.Name).WithHint("start another backup: kontiki backup now")
		case all.Items[i].Made():
			return all.Items[i], nil
		case all.Items[i].State == fsm.BackupFailed && all.Items[i].Failures > asked.Failures:
			b := all.Items[i]
			return b, errs.New(errs.Conflict, "backup failed on node %s: %s", b.Node, b.Message).WithHint("%s", b.Hint)
		}
		if err := backoff.For(ctx, backupPollInterval); err != nil {
			return asked, err
		}
	}
}
