package volume

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

type trashCmd struct {
	app                             *cli.App
	project                         string
	output                          string
	yes                             bool
	keepVariables, replaceVariables bool
}

func newVolumeTrash(a *cli.App) *cobra.Command {
	t := &trashCmd{app: a}
	command := func(c *cobra.Command, run func(context.Context, *client.Client, []string) error) *cobra.Command {
		c.RunE = a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return run(ctx, c, args)
		})
		return c
	}
	list := command(&cobra.Command{Use: "list [project]", Short: "List deleted volumes", Args: cobra.MaximumNArgs(1)}, t.list)
	restore := command(&cobra.Command{
		Use: "restore [id]...", Short: "Restore deleted volumes", Args: cobra.ArbitraryArgs,
		Long: `Makes trash entries the volumes of their project again, on the node that has the data. If the project no longer exists, it
is created, and its next deployment uses the volumes. If it has volumes of the same names, stop it first; those volumes
then go to the trash. A deleted project's variables are restored too. If some have been set again, pass
--replace-variables or --keep-variables. The volumes' last snapshot returns with them. If a volume is lost, restore it from that snapshot afterwards.
If the volume of a replicated database's primary is unavailable, --project restores a standby's copy instead.`,
		Example: "  kontiki volume trash restore --project shop\n  kontiki volume trash restore 3f9a1c07b2e4",
	}, t.restore)
	restore.Flags().StringVar(&t.project, "project", "", "restore the volumes, except stale ones, that the project with this `name` had when it was last deleted")
	restore.Flags().BoolVar(&t.keepVariables, "keep-variables", false, "keep the project's variables, and discard deleted ones of the same names")
	restore.Flags().BoolVar(&t.replaceVariables, "replace-variables", false, "restore deleted variables that have been set again; the new values go to the trash with any replaced volumes")
	restore.MarkFlagsMutuallyExclusive("keep-variables", "replace-variables")
	purge := command(&cobra.Command{
		Use: "purge [id]...", Short: "Permanently delete volumes from the trash", Args: cobra.ArbitraryArgs,
		Long:    "Permanently deletes the data of trash entries. If a node is down, its data is deleted when the node comes back online.",
		Example: "  kontiki volume trash purge 3f9a1c07b2e4\n  kontiki volume trash purge --project shop",
	}, t.purge)
	purge.Flags().StringVar(&t.project, "project", "", "purge all entries of the project with this `name`")
	for _, c := range []*cobra.Command{restore, purge} {
		cli.AddYesFlag(c, &t.yes)
	}
	export := command(&cobra.Command{Use: "export <id>", Short: "Download a trash entry as a tar archive", Args: cobra.ExactArgs(1),
		Example: "  kontiki volume trash export 3f9a1c07b2e4 -o data.tar"}, t.export)
	a.CleansUp(export)
	export.Flags().StringVarP(&t.output, "output", "o", "-", "write to this `file`; - is standard output")
	export.Flags().BoolVar(&t.yes, "yes", false, "overwrite the file without asking")
	return cli.Group("trash", "List, restore and purge deleted volumes", nil, list, restore, export, purge)
}

func (t *trashCmd) list(ctx context.Context, c *client.Client, args []string) error {
	trash, err := c.Trash(ctx, append(args, "")[0])
	switch {
	case err != nil:
		return err
	case t.app.JSON:
		return t.app.PrintJSON(trash)
	case len(trash.Items) == 0 && trash.Limited:
		t.app.Say("No trash entries are visible to you. Those of deleted projects require a role on the whole cluster.")
		return nil
	case len(trash.Items) == 0 && len(args) > 0:
		t.app.Say("The trash has no entries of project %s.", args[0])
		return nil
	case len(trash.Items) == 0:
		t.app.Say("The trash is empty.")
		return nil
	}
	var rows [][]string
	for _, e := range trash.Items {
		expires := e.ExpiresAt.Std().Local().Format(time.DateOnly)
		if e.Purging {
			expires = "purging"
		}
		snapshot := ""
		if e.Snapshot != nil {
			snapshot = cli.Age(e.Snapshot.DataTime())
		}
		rows = append(rows, []string{e.ID, e.Project, cli.Visible(e.Name), e.Node, TrashSize(e), snapshot, cli.Age(e.DeletedAt), expires, cli.Visible(e.Reason)})
	}
	return t.app.Table([]string{"id", "project", "volume", "node", "size", "snapshot?", "age", "expires", "reason?"}, rows)
}

// TrashSize describes an entry's size in the words of the plan that deleted it; see plantext.VolumeDelete.
func TrashSize(e api.TrashEntry) string {
	switch {
	case e.Missing:
		return "missing"
	case !e.Measured && e.Size == 0:
		return "size unknown"
	case !e.Measured:
		return cli.Size(e.Size) + " at its last snapshot"
	}
	return cli.Size(e.Size)
}

// selected returns the trash, and its entries with the IDs or, without IDs, those of --project.
func (t *trashCmd) selected(ctx context.Context, c *client.Client, ids []string) (trash api.Trash, entries []api.TrashEntry, err error) {
	if len(ids) == 0 && t.project == "" {
		return trash, nil, cli.Usage("list the entries with: kontiki volume trash list", "specify the IDs of trash entries, or --project")
	}
	if trash, err = c.Trash(ctx, t.project); err != nil {
		return trash, nil, err
	}
	if len(ids) == 0 && len(trash.Items) == 0 {
		return trash, nil, errs.New(errs.NotFound, "the trash has no entries of project %q that you can access", t.project).
			WithHint("list the entries: kontiki volume trash list. Those of deleted projects require a role on the whole cluster")
	}
	if len(ids) == 0 {
		return trash, trash.Items, nil
	}
	for _, id := range ids {
		i := slices.IndexFunc(trash.Items, func(e api.TrashEntry) bool { return e.ID == id })
		if i < 0 {
			return trash, nil, fsm.TrashEntryNotFound(id)
		}
		entries = append(entries, trash.Items[i])
	}
	return trash, entries, nil
}

func (t *trashCmd) purge(ctx context.Context, c *client.Client, args []string) error {
	_, entries, err := t.selected(ctx, c, args)
	if err != nil {
		return err
	}
	for _, e := range entries {
		t.app.Notice("- permanently delete %s of project %s on %s (%s): %s", cli.Visible(e.Name), e.Project, e.Node, TrashSize(e), cli.Visible(e.Reason))
	}
	if slices.ContainsFunc(entries, func(e api.TrashEntry) bool { return len(e.Variables) > 0 }) {
		t.app.Notice("! a deleted project's variables, including generated passwords, are deleted with its last entry")
	}
	if err := t.app.Confirm(t.yes, "Permanently delete this data?"); err != nil {
		return err
	}
	for i, e := range entries {
		if _, err := c.PurgeTrash(ctx, e.Project, e.ID); err != nil && errs.CodeOf(err) != errs.NotFound { // it may have been purged meanwhile
			return err
		}
		entries[i].Purging = true
	}
	return t.app.Result(api.Trash{Items: entries}, "Purging %s.", cli.Count(len(entries), "trash entry", "trash entries"))
}

func (t *trashCmd) export(ctx context.Context, c *client.Client, args []string) error {
	if err := CheckArchiveOutput(t.app, t.output, t.yes); err != nil {
		return err
	}
	_, entries, err := t.selected(ctx, c, args)
	if err != nil {
		return err
	}
	e := entries[0]
	return saveArchive(t.app, t.output, cli.Visible(e.Name), func(w io.Writer) (int64, error) { return c.ExportTrash(ctx, e.Project, e.ID, w) })
}
