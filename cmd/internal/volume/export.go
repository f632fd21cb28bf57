package volume

import (
	"context"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	backupcmd "kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

type volumeExportCmd struct {
	app      *cli.App
	output   string
	node     string
	snapshot uint64
	stale    staleFlags
	backup   string
	key      backupcmd.KeyFlags
	sparse   bool
	yes      bool
}

func newVolumeExport(a *cli.App) *cobra.Command {
	v := &volumeExportCmd{app: a}
	c := &cobra.Command{
		Use: "export <project> <volume>", Short: "Download a volume as a tar archive", Args: cobra.ExactArgs(2),
		Long: `Writes a volume's files as a plain, unencrypted tar archive. Without --snapshot, it creates a temporary snapshot, which briefly pauses
the containers that use the volume. With --backup, it reads a backup file on this machine instead, and does not require a cluster.`,
		Example: `  kontiki volume export db data -o data.tar
  kontiki volume export db data --stale --node n1 -o old.tar
  kontiki volume export db data --backup cluster.age -o data.tar
  kontiki volume export db data --snapshot 12 | docker run -i -v data:/d busybox tar x -C /d`,
		RunE: func(c *cobra.Command, args []string) error { return v.run(c.Context(), args[0], volumeName(args[1])) },
	}
	c.Flags().StringVarP(&v.output, "output", "o", "-", "write to this `file`; - is standard output")
	c.Flags().Uint64Var(&v.snapshot, "snapshot", 0, "export the snapshot with this `number` instead of the current data")
	c.Flags().StringVar(&v.node, "node", "", "export the replica's or stale volume on this `node`")
	v.stale.add(c, "export")
	c.Flags().StringVar(&v.backup, "backup", "", "export the data in this backup `file` instead of the current data")
	v.key.Add(c)
	c.Flags().BoolVar(&v.sparse, "sparse", false, "store sparse files efficiently, like tar --sparse; not supported by BusyBox tar")
	c.Flags().BoolVar(&v.yes, "yes", false, "overwrite the file without asking")
	return a.CleansUp(c)
}

func (v *volumeExportCmd) run(ctx context.Context, project, volume string) error {
	if err := v.stale.check(v.snapshot); err != nil {
		return err
	}
	if v.snapshot != 0 && v.node != "" {
		return cli.Usage("remove --node", "--node cannot be combined with --snapshot")
	}
	if v.backup != "" && (v.snapshot != 0 || v.stale.enabled || v.sparse) {
		return cli.Usage("remove the other flag", "--backup cannot be combined with --snapshot, --stale or --sparse")
	}
	if err := CheckArchiveOutput(v.app, v.output, v.yes); err != nil {
		return err
	}
	if v.backup != "" {
		return v.fromBackup(ctx, project, volume)
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	if v.snapshot != 0 {
		return v.download(ctx, c, project, volume, v.snapshot)
	}
	// A role that may only create the snapshot would leave it behind. The download reports any other problem.
	if me, err := c.Me(ctx); err == nil && me.Lacks(exportRoute, project) != "" {
		return errs.New(errs.Forbidden, "exporting a volume requires the %s role on project %s", me.Lacks(exportRoute, project), project).WithHint("ask an administrator for that role")
	}
	if v.stale.enabled {
		created, err := v.stale.snapshot(ctx, v.app, c, project, api.VolumeSelector{Name: volume, Node: v.node})
		if err != nil {
			return err
		}
		defer DeleteTemporary(ctx, v.app, c, created)
		if err := awaitSnapshot(ctx, c, project, created.Number); err != nil {
			return err
		}
		return v.download(ctx, c, project, volume, created.Number)
	}
	selected, err := v.selectVolume(ctx, c, project, volume)
	if err != nil {
		return err
	}
	request := api.CreateSnapshot{NoHook: true}
	if v.node = selected.Node; !selected.Needed {
		request.Volume = volume
	}
	created, err := c.CreateSnapshot(ctx, project, request)
	if code := errs.CodeOf(err); code == errs.UnknownField || code == errs.UpgradePending {
		return errs.New(errs.Conflict, "cannot export volume %q: it is unused, and the cluster has not been upgraded", volume).WithHint(earlierSnapshot, project)
	} else if err != nil {
		return err
	}
	for _, s := range created.Items {
		defer DeleteTemporary(ctx, v.app, c, s)
	}
	i := slices.IndexFunc(created.Items, func(s fsm.VolumeSnapshot) bool { return s.Node == v.node && slices.Contains(s.Volumes, volume) })
	if i < 0 {
		return errs.New(errs.Conflict, "cannot export volume %q: the live deployment does not use its copy on node %s", volume, v.node).
			WithHint(earlierSnapshot, project)
	}
	if err := awaitSnapshot(ctx, c, project, created.Items[i].Number); err != nil {
		return err
	}
	return v.download(ctx, c, project, volume, created.Items[i].Number)
}

const exportRoute = "POST /api/projects/:project/snapshots/:number/export"

const earlierSnapshot = "export an earlier snapshot with --snapshot; list them with: kontiki volume snapshots %s"

// DeleteTemporary deletes a snapshot that a command has created for itself, unless it has become the last one before a loss of data.
func DeleteTemporary(ctx context.Context, a *cli.App, c *client.Client, created fsm.VolumeSnapshot) {
	ctx = context.WithoutCancel(ctx)
	all, err := c.Snapshots(ctx, created.Project)
	i := slices.IndexFunc(all.Items, func(s fsm.VolumeSnapshot) bool { return s.Number == created.Number && s.CreatedAt == created.CreatedAt })
	switch {
	case i >= 0 && len(all.Items[i].Shrunk) > 0:
		a.Notice("warning: keeping the temporary snapshot %d, because volume %s has lost data since", created.Number, all.Items[i].Shrunk[0].Volume)
	case i >= 0: // otherwise, the number may be that of a new project's snapshot
		err = c.DeleteSnapshot(ctx, created.Project, created.Number)
	}
	if err != nil {
		a.Notice("warning: cannot delete the temporary snapshot %d: %v", created.Number, err)
	}
}

// selectVolume returns the volume's record on the selected node, or its only one.
func (v *volumeExportCmd) selectVolume(ctx context.Context, c *client.Client, project, volume string) (none api.Volume, _ error) {
	all, err := c.Volumes(ctx, project)
	if err != nil {
		return none, err
	}
	found := slices.DeleteFunc(all.Items, func(o api.Volume) bool {
		return o.Name != volume || o.Status == api.VolumeMissing || v.node != "" && o.Node != v.node
	})
	switch len(found) {
	case 0:
		return none, errs.New(errs.NotFound, "volume %q of project %q was not found", volume, project).WithHint("list the volumes with: kontiki volume list %s", project)
	case 1:
		return found[0], nil
	}
	return none, cli.Usage("select a replica with --node", "volume %q is on several nodes", volume)
}

// awaitSnapshot waits until a snapshot is complete.
func awaitSnapshot(ctx context.Context, c *client.Client, project string, number uint64) error {
	for {
		s, err := FindSnapshot(ctx, c, project, number)
		switch {
		case err != nil || s.Status == fsm.SnapshotComplete:
			return err
		case s.Status == fsm.SnapshotFailed:
			return errs.New(errs.Conflict, "the snapshot failed on node %s: %s", s.Node, s.Error).WithHint("fix the cause and try again")
		}
		if err := backoff.For(ctx, SnapshotPoll); err != nil {
			return err
		}
	}
}

func (v *volumeExportCmd) download(ctx context.Context, c *client.Client, project, volume string, snapshot uint64) error {
	in := api.ExportVolume{Volume: volume, Sparse: v.sparse}
	return saveArchive(v.app, v.output, volume, func(w io.Writer) (int64, error) { return c.ExportVolume(ctx, project, snapshot, in, w) })
}
