package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

var restorePhases = map[fsm.RestorePhase]string{
	fsm.RestoreVerifying:    "Verifying and staging the data",
	fsm.RestoreStopping:     "Stopping services",
	fsm.RestoreSnapshotting: "Creating a snapshot of the current data",
	fsm.RestoreWriting:      "Replacing the volume data",
}

// FindSnapshot returns one of a project's snapshots.
func FindSnapshot(ctx context.Context, c *client.Client, project string, number uint64) (fsm.VolumeSnapshot, error) {
	all, err := c.Snapshots(ctx, project)
	if err != nil {
		return fsm.VolumeSnapshot{}, err
	}
	if i := slices.IndexFunc(all.Items, func(s fsm.VolumeSnapshot) bool { return s.Number == number }); i >= 0 {
		return all.Items[i], nil
	}
	return fsm.VolumeSnapshot{}, errs.New(errs.NotFound, "project %q has no snapshot %d", project, number).WithHint("list the snapshots with kontiki volume snapshots %s", project)
}

// fromSnapshot restores volumes from a snapshot.
func (v *volumeRestoreCmd) fromSnapshot(ctx context.Context, project string) error {
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	s, err := FindSnapshot(client.WithConsistentReads(ctx), c, project, v.snapshot)
	if err != nil {
		return err
	}
	if s.Trigger == fsm.SnapshotStale { // its time says nothing about the data's
		v.app.Notice("Snapshot %d has the data of a stale volume on node %s, from when that node last used it.", s.Number, s.CreatedOn())
	} else {
		v.app.Notice("Snapshot %d has the data of %s (%s).", s.Number, s.DataTime().Std().Local().Format(time.DateTime+" MST"), cli.Age(s.DataTime()))
	}
	noteOmitted(v.app, s)
	target, volumes := cmp.Or(v.into, project), cmp.Or(v.selector.Name, strings.Join(s.Volumes, ", "))
	current, err := c.Volumes(ctx, target)
	for _, x := range current.Items {
		if target == project && v.preview == 0 && slices.Contains(s.Volumes, x.Name) && cmp.Or(v.selector.Name, x.Name) == x.Name {
			if warnOfNewerData(v.app, x); x.RollForward == "" && s.HasBase(x.Name) {
				noteLaterRecovery(v.app, project, x.Name)
			}
		}
	}
	if v.selector.Name == "" {
		source := current
		if target != project {
			source, _ = c.Volumes(ctx, project) // the prompt names the restored volumes anyway
		}
		noteLacking(v.app, s, source.Items)
	}
	if target == project && v.preview == 0 {
		env, _ := c.Env(ctx, project) // not every token can list variables
		if names := env.PasswordsSetSince(s, v.selector.Name); len(names) > 0 {
			v.app.Notice("warning: the database gets back the passwords that it had in snapshot %d, but these variables have been set since: %s. If a value has changed, change it in the database after the restore",
				s.Number, strings.Join(names, ", "))
		}
	}
	create := errs.CodeOf(err) == errs.NotFound && v.preview == 0
	question := fmt.Sprintf("Stop the services of %s that use %s, and replace the data?", target, volumes)
	switch {
	case create:
		question = fmt.Sprintf("Create project %s with a copy of %s?", target, volumes)
	case err != nil:
		return err
	case v.preview != 0:
		question = fmt.Sprintf("Permanently replace %s in preview #%d of %s?", volumes, v.preview, target)
	}
	if err := v.app.Confirm(v.yes, question); err != nil {
		return err
	}
	if create {
		if _, err := c.CreateProject(ctx, api.ProjectCreate{Name: target}); err != nil {
			return err
		}
	}
	started, err := c.RestoreSnapshot(ctx, project, s.Number, api.RestoreSnapshot{Volume: v.selector.Name, To: v.to, Into: v.into, Preview: v.preview, Confirm: target})
	if err != nil {
		if create && errs.Status(errs.CodeOf(err)) < http.StatusInternalServerError { // refused, so the new project is still empty
			err = errors.Join(err, c.DeleteProject(ctx, target))
		}
		return err
	}
	if err = FollowRestore(ctx, v.app, c, target, started.Restore); err == nil && create {
		v.app.Notice("To use the restored data, deploy project %s with the same volume names.", target)
	}
	return err
}

// noteLacking warns of the volumes in use that a snapshot does not have. A snapshot has only those of one node.
func noteLacking(a *cli.App, s fsm.VolumeSnapshot, volumes []api.Volume) {
	var names []string
	for _, x := range volumes {
		if len(x.Services) > 0 && !slices.Contains(slices.Concat(s.Volumes, s.Omitted, names), x.Name) {
			names = append(names, x.Name)
		}
	}
	if len(names) > 0 {
		a.Notice("warning: snapshot %d does not have %s, so only a part of the project's data is restored. To find the rest: kontiki volume snapshots %s", s.Number, strings.Join(names, ", "), s.Project)
	}
}

// cancelRestore cancels the project's restore or import.
func (v *volumeRestoreCmd) cancelRestore(ctx context.Context, project string) error {
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	canceled, err := c.CancelRestore(ctx, project)
	if err != nil {
		return err
	}
	if !v.app.JSON {
		v.app.Say("Cancelled the restore. The %s.", afterCancel(canceled.Restore))
	}
	return followRestart(ctx, v.app, c, project, canceled.Restore)
}

// FollowRestore follows a restore, and then the deployment that starts its services again.
func FollowRestore(ctx context.Context, a *cli.App, c *client.Client, project string, started *fsm.Restore) error {
	r, err := awaitRestore(ctx, a, c, project, started)
	if err != nil {
		return err
	}
	if r.Snapshot == 0 {
		a.Say("Imported volume %s on node %s", r.Volumes[0], r.Node)
	} else {
		a.Say("Restored %s on node %s", r.Origin(), r.Node)
	}
	if r.Previous != 0 && r.Substitute {
		a.Notice("  snapshot %d has the files that were in the place of the missing data, if any", r.Previous)
	} else if r.Previous != 0 {
		a.Notice("  to undo: kontiki volume restore %s --snapshot %d", project, r.Previous)
	}
	if r.SetAside != "" {
		a.Notice("warning: the replaced data could not be snapshotted (%s). It was kept as a stale volume; see kontiki volume list %s", r.SetAside, project)
	}
	noteHeldSnapshots(ctx, a, c, project, r)
	if err := followRestart(ctx, a, c, project, r); err != nil || r.Preview != 0 {
		return err
	}
	data := restored{project: project, node: r.Node, volumes: r.Volumes, after: r.Previous, since: r.CreatedAt}
	if r.Source == "" {
		data.snapshot = r.Snapshot
	}
	if err = data.awaitCopy(ctx, a, c); err == nil && !a.JSON {
		noteStopped(ctx, a, c, project)
	}
	return err
}

// noteStopped names the services that are still stopped, because a restore starts only those that it has stopped itself.
func noteStopped(ctx context.Context, a *cli.App, c *client.Client, project string) {
	replicas, _ := c.Replicas(client.WithConsistentReads(ctx), project) // the restore has succeeded anyway
	var stopped []string
	for _, r := range replicas.Items {
		if r.Health == fsm.HealthStopped {
			stopped = append(stopped, cmp.Or(r.Service, project))
		}
	}
	if len(stopped) > 0 {
		a.Notice("  still stopped: %s. To start all services, run: kontiki start %s", strings.Join(slices.Compact(stopped), ", "), project)
	}
}

// followRestart follows the deployment that starts the services of a restore that has ended.
func followRestart(ctx context.Context, a *cli.App, c *client.Client, project string, r *fsm.Restore) error {
	switch {
	case r.Error != "":
		return errs.New(errs.Conflict, "%s", r.Error).WithHint("start the services with: kontiki start %s", project)
	case r.Started:
		d, err := c.Deployment(ctx, r.ID)
		if err != nil {
			return err
		}
		return deploy.Follow(ctx, a, c, d)
	case a.JSON:
		return a.PrintJSON(r)
	}
	return nil
}

// awaitRestore prints the phases of a restore until its data is written, and returns an error if it fails.
func awaitRestore(ctx context.Context, a *cli.App, c *client.Client, project string, r *fsm.Restore) (*fsm.Restore, error) {
	var shown fsm.RestorePhase
	for first, answered := r, time.Now(); r != nil && r.ID == first.ID; {
		switch {
		case r.Phase == fsm.RestoreComplete:
			return r, nil
		case r.Phase == fsm.RestoreCanceled:
			return nil, errs.New(errs.Conflict, "the restore was cancelled").WithHint("the %s", afterCancel(r))
		case r.Phase == fsm.RestoreFailed:
			return nil, errs.New(errs.Conflict, "the restore failed: %s", r.Error).WithHint("the restore has not replaced the data; check the services and volumes with: kontiki status %s", project)
		case r.Error != "":
			return nil, errs.New(errs.Conflict, "the restore is incomplete: %s", r.Error).
				WithHint("the services stay stopped while node %s retries the restore. Fix the error, or choose another snapshot from kontiki volume snapshots %s", r.Node, project)
		case r.Phase != shown:
			shown = r.Phase
			a.Notice("%s", restorePhases[shown])
		}
		continues := fmt.Sprintf("Stopped waiting. The restore continues in the background.\n  to follow it: kontiki volume snapshots %s\n  to cancel it: kontiki volume restore %[1]s --cancel", project)
		if backoff.For(ctx, SnapshotPoll) != nil {
			a.Notice("%s", continues)
			return nil, &cli.ExitError{Code: cli.ExitInterrupted, Err: errors.New("interrupted")}
		}
		switch all, err := c.Snapshots(ctx, project); {
		case err == nil:
			r, answered = all.Restore, time.Now()
		case errs.CodeOf(err) == errs.NotFound:
			return nil, err
		case time.Since(answered) > maxOutage:
			a.Notice("%s", continues)
			return nil, err
		}
	}
	return nil, errs.New(errs.Conflict, "this restore was superseded by a newer restore").WithHint("check the status of the newer restore with kontiki volume snapshots %s", project)
}

// afterCancel describes the data after a restore, which may be nil, was cancelled.
func afterCancel(r *fsm.Restore) string {
	if r != nil && r.Preview != 0 {
		return "preview's volumes may have been partly replaced"
	}
	return "volumes were not changed"
}

// noteHeldSnapshots names the snapshots that are the last copy of the volumes that a restore has found missing.
func noteHeldSnapshots(ctx context.Context, a *cli.App, c *client.Client, project string, r *fsm.Restore) {
	all, _ := c.Snapshots(ctx, project) // kontiki volume snapshots also shows them
	for _, s := range all.Items {
		if r.Previous != 0 && s.Number < r.Previous && s.ReplacedBy == r.Origin() && s.Status == fsm.SnapshotComplete && s.CreatedAt.Std().Add(24*time.Hour).After(r.CreatedAt.Std()) {
			a.Notice("  %s", describeReplaced(s)) // the command may have been repeated after an interruption
		}
		for _, x := range s.Shrunk {
			if x.At >= r.CreatedAt && slices.Contains(r.Volumes, x.Volume) && slices.Contains(s.Discarded, x.Volume) {
				a.Notice("warning: the restore found no intact data in volume %s. Snapshot %d has its last data, and is kept until %s", x.Volume, s.Number, x.KeptUntil().Std().Format(time.DateOnly))
			}
		}
	}
}
