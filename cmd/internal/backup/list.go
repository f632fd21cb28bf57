package backup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newBackupList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List scheduled backups", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runBackupList(c.Context(), a) },
	}
}

func runBackupList(ctx context.Context, a *cli.App) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	all, err := c.Backups(ctx)
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(all)
	}
	rows := make([][]string, len(all.Items))
	for i, b := range all.Items {
		rows[i] = []string{b.Name, backupState(b), day(b.At), cli.Size(b.Size), cli.OrDash(b.Node), b.To}
	}
	if err := a.Table([]string{"backup", "state", "started?", "size?", "node?", "destination"}, rows); err != nil {
		return err
	}
	for _, b := range all.Items {
		warnIncomplete(a, b.Name, b.Lacks)
		for _, x := range b.Shrunk {
			a.Say("%s is kept for 30 days, because volume %s of project %s lost most of its content or got a new database after it", b.Name, x.Volume, x.Project)
		}
		if b.HeldFor != "" {
			a.Say("%s is kept for at least 7 days after the deletion of project %s", b.Name, b.HeldFor)
		}
		if b.Message != "" {
			a.Say("! %s failed on node %s and will be retried: %s\n  next: %s", b.Name, b.Node, b.Message, b.Hint)
		}
	}
	switch {
	case all.Every == 0:
		a.Say("no backups are scheduled\n  next: kontiki backup key --help")
	case all.Next <= fsm.Now():
		a.Say("the next backup is due now")
	default:
		a.Say("the next backup starts at %s", day(all.Next))
	}
	return nil
}

// warnIncomplete prints what is missing from a backup, if anything.
func warnIncomplete(a *cli.App, name, lacks string) {
	if lacks != "" {
		a.Say("! %s is incomplete: it is missing %s", name, lacks)
	}
}

func backupState(b fsm.Backup) string {
	switch {
	case b.Missing > 0:
		return "incomplete"
	case b.Former:
		return "complete (created before the cluster was restored, moved or copied)"
	case b.State == fsm.BackupWhole:
		return "complete"
	}
	return string(b.State)
}

func day(t fsm.Time) string { return t.Std().Local().Format(time.DateTime) }

func backupLocation(b fsm.Backup) string { return strings.TrimSuffix(b.To, "/") + "/" + b.Name }

// DescribeLast summarizes the state of scheduled backups.
func DescribeLast(b api.BackupSummary) string {
	text := "none yet"
	if b.Last != nil {
		text = fmt.Sprintf("%s, %s in %s", cli.Age(b.Last.DoneAt), cli.Size(b.Last.Size), b.Last.To)
		if b.Last.Lacks != "" {
			text += ", incomplete (see kontiki backup list)"
		}
	}
	switch {
	case b.Every == 0:
		text += "; no backups are scheduled"
	case b.Next > fsm.Now():
		text += "; next backup in " + strings.TrimSuffix(fsm.Millis(b.Next-fsm.Now()).Std().Round(time.Minute).String(), "0s")
	}
	return text
}
