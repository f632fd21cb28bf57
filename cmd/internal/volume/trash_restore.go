package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// lastDeletion returns the entries that undo the last deletion of the project whose entries are in trash, and warns of the data that they omit.
func (t *trashCmd) lastDeletion(trash api.Trash) (entries []api.TrashEntry, err error) {
	var last, earlier api.TrashEntry
	for _, e := range trash.Items {
		if e.UndoesDeletion {
			last = e
		}
	}
	entries = trash.Deletion(last)
	for _, e := range trash.Items {
		replaced := slices.ContainsFunc(entries, func(o api.TrashEntry) bool { return o.Name == e.Name && !o.Missing && !o.Unreachable })
		switch {
		case e.CreateIndex < last.CreateIndex && e.UndoesDeletion:
			earlier = e
		case e.CreateIndex >= last.CreateIndex && strings.HasPrefix(e.Reason, fsm.TrashedStale) && !e.Purging && !e.Unreachable && !replaced:
			t.app.Notice("warning: the current data of volume %s is unavailable. This skips entry %s on node %s, which is outdated but may be newer than the snapshot (%s)",
				cli.Visible(e.Name), e.ID, e.Node, cli.Visible(e.Reason))
		}
	}
	if earlier.ID != "" {
		t.app.Notice("warning: the project was deleted more than once, and this restores the last deletion. To restore the data that was deleted %s, or before, give the IDs from: kontiki volume trash list %s",
			cli.Age(earlier.DeletedAt), t.project)
	}
	if len(entries) == 0 {
		return nil, errs.New(errs.NotFound, "the trash has no volumes from a deletion of project %q", t.project).
			WithHint("restore other entries by ID; list them with: kontiki volume trash list %s", t.project)
	}
	return entries, nil
}

// omittedVolumes returns the names of the volumes that were deleted with the entries' project, and that it still lacks after their restore.
func omittedVolumes(trash api.Trash, entries []api.TrashEntry, current []fsm.VolumeRecord) (names []string) {
	for _, e := range trash.Items {
		if e.Project == entries[0].Project && e.UndoesDeletion && !slices.Contains(names, e.Name) &&
			!slices.ContainsFunc(entries, func(o api.TrashEntry) bool { return o.Name == e.Name }) &&
			!slices.ContainsFunc(current, func(r fsm.VolumeRecord) bool { return r.Name == e.Name }) {
			names = append(names, e.Name)
		}
	}
	return names
}

// trashVariables splits the names of the entries' variables into those that a restore adds to env, and those that env has.
func trashVariables(entries []api.TrashEntry, env []api.EnvName) (restored, kept []string) {
	var names []string
	for _, e := range entries {
		names = append(names, e.Variables...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if slices.ContainsFunc(env, func(v api.EnvName) bool { return v.Name == name }) {
			kept = append(kept, name)
		} else {
			restored = append(restored, name)
		}
	}
	return restored, kept
}

// planEntry prints what restoring an entry does, and what its data may lack.
func (t *trashCmd) planEntry(trash api.Trash, e api.TrashEntry) {
	name := cli.Visible(e.Name)
	t.app.Notice("- restore volume %s on %s (%s, deleted %s)", name, e.Node, TrashSize(e), cli.Age(e.DeletedAt))
	switch {
	case e.Missing && e.Snapshot != nil:
		t.app.Notice("! this entry has only snapshot %d of volume %s, from %s", e.Snapshot.Number, name, cli.Age(e.Snapshot.DataTime()))
	case e.Unreachable:
		t.app.Notice("! node %s is unreachable, so volume %s cannot be used until it returns", e.Node, name)
	}
	if better := trash.Substitute(e); better != nil {
		t.app.Notice("! the best available copy of volume %s is entry %s, on node %s", name, better.ID, better.Node)
	}
	if e.SupersededIn != 0 {
		t.app.Notice("! another copy of volume %s has been restored since the deletion, and this one lacks any writes made to that copy", name)
	}
	if e.Reason == fsm.TrashedStandby {
		t.app.Notice("! this is a standby's copy of volume %s, which can lack the last commits; any other copies, including the primary's, stay in the trash", name)
	} else if strings.HasPrefix(e.Reason, fsm.TrashedStale) {
		t.app.Notice("! this copy of volume %s was already outdated when the project was deleted (%s)", name, cli.Visible(e.Reason))
	}
}

func (t *trashCmd) restore(ctx context.Context, c *client.Client, args []string) error {
	trash, entries, err := t.selected(ctx, c, args)
	if err == nil && len(args) == 0 {
		entries, err = t.lastDeletion(trash)
	}
	if err != nil {
		return err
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
	keepsValues := slices.ContainsFunc(trash.Items, func(e api.TrashEntry) bool {
		return e.Project == project && !e.ProjectDeleted && !e.Purging && !e.FromContainer() && len(e.Variables) == 0 &&
			!slices.ContainsFunc(entries, func(o api.TrashEntry) bool { return o.ID == e.ID })
	})
	for _, r := range current.Volumes {
		if !slices.ContainsFunc(entries, func(e api.TrashEntry) bool { return e.Name == r.Name }) {
			continue
		}
		if len(args) == 0 && r.Epoch > 0 { // a repeated command finds the deletion before the one that it has restored
			return errs.New(errs.Conflict, "volume %s of project %q has already been restored or moved, and the trash may have older data", r.Name, project).
				WithHint("to replace it, give the IDs from: kontiki volume trash list %s", project)
		}
		t.app.Notice("- move the current volume %s on %s to the trash", r.Name, r.Node)
		keepsValues = keepsValues || r.Missing == "" // a volume of a removed node gets no entry
	}
	var ids []string
	for _, e := range entries {
		ids = append(ids, e.ID)
		t.planEntry(trash, e)
	}
	if names := omittedVolumes(trash, entries, current.Volumes); len(names) > 0 && len(args) > 0 {
		t.app.Notice("! a deployment would create these volumes empty, because they stay in the trash: %s. To restore them too, add their IDs from: kontiki volume trash list %s",
			cli.Visible(strings.Join(names, ", ")), project)
	}
	var env api.EnvNames
	if current.Name != "" {
		if env, err = c.Env(ctx, project); err != nil {
			return err
		}
	}
	variables, kept := trashVariables(entries, slices.Concat(env.Items, env.Deployment))
	if len(variables) > 0 {
		t.app.Notice("- restore the variables %s", cli.Visible(strings.Join(variables, ", ")))
	}
	if len(kept) > 0 && t.keepVariables {
		t.app.Notice("- keep the current values of %s, and permanently discard the deleted ones", cli.Visible(strings.Join(kept, ", ")))
	} else if len(kept) > 0 && t.replaceVariables {
		fate := "permanently discard current values that differ"
		if keepsValues {
			fate = "keep current values that differ with the project's volumes in the trash"
		}
		t.app.Notice("- restore the deleted values of %s, and %s", cli.Visible(strings.Join(kept, ", ")), fate)
	}
	if slices.ContainsFunc(entries, func(e api.TrashEntry) bool { return e.OtherSnapshots }) {
		t.app.Notice("! any snapshots of the entries are discarded, because the new project has its own. A backup from before the deletion cannot use the new project's snapshots, so create another afterwards: kontiki backup")
	}
	if err := t.app.Confirm(t.yes, fmt.Sprintf("Restore these volumes into project %s?", project)); err != nil {
		return err
	}
	volumes, err := c.RestoreTrash(ctx, project, api.TrashRestore{IDs: ids, KeepVariables: t.keepVariables, ReplaceVariables: t.replaceVariables})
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
		}
		if step := recoveryStep(e, volumes); step != "" {
			if steps = append(steps, step); !e.Unreachable {
				t.app.Notice("warning: node %s cannot find volume %s, and its snapshot lacks the later writes. If Docker's disk is not mounted, mount it and deploy instead", e.Node, cli.Visible(e.Name))
			}
			continue
		}
		if err := data.awaitCopy(limited, t.app, c); err != nil {
			return err
		}
	}
	if t.app.JSON {
		return t.app.PrintJSON(volumes)
	}
	next := "kontiki deploy --project " + project + "   # in the application's folder, or with its --image"
	slices.Sort(steps)
	steps = slices.Compact(steps)
	recoveries := len(steps)
	for _, e := range entries {
		mounted := slices.ContainsFunc(volumes.Items, func(v api.Volume) bool { return v.Name == e.Name && v.Needed })
		if add := e.WrittenBy.AddCommand(project, e.Name); add != "" && !mounted && !slices.Contains(steps, add) {
			steps = append(steps, add)
		}
	}
	if p, err := c.Project(ctx, project); err == nil && p.Active != "" {
		if live, err := c.Deployment(ctx, p.Active); err == nil {
			apply, applyFirst := "kontiki env apply "+project, len(steps) > recoveries && len(p.RestoredVariables(&live)) > 0
			switch {
			case p.Stopped() && applyFirst: // once a database runs, applying the variables starts nothing
				steps, next = append(steps, apply), "kontiki start "+project
			case p.Stopped():
				next = p.StartCommand(&live)
			case applyFirst: // the running application must not get the database without them
				steps = slices.Insert(steps, recoveries, apply)
			}
		}
	}
	t.app.Say("Restored %s into project %s.\n  next: %s", cli.Count(len(ids), "volume", "volumes"), project, strings.Join(append(steps, next), "\n  then: "))
	return nil
}

// recoveryStep says how to get the data of a restored entry whose volume is unavailable, and otherwise returns "".
func recoveryStep(e api.TrashEntry, volumes api.Volumes) string {
	for _, v := range volumes.Items {
		switch {
		case v.Name != e.Name || v.Node != e.Node:
		case v.Lost() && v.Snapshot != nil:
			return cmp.Or(v.RestoreCopy, v.RollForward, fmt.Sprintf("kontiki volume restore %s --snapshot %d --volume %s", e.Project, v.Snapshot.Number, cli.Visible(e.Name)))
		case e.Unreachable:
			return fmt.Sprintf("start node %s. If it is permanently lost, run kontiki peers remove %[1]s, and then kontiki volume list %s, which shows any other copies of the data", e.Node, e.Project)
		}
	}
	return ""
}
