package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

var restorePhases = map[fsm.RestorePhase]string{
	fsm.RestoreVerifying:    "Verifying the snapshot",
	fsm.RestoreStopping:     "Stopping services",
	fsm.RestoreSnapshotting: "Creating a snapshot of the current data",
	fsm.RestoreWriting:      "Writing volumes",
}

// fromSnapshot restores volumes from a snapshot, and follows the deployment that starts their services again.
func (v *volumeRestoreCmd) fromSnapshot(ctx context.Context, project string) error {
	c, err := v.app.client()
	if err != nil {
		return err
	}
	all, err := c.Snapshots(ctx, project)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all.Items, func(s fsm.VolumeSnapshot) bool { return s.Number == v.snapshot })
	if i < 0 {
		return errs.New(errs.NotFound, "project %q has no snapshot %d", project, v.snapshot).WithHint("list them with: kontiki volume snapshots %s", project)
	}
	s := all.Items[i]
	v.app.notice("Snapshot %d was created on node %s at %s (%s).", s.Number, s.Node, s.CreatedAt.Std().Local().Format(time.DateTime), age(s.CreatedAt))
	if err := v.app.confirm(v.yes, fmt.Sprintf("Stop the services of %s that use %s, and replace the data?", project, cmp.Or(v.selector.Name, strings.Join(s.Volumes, ", ")))); err != nil {
		return err
	}
	started, err := c.RestoreSnapshot(ctx, project, s.Number, api.RestoreSnapshot{Volume: v.selector.Name, To: v.to, Confirm: project})
	if err != nil {
		return err
	}
	r, err := v.awaitRestore(ctx, c, project, started.Restore)
	if err != nil {
		return err
	}
	if !v.app.json {
		v.app.say("Restored snapshot %d on node %s", r.Snapshot, r.Node)
		if r.Previous != 0 {
			v.app.say("  to undo: kontiki volume restore %s --snapshot %d", project, r.Previous)
		}
	}
	switch {
	case r.Error != "":
		return errs.New(errs.Conflict, "%s", r.Error).WithHint("start them with: kontiki start %s", project)
	case r.Started:
		d, err := c.Deployment(ctx, r.ID)
		if err != nil {
			return err
		}
		return v.app.follow(ctx, c, d)
	case v.app.json:
		return v.app.printJSON(r)
	}
	return nil
}

// awaitRestore prints the phases of a restore until its data is written, and returns an error if it fails.
func (v *volumeRestoreCmd) awaitRestore(ctx context.Context, c *client.Client, project string, r *fsm.Restore) (*fsm.Restore, error) {
	var shown fsm.RestorePhase
	for first := r; r != nil && r.ID == first.ID; {
		switch {
		case r.Phase == fsm.RestoreComplete:
			return r, nil
		case r.Phase == fsm.RestoreFailed:
			return nil, errs.New(errs.Conflict, "the restore failed: %s", r.Error).WithHint("the volumes were not changed; check the services with: kontiki status %s", project)
		case r.Error != "":
			return nil, errs.New(errs.Conflict, "the restore is incomplete: %s", r.Error).
				WithHint("the services stay stopped while node %s retries; fix the cause, or restore another snapshot: kontiki volume snapshots %s", r.Node, project)
		case r.Phase != shown:
			shown = r.Phase
			v.app.notice("%s", restorePhases[shown])
		}
		if err := backoff.For(ctx, snapshotPoll); err != nil {
			return nil, err
		}
		all, err := c.Snapshots(ctx, project)
		if err != nil {
			return nil, err
		}
		r = all.Restore
	}
	return nil, errs.New(errs.Conflict, "the restore was replaced by another one").WithHint("see: kontiki volume snapshots %s", project)
}
