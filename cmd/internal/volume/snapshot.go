package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	SnapshotPoll = 200 * time.Millisecond
	// copyWait is how long a command waits for a copy on another node and in S3.
	copyWait = time.Minute
)

type volumeSnapshotCmd struct {
	app      *cli.App
	maxPause time.Duration
	noHook   bool
	detach   bool
}

func newVolumeSnapshot(a *cli.App) *cobra.Command {
	v := &volumeSnapshotCmd{app: a}
	c := &cobra.Command{
		Use: "snapshot <project>", Short: "Create a snapshot of a project's volumes", Args: cobra.ExactArgs(1),
		Long: `Creates a crash-consistent snapshot on each node that has volumes of the project, and copies it to up to two other nodes. The
containers that use the volumes are paused briefly. The snapshot is kept until you delete it or delete the project.

The command waits up to a minute for a copy on another node and in S3, and then succeeds with a warning.

New projects also get a snapshot every hour. To change the schedule, set "snapshots" in kontiki.yaml.`,
		Example: "  kontiki volume snapshot db",
		RunE:    a.WithClient(v.run),
	}
	c.Flags().DurationVar(&v.maxPause, "max-pause", 0, "fail if containers would be paused for longer than this (default: the project's setting, or 10s)")
	c.Flags().BoolVar(&v.noHook, "no-hook", false, "pause the containers and copy all volumes, instead of running the project's snapshot hook")
	c.Flags().BoolVar(&v.detach, "detach", false, "do not wait for the snapshot")
	return c
}

func (v *volumeSnapshotCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project := args[0]
	created, err := c.CreateSnapshot(ctx, project, api.CreateSnapshot{MaxPause: fsm.Millis(v.maxPause.Milliseconds()), NoHook: v.noHook})
	if err != nil {
		return err
	}
	if volumes, err := c.Volumes(ctx, project); err == nil { // only for a warning
		for _, missing := range slices.DeleteFunc(volumes.Items, func(v api.Volume) bool { return !v.Needed || !v.Lost() }) {
			v.app.Notice("warning: volume %s is missing on node %s, so no new snapshot has its data; see kontiki volume list %s", missing.Name, missing.Node, project)
		}
	}
	if v.detach {
		return showSnapshots(v.app, project, created)
	}
	err = v.await(ctx, c, project, created)
	if err != nil && ctx.Err() != nil {
		return cli.StoppedWaiting("snapshot").WithHint("kontiki volume snapshots %s", project)
	}
	return err
}

// await waits for new snapshots and their copies, and reports the result.
func (v *volumeSnapshotCmd) await(ctx context.Context, c *client.Client, project string, created api.Snapshots) error {
	others := hasOtherNodes(ctx, c)
	for began, deadline := time.Now(), time.Now().Add(copyWait); ; {
		now, err := c.Snapshots(ctx, project)
		if err != nil {
			return err
		}
		now.Items = slices.DeleteFunc(now.Items, func(s fsm.VolumeSnapshot) bool {
			return !slices.ContainsFunc(created.Items, func(o fsm.VolumeSnapshot) bool { return o.Number == s.Number })
		})
		copying := slices.ContainsFunc(now.Items, func(s fsm.VolumeSnapshot) bool {
			return s.Status == fsm.SnapshotComplete && (others && !s.Replicated() || now.S3 && now.UploadError == "" && s.S3 == "")
		})
		switch {
		case len(now.Items) < len(created.Items):
			return errs.New(errs.Conflict, "the snapshot was deleted").WithHint("list the snapshots with: kontiki volume snapshots %s", project)
		case slices.ContainsFunc(now.Items, func(s fsm.VolumeSnapshot) bool { return s.Status == fsm.SnapshotPending }):
			deadline = time.Now().Add(copyWait)
		case !copying || time.Now().After(deadline):
			return v.finish(now)
		}
		if err := backoff.For(ctx, min(SnapshotPoll, (time.Second+time.Since(began))/40)); err != nil { // most snapshots take about a second
			return err
		}
	}
}

func (v *volumeSnapshotCmd) finish(result api.Snapshots) (failed error) {
	for _, s := range result.Items {
		if s.Status == fsm.SnapshotFailed {
			failed = errs.New(errs.Conflict, "snapshot %d failed on node %s: %s", s.Number, s.Node, s.Error).WithHint("the volumes are unchanged; fix the cause and try again")
			continue
		}
		if !v.app.JSON {
			v.app.Say("Created snapshot %d of %s (%s total, %s new; containers paused for %s). Copies: %s", s.Number, strings.Join(s.Volumes, ", "), cli.Size(s.Size), cli.Size(s.Added), s.Pause.Std(), strings.Join(s.Locations(), ", "))
		}
		noteOmitted(v.app, s)
		if !s.Replicated() {
			v.app.Warn(fmt.Sprintf("snapshot %d has no copy on another node yet, and would be lost with node %s", s.Number, s.Node))
		}
		if result.S3 && s.S3 == "" {
			v.app.Warn(fmt.Sprintf("snapshot %d is not in S3 yet: %s", s.Number, cmp.Or(result.UploadError, "the upload continues in the background")))
		}
	}
	if failed == nil && v.app.JSON {
		return v.app.PrintJSON(result)
	}
	return failed
}

// noteOmitted tells the user which volumes a snapshot lacks because of its hook.
func noteOmitted(a *cli.App, s fsm.VolumeSnapshot) {
	if s.Hook != nil && len(s.Omitted) > 0 {
		a.Notice("Snapshot %d does not contain %s. To recover that data, load the dump that the snapshot hook wrote to volume %s. "+
			"For a snapshot of all volumes, run kontiki volume snapshot %s --no-hook", s.Number, strings.Join(s.Omitted, ", "), s.Hook.Volume, s.Project)
	}
}

func newVolumeSnapshots(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "snapshots <project>", Short: "List the snapshots of a project's volumes", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			all, err := c.Snapshots(ctx, args[0])
			if err != nil {
				return err
			}
			return showSnapshots(a, args[0], all)
		}),
	}
}

func showSnapshots(a *cli.App, project string, all api.Snapshots) error {
	if a.JSON {
		return a.PrintJSON(all)
	}
	if len(all.Items) == 0 {
		a.Say("Project %s has no snapshots.\n  next: kontiki volume snapshot %[1]s", project)
		saySchedule(a, all)
		return nil
	}
	var rows [][]string
	for _, s := range all.Items {
		data, added := "-", "-"
		if s.Status == fsm.SnapshotComplete {
			data, added = cli.Size(s.Size), cli.Size(s.Added)
		}
		rows = append(rows, []string{strconv.FormatUint(s.Number, 10), cli.Age(s.DataTime()), string(s.Trigger), string(s.Status), s.CreatedOn(), strings.Join(s.Volumes, ", "), data, added, cli.OrDash(strings.Join(s.Locations(), ", "))})
	}
	if err := a.Table([]string{"snapshot", "age", "trigger", "status", "node", "volumes", "size", "added?", "copies"}, rows); err != nil {
		return err
	}
	saySchedule(a, all)
	var discarded []string
	for _, s := range all.Items {
		if s.Status == fsm.SnapshotComplete && len(s.Discarded) > 0 && s.Recovered == nil {
			if discarded = append(discarded, strconv.FormatUint(s.Number, 10)); len(s.Discarded) < len(s.Volumes) {
				discarded[len(discarded)-1] += " (only " + strings.Join(s.Discarded, " and ") + ")"
			}
		}
	}
	if len(discarded) > 0 {
		a.Say("\nSnapshots of data that has since been replaced, which failovers and automatic restores skip: %s", strings.Join(discarded, ", "))
	}
	for _, s := range all.Items {
		for _, x := range s.Shrunk {
			if x.KeptUntil() > fsm.Now() {
				a.Say("\nSnapshot %d is kept until %s, because volume %s may have lost content since then", s.Number, x.KeptUntil().Std().Format(time.DateOnly), x.Volume)
			}
		}
	}
	if last := all.Items[len(all.Items)-1]; last.Error != "" {
		a.Say("\nSnapshot %d failed: %s", last.Number, last.Error)
	}
	if all.UploadError != "" {
		a.Say("\nUploads to S3 are failing: %s", all.UploadError)
	}
	if r := all.Restore; r.Active() || r != nil && r.Error != "" {
		a.Say("\nRestore of %s", DescribeRestore(r))
	} else if r != nil && r.Phase == fsm.RestoreComplete {
		a.Say("\nLast restore: %s into %s, started %s", r.Origin(), strings.Join(r.Volumes, ", "), cli.Age(r.CreatedAt))
		if r.Previous != 0 && !r.Substitute && slices.ContainsFunc(all.Items, func(s fsm.VolumeSnapshot) bool { return s.Number == r.Previous }) {
			a.Say("Snapshot %d has the data that it replaced.", r.Previous)
		}
	}
	for _, s := range slices.Backward(all.Items) {
		if s.ReplacedBy != "" && s.Status == fsm.SnapshotComplete && (all.Restore == nil || s.Number != all.Restore.Previous) {
			a.Say("%s", describeReplaced(s))
		}
	}
	return nil
}

func describeReplaced(s fsm.VolumeSnapshot) string {
	return fmt.Sprintf("Snapshot %d has the data from before an earlier restore of %s, %s.", s.Number, s.ReplacedBy, cli.Age(s.CreatedAt))
}

func saySchedule(a *cli.App, all api.Snapshots) {
	if schedule := DescribeSchedule(all); schedule != "" {
		a.Say("\nSnapshots: %s", schedule)
	}
}

// DescribeSchedule describes a project's snapshot schedule, or says how to add one. It returns "" if snapshots are turned off.
func DescribeSchedule(all api.Snapshots) string {
	switch {
	case all.Default:
		return "hourly and before each migration (default)"
	case all.Every > 0:
		return "every " + all.Every.Std().String()
	case all.Hint != "":
		return "not scheduled; " + all.Hint
	}
	return ""
}

// DescribeRestore describes a restore in one line.
func DescribeRestore(r *fsm.Restore) string {
	return strings.TrimSuffix(fmt.Sprintf("%s on node %s: %s: %s", r.Origin(), r.Node, r.Phase, r.Error), ": ")
}

func newVolumeDeleteSnapshot(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete-snapshot <project> <number>", Short: "Permanently delete a snapshot", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			number, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil {
				return cli.Usage("list the snapshots with kontiki volume snapshots "+args[0], "invalid snapshot number %q", args[1])
			}
			cl, err := a.Client()
			if err != nil {
				return err
			}
			var index uint64
			if !yes {
				if index, err = confirmSnapshotDelete(c.Context(), a, cl, args[0], number); err != nil {
					return err
				}
			}
			if err := cl.DeleteSnapshotAsListed(c.Context(), args[0], number, index); err != nil {
				return err
			}
			return a.Result(map[string]uint64{"deleted": number}, "Deleted snapshot %d", number)
		},
	}
	cli.AddYesFlag(c, &yes)
	return c
}

// confirmSnapshotDelete shows a snapshot and asks whether to delete it. It returns its CreateIndex, or 0 if the cluster cannot check that.
func confirmSnapshotDelete(ctx context.Context, a *cli.App, c *client.Client, project string, number uint64) (index uint64, err error) {
	all, err := c.Snapshots(ctx, project)
	if err != nil {
		return 0, err
	}
	i := slices.IndexFunc(all.Items, func(s fsm.VolumeSnapshot) bool { return s.Number == number })
	if i < 0 {
		return 0, errs.New(errs.NotFound, "project %q has no snapshot %d", project, number).WithHint("list the snapshots with: kontiki volume snapshots %s", project)
	}
	s := all.Items[i]
	if all.ConditionalDelete {
		index = s.CreateIndex
	}
	for _, x := range s.Shrunk {
		a.Notice("warning: volume %s lost data after this snapshot, which may be the only copy of that data", x.Volume)
	}
	if len(s.Bases) > 0 {
		a.Notice("warning: this can shorten the database's recoverable range, because the WAL that only this snapshot needs is deleted too")
	}
	if err := a.Confirm(false, fmt.Sprintf("Permanently delete all copies of snapshot %d of %s (%s, created %s)?", number, project, strings.Join(s.Volumes, ", "), cli.Age(s.CreatedAt))); err != nil {
		return 0, err
	}
	all, err = c.Snapshots(client.WithConsistentReads(ctx), project)
	if slices.ContainsFunc(all.Items, func(now fsm.VolumeSnapshot) bool { return now.Number == number && len(now.Shrunk) > len(s.Shrunk) }) {
		return 0, errs.New(errs.Conflict, "a volume has lost data meanwhile, and snapshot %d may be the only copy", number).WithHint("check the volume, and run the command again")
	}
	return index, err
}

// DescribeSnapshot summarizes how well a volume is protected against the loss of its node.
func DescribeSnapshot(v api.Volume) string {
	switch s := v.Snapshot; {
	case s == nil:
		return "no snapshot"
	case !s.Replicated():
		return fmt.Sprintf("snapshot %d (%s) has no copy on another node", s.Number, cli.Age(s.CreatedAt))
	default:
		return fmt.Sprintf("snapshot %d (%s) is stored on %s", s.Number, cli.Age(s.CreatedAt), strings.Join(s.Locations(), ", "))
	}
}
