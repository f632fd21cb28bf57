package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

type trashCmd struct {
	app           *cli.App
	project       string
	output        string
	yes           bool
	keepVariables bool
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
then go to the trash. A deleted project's variables are restored too. If some have been set again, remove them first,
or pass --keep-variables. The volumes' last snapshot returns with them. If a volume is lost, restore it from that snapshot afterwards.`,
		Example: "  kontiki volume trash restore --project shop\n  kontiki volume trash restore 3f9a1c07b2e4",
	}, t.restore)
	restore.Flags().StringVar(&t.project, "project", "", "restore the volumes, except stale ones, that the project with this `name` had when it was last deleted")
	restore.Flags().BoolVar(&t.keepVariables, "keep-variables", false, "keep the project's variables, and discard deleted ones of the same names")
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

// selected returns the entries with the IDs or, without IDs, those of --project.
func (t *trashCmd) selected(ctx context.Context, c *client.Client, ids []string) (entries []api.TrashEntry, err error) {
	if len(ids) == 0 && t.project == "" {
		return nil, cli.Usage("list the entries with: kontiki volume trash list", "specify the IDs of trash entries, or --project")
	}
	trash, err := c.Trash(ctx, t.project)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 && len(trash.Items) == 0 {
		return nil, errs.New(errs.NotFound, "the trash has no entries of project %q that you can access", t.project).
			WithHint("list the entries: kontiki volume trash list. Those of deleted projects require a role on the whole cluster")
	}
	if len(ids) == 0 {
		return trash.Items, nil
	}
	for _, id := range ids {
		i := slices.IndexFunc(trash.Items, func(e api.TrashEntry) bool { return e.ID == id })
		if i < 0 {
			return nil, fsm.TrashEntryNotFound(id)
		}
		entries = append(entries, trash.Items[i])
	}
	return entries, nil
}

// lastDeletion returns the entries of the volumes that the project had when it was last deleted, and those of earlier deletions.
func lastDeletion(entries []api.TrashEntry) (last, earlier []api.TrashEntry) {
	entries = slices.DeleteFunc(entries, func(e api.TrashEntry) bool { return e.Reason != fsm.TrashedWithProject || e.Purging })
	for _, e := range entries {
		if e.CreateIndex == entries[len(entries)-1].CreateIndex {
			last = append(last, e)
		} else {
			earlier = append(earlier, e)
		}
	}
	return last, earlier
}

// onlyStale returns the stale entries of the deleted volumes whose current data is unavailable, because its node is down or removed.
func onlyStale(entries []api.TrashEntry) []api.TrashEntry {
	stale := func(e api.TrashEntry) bool { return strings.HasPrefix(e.Reason, fsm.TrashedStale) }
	return slices.DeleteFunc(slices.Clone(entries), func(e api.TrashEntry) bool {
		return !stale(e) || e.Purging || !e.ProjectDeleted ||
			slices.ContainsFunc(entries, func(o api.TrashEntry) bool {
				return o.Name == e.Name && o.ProjectIndex == e.ProjectIndex && !stale(o) && !o.Missing && !o.Unreachable
			})
	})
}

// trashVariables splits the names of the entries' variables into those that a restore adds to env, and those that env has.
func trashVariables(entries []api.TrashEntry, env map[string]fsm.Sealed) (restored, kept []string) {
	var names []string
	for _, e := range entries {
		names = append(names, e.Variables...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if _, has := env[name]; has {
			kept = append(kept, name)
		} else {
			restored = append(restored, name)
		}
	}
	return restored, kept
}

func (t *trashCmd) restore(ctx context.Context, c *client.Client, args []string) error {
	entries, err := t.selected(ctx, c, args)
	if err != nil {
		return err
	}
	if len(args) == 0 {
		for _, e := range onlyStale(entries) {
			t.app.Notice("warning: the current data of volume %s is unavailable, and this skips its stale copy on node %s. A standby's copy is usually newer than any snapshot; to use it, run: kontiki volume trash restore %s",
				e.Name, e.Node, e.ID)
		}
		var earlier []api.TrashEntry
		if entries, earlier = lastDeletion(entries); len(earlier) > 0 {
			t.app.Notice("warning: the project was deleted more than once, and this restores the last deletion. To restore the data that was deleted %s, or before, give the IDs from: kontiki volume trash list %s",
				cli.Age(earlier[len(earlier)-1].DeletedAt), t.project)
		}
		if len(entries) == 0 {
			return errs.New(errs.NotFound, "the trash has no volumes from a deletion of project %q", t.project).
				WithHint("restore other entries by ID; list them with: kontiki volume trash list %s", t.project)
		}
	}
	project := entries[0].Project
	if slices.ContainsFunc(entries, func(e api.TrashEntry) bool { return e.Project != project }) {
		return cli.Usage("restore one project at a time", "the entries belong to different projects")
	}
	current, err := c.Project(ctx, project)
	if errs.CodeOf(err) == errs.NotFound {
		t.app.Notice("- create project %s, without its access rules, domains, webhook, snapshot schedule and failover; configure them when you deploy", project)
	} else if err != nil {
		return err
	}
	for _, r := range current.Volumes {
		if !slices.ContainsFunc(entries, func(e api.TrashEntry) bool { return e.Name == r.Name }) {
			continue
		}
		if len(args) == 0 && r.Epoch > 0 { // a repeated command finds the deletion before the one that it has restored
			return errs.New(errs.Conflict, "volume %s of project %q has already been restored or moved, and the trash may have older data", r.Name, project).
				WithHint("to replace it, give the IDs from: kontiki volume trash list %s", project)
		}
		t.app.Notice("- move the current volume %s on %s to the trash", r.Name, r.Node)
	}
	var ids []string
	for _, e := range entries {
		ids = append(ids, e.ID)
		t.app.Notice("- restore volume %s on %s (%s, deleted %s)", cli.Visible(e.Name), e.Node, TrashSize(e), cli.Age(e.DeletedAt))
		switch {
		case e.Missing && e.Snapshot != nil:
			t.app.Notice("! only snapshot %d of volume %s remains, from %s", e.Snapshot.Number, cli.Visible(e.Name), cli.Age(e.Snapshot.DataTime()))
		case e.Unreachable:
			t.app.Notice("! node %s is unreachable, so volume %s cannot be used until it returns", e.Node, cli.Visible(e.Name))
		}
	}
	variables, kept := trashVariables(entries, current.Env)
	if len(variables) > 0 {
		t.app.Notice("- restore the variables %s", cli.Visible(strings.Join(variables, ", ")))
	}
	if len(kept) > 0 && t.keepVariables {
		t.app.Notice("- keep the current values of %s, and permanently discard the deleted ones", cli.Visible(strings.Join(kept, ", ")))
	}
	if current.LastSnapshot > 0 && slices.ContainsFunc(entries, func(e api.TrashEntry) bool { return e.ProjectDeleted }) {
		t.app.Notice("! unless this project continues the deleted one, the entries' snapshots are discarded and earlier backups do not find its snapshots; create a new backup afterwards: kontiki backup")
	}
	if err := t.app.Confirm(t.yes, fmt.Sprintf("Restore these volumes into project %s?", project)); err != nil {
		return err
	}
	volumes, err := c.RestoreTrash(ctx, project, api.TrashRestore{IDs: ids, KeepVariables: t.keepVariables})
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, copyWait)
	defer cancel()
	var steps []string
	for _, e := range entries {
		data := restored{project: project, node: e.Node, volumes: []string{e.Name}, after: current.LastSnapshot}
		if e.Snapshot != nil {
			data.after = max(data.after, e.Snapshot.Number)
			if step := snapshotStep(e, volumes); step != "" {
				if steps = append(steps, step); !e.Unreachable {
					t.app.Notice("warning: node %s cannot find volume %s, and its snapshot lacks the later writes. If Docker's disk is not mounted, mount it and deploy instead", e.Node, cli.Visible(e.Name))
				}
				continue
			}
		}
		if err := data.awaitCopy(limited, t.app, c); err != nil {
			return err
		}
	}
	if t.app.JSON {
		return t.app.PrintJSON(volumes)
	}
	next := "kontiki deploy --project " + project
	if current.Stopped() && len(variables) == 0 { // start would not use restored variables
		next = "kontiki start " + project
	}
	slices.Sort(steps)
	steps = slices.Compact(steps)
	for _, e := range entries {
		mounted := slices.ContainsFunc(volumes.Items, func(v api.Volume) bool { return v.Name == e.Name && v.Needed })
		if add := e.WrittenBy.AddCommand(project, e.Name); add != "" && !mounted && !slices.Contains(steps, add) {
			steps = append(steps, add)
		}
	}
	t.app.Say("Restored %s into project %s.\n  next: %s", cli.Count(len(ids), "volume", "volumes"), project, strings.Join(append(steps, next), "\n  then: "))
	return nil
}

// snapshotStep says how to get the data of a restored entry from its snapshot. It returns "" if the volume itself is available.
func snapshotStep(e api.TrashEntry, volumes api.Volumes) string {
	i := slices.IndexFunc(volumes.Items, func(v api.Volume) bool { return v.Name == e.Name && v.Node == e.Node })
	if i < 0 || volumes.Items[i].Snapshot == nil {
		return ""
	}
	switch v := volumes.Items[i]; {
	case v.Lost():
		return cmp.Or(v.RollForward, fmt.Sprintf("kontiki volume restore %s --snapshot %d --volume %s", e.Project, v.Snapshot.Number, cli.Visible(e.Name)))
	case e.Unreachable && v.ReplicatedSnapshot != nil:
		return fmt.Sprintf("start node %s. If it is permanently lost, run kontiki peers remove %[1]s, and then kontiki volume list %s, which shows how to restore the snapshot", e.Node, e.Project)
	}
	return ""
}

func (t *trashCmd) purge(ctx context.Context, c *client.Client, args []string) error {
	entries, err := t.selected(ctx, c, args)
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
	entries, err := t.selected(ctx, c, args)
	if err != nil {
		return err
	}
	e := entries[0]
	return saveArchive(t.app, t.output, cli.Visible(e.Name), func(w io.Writer) (int64, error) { return c.ExportTrash(ctx, e.Project, e.ID, w) })
}
