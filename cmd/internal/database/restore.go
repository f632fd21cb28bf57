package database

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

type restoreCmd struct {
	app      *cli.App
	at       string
	switchTo bool
	snapshot uint64
	yes      bool
}

func newRestore(a *cli.App) *cobra.Command {
	r := &restoreCmd{app: a}
	c := &cobra.Command{
		Use: "restore <project> [service]", Short: "Recover a PostgreSQL database to a point in time", Args: cobra.RangeArgs(1, 2),
		Long: `With --at, recovers the database as it was at that time into a new snapshot, beside the current data. The database keeps running and
is not changed. Query the result with kontiki db inspect. A time without a zone is in your time zone.

With --switch, stops the database, saves its current data as a snapshot, replaces it with the recovered data and starts it again.
Without --at, this uses the most recent recovery.`,
		Example: `  kontiki db restore shop --at "14:02"
  kontiki db inspect shop -- -c 'SELECT count(*) FROM orders'
  kontiki db restore shop --switch`,
		RunE: func(c *cobra.Command, args []string) error { return r.run(c.Context(), args) },
	}
	c.Flags().StringVar(&r.at, "at", "", "the `time` to recover to, "+atHelp)
	c.Flags().BoolVar(&r.switchTo, "switch", false, "replace the database's data with the recovered data")
	c.Flags().Uint64Var(&r.snapshot, "snapshot", 0, "with --switch, use the recovery in the snapshot with this `number`")
	cli.AddYesFlag(c, &r.yes)
	return c
}

func (r *restoreCmd) run(ctx context.Context, args []string) (err error) {
	project, service := target(args)
	name := strings.Join(args, " ")
	var at fsm.Time
	switch {
	case r.at == "" && !r.switchTo:
		return cli.Usage("see the recoverable range: kontiki db status "+name, "either --at or --switch is required")
	case r.at != "" && r.snapshot != 0:
		return cli.Usage("omit one of them", "--at and --snapshot cannot be combined")
	case r.at != "":
		if at, err = parseAt(r.at, time.Now()); err != nil {
			return err
		}
		if r.switchTo && !r.app.Terminal { // fail now, because the recovery may take hours
			if err := r.app.Confirm(r.yes, fmt.Sprintf("Recover the database of %s, stop it, and replace its data?", project)); err != nil {
				return err
			}
		}
	}
	c, err := r.app.Client()
	if err != nil {
		return err
	}
	var v fsm.VolumeSnapshot
	if r.at == "" {
		v, err = findRecovered(ctx, c, project, service, r.snapshot)
	} else {
		v, err = recoverTo(ctx, r.app, c, project, service, api.RecoverDatabase{At: at})
	}
	if err != nil {
		return err
	}
	if !r.switchTo {
		return r.app.Result(v, "Recovered the database as of %s into snapshot %d. The running database is unchanged.\n  to query it: kontiki db inspect %s\n  to use it:   kontiki db restore %[3]s --switch --snapshot %[2]d",
			zonedTime(v.Recovered.Time), v.Number, name)
	}
	check := func() (api.DatabaseStatus, error) {
		status, err := c.DatabaseStatus(client.WithConsistentReads(ctx), project, service)
		if err == nil && !slices.Contains(status.Database.Volumes, v.Volumes[0]) {
			err = errs.New(errs.Conflict, "snapshot %d has the volume %s, which the database no longer uses", v.Number, v.Volumes[0]).
				WithHint("export the data that you need: kontiki db inspect %s", name)
		}
		return status, err
	}
	status, err := check()
	if err != nil {
		return err
	}
	if err := warnOfSharing(ctx, r.app, c, project, status.Database.Service, v.Volumes[0]); err != nil {
		return err
	}
	question := fmt.Sprintf("Stop the database of %s, and replace its data with that of %s? Later commits are only kept in a snapshot of the current data, if its volume exists.", project, zonedTime(v.Recovered.Time))
	if err := r.app.Confirm(r.yes, question); err != nil {
		return err
	}
	if !r.yes { // the prompt may have been open for long
		if _, err := check(); err != nil {
			return err
		}
	}
	r.app.Notice("Switching to the data as of %s", zonedTime(v.Recovered.Time))
	started, err := c.RestoreSnapshot(ctx, project, v.Number, api.RestoreSnapshot{Confirm: project})
	if err != nil {
		return err
	}
	return volume.FollowRestore(ctx, r.app, c, project, started.Restore)
}

// warnOfSharing names the other services that mount a database's volume, because a recovery replaces all of its files.
func warnOfSharing(ctx context.Context, a *cli.App, c *client.Client, project, service string, names ...string) error {
	volumes, err := c.Volumes(ctx, project)
	if err != nil && errs.Transient(err) { // the restore reports any other error
		return err
	}
	for _, v := range volumes.Items {
		if others := slices.DeleteFunc(v.Services, func(s string) bool { return s == service }); slices.Contains(names, v.Name) && len(others) > 0 {
			a.Notice("warning: volume %s is also mounted by %s. Files beside the data directory are replaced with those of the snapshot that the recovery starts from, "+
				"which is older than the database", v.Name, strings.Join(others, ", "))
			break
		}
	}
	return nil
}

// findRecovered returns a database's recovery in the numbered snapshot, or for 0 the most recent one.
func findRecovered(ctx context.Context, c *client.Client, project, service string, number uint64) (v fsm.VolumeSnapshot, err error) {
	status, err := c.DatabaseStatus(client.WithConsistentReads(ctx), project, service)
	if err != nil {
		return v, err
	}
	hint := "recover one: kontiki db restore " + strings.TrimSpace(project+" "+service) + " --at TIME"
	for _, v := range slices.Backward(status.Recovered) {
		switch {
		case number != 0 && v.Number != number:
		case v.Status == fsm.SnapshotComplete:
			return v, nil
		case v.Status == fsm.SnapshotPending:
			return v, errs.New(errs.Conflict, "the recovery into snapshot %d is still running", v.Number).WithHint("follow it with: kontiki db status %s", project)
		default: // an older recovery is of another time, so it is never chosen silently
			return v, errs.New(errs.Conflict, "the recovery into snapshot %d failed: %s", v.Number, v.Error).WithHint("select another with --snapshot, or %s", hint)
		}
	}
	if number != 0 {
		return v, errs.New(errs.NotFound, "snapshot %d is not a recovery of this database", number).WithHint("list the recoveries: kontiki db status %s", project)
	}
	return v, errs.New(errs.NotFound, "the database has no recovered copy").WithHint("%s", hint)
}

// recoverTo requests a snapshot of a point in time, and waits until it is complete.
func recoverTo(ctx context.Context, a *cli.App, c *client.Client, project, service string, in api.RecoverDatabase) (fsm.VolumeSnapshot, error) {
	v, err := c.RecoverDatabase(ctx, project, service, in)
	if err != nil {
		return v, err
	}
	a.Notice("Recovering to %s from snapshot %d, on node %s", zonedTime(v.Recovered.Time), v.Recovered.Base, v.Node)
	for v.Status == fsm.SnapshotPending {
		if err = backoff.For(ctx, volume.SnapshotPoll); err == nil {
			v, err = volume.FindSnapshot(ctx, c, project, v.Number)
		}
		if ctx.Err() != nil {
			return v, cli.StoppedWaiting("recovery").WithHint("it only creates a snapshot, and changes no database; follow it with: kontiki db status %s", strings.TrimSpace(project+" "+service))
		} else if err != nil {
			return v, err
		}
	}
	if v.Status == fsm.SnapshotFailed {
		return v, errs.New(errs.Conflict, "the recovery failed: %s", v.Error).WithHint("no database was changed; fix the cause, or choose another time")
	}
	return v, nil
}
