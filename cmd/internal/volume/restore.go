package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	backupcmd "kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/backoff"
)

type volumeRestoreCmd struct {
	app      *cli.App
	selector api.VolumeSelector
	key      backupcmd.KeyFlags
	from, to string
	into     string
	snapshot uint64
	stale    staleFlags
	preview  uint64
	cancel   bool
	manual   bool
	replace  bool
	yes      bool
}

func newVolumeRestore(a *cli.App) *cobra.Command {
	v := &volumeRestoreCmd{app: a}
	c := &cobra.Command{
		Use: "restore <project> [backup]", Short: "Restore a project's volumes from a snapshot or a backup", Args: cobra.RangeArgs(1, 2),
		Long: `With --snapshot, this command verifies the snapshot and stages it next to the current data. It then stops the services that use the volumes,
snapshots their current data, replaces it with the staged data, and starts the services again. Use --to to restore on another node,
--into to restore into another project (created if necessary), or --preview to restore into a preview. The restore continues if you
interrupt this command. You can cancel it with --cancel until it starts replacing the project's data.

With --stale, it snapshots the data that a move, restore or failover left on a node, and restores that snapshot in the same way.

With a backup file, it restores missing volumes from a backup that was made with --volumes, and starts the project again. The backup is
decrypted and verified on this machine, and only this project's volume data is uploaded. Volumes that are not missing are unchanged, unless
you add --replace and --volume: it then stops the services that use that volume, snapshots its data, replaces it, and starts them again.

With --manual, you confirm that you have copied the data to the node's Docker engine yourself. kontiki volume list shows the command that
creates the Docker volume.`,
		Example: `  kontiki volume restore db --snapshot 12
  kontiki volume restore db --snapshot 12 --into db-copy
  kontiki volume restore db --stale --node n1
  kontiki volume restore db cluster.age
  kontiki volume restore db cluster.age --volume data --replace
  kontiki volume restore db --manual`,
		RunE: func(c *cobra.Command, args []string) error { return v.run(c.Context(), args[0], args[1:]) },
	}
	addVolumeSelector(c, &v.selector)
	c.Flags().Lookup("node").Usage = "apply only to volumes that are missing on this `node` or, with --stale, were left on it"
	v.key.Add(c)
	v.stale.add(c, "restore")
	c.Flags().Uint64Var(&v.snapshot, "snapshot", 0, "restore the snapshot with this `number`")
	c.Flags().StringVar(&v.from, "from", "", "restore the data that was backed up from this `node`")
	c.Flags().BoolVar(&v.manual, "manual", false, "mark the volume as restored, after you have copied the data into the node's Docker volume yourself")
	c.Flags().StringVar(&v.to, "to", "", "`node` to restore the volumes to (requires --snapshot, --manual or --replace)")
	c.Flags().BoolVar(&v.replace, "replace", false, "with a backup file and --volume, replace the data of a volume that is not missing")
	c.Flags().StringVar(&v.into, "into", "", "with --snapshot, restore into this `project`")
	c.Flags().Uint64Var(&v.preview, "preview", 0, "with --snapshot, restore into the preview with this `number`")
	c.Flags().BoolVar(&v.cancel, "cancel", false, "cancel the restore or import that is in progress")
	cli.AddYesFlag(c, &v.yes)
	return c
}

func (v *volumeRestoreCmd) run(ctx context.Context, project string, file []string) error {
	if err := v.stale.check(v.snapshot); err != nil {
		return err
	}
	if v.replace {
		return v.replaceFromBackup(ctx, project, file)
	}
	if v.stale.enabled {
		return v.fromStale(ctx, project, file)
	}
	if v.snapshot == 0 && (v.into != "" || v.preview != 0) {
		return cli.Usage("add --snapshot. For a backup file, use kontiki volume export --backup and kontiki volume import", "--into and --preview require --snapshot")
	}
	if v.cancel {
		if v.snapshot != 0 || v.manual || len(file) > 0 {
			return cli.Usage("use --cancel on its own, or omit it", "--cancel cannot be combined with --snapshot, --manual or a backup file")
		}
		return v.cancelRestore(ctx, project)
	}
	if v.snapshot != 0 {
		if v.manual || len(file) > 0 || v.from != "" || v.selector.Node != "" {
			return cli.Usage("remove either --snapshot or the conflicting argument", "--snapshot cannot be combined with a backup file, --manual, --from or --node")
		}
		return v.fromSnapshot(ctx, project)
	}
	if v.manual == (len(file) > 0) {
		return cli.Usage("see the options with: kontiki volume list "+project, "specify exactly one of: a backup file, --snapshot or --manual")
	}
	if v.manual && v.from != "" || !v.manual && v.to != "" {
		return cli.Usage("add the required argument, or remove the flag", "--from requires a backup file, and --to requires --manual, --snapshot or --replace")
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	missing, err := missingVolumes(project, volumes, v.selector)
	if err != nil && !v.manual && len(volumes.Items) > 0 {
		return errs.From(err).WithHint("to replace the data of an existing volume, add --replace and --volume. To list the volumes, run: kontiki volume list %s", project)
	}
	if err != nil {
		return err
	}
	if v.manual {
		for _, lost := range missing {
			warnOfNewerData(v.app, lost)
		}
		_, err = c.AdoptVolumes(ctx, project, api.VolumeAdopt{VolumeSelector: v.selector, To: v.to})
	} else {
		err = v.upload(ctx, c, project, file[0], missing)
	}
	if err != nil {
		return err
	}
	return v.await(ctx, c, project)
}

// upload verifies the backup. Then it uploads the data of the missing volumes, in one request per node if they are in one archive.
func (v *volumeRestoreCmd) upload(ctx context.Context, c *client.Client, project, file string, missing []api.Volume) error {
	b, err := openBackup(ctx, v.app, v.key, file, project)
	if err != nil {
		return err
	}
	sources := make([]backup.VolumeData, len(missing))
	for i, lost := range missing {
		data, err := b.DataFor(project, lost.Name, lost.Node, v.from)
		if err != nil {
			return cli.ConfigError(err)
		}
		if err := b.checkWriter(lost); err != nil {
			return err
		}
		sources[i] = data
		v.app.Say("+ restore volume %s of node %s from %s", lost.Name, lost.Node, b.origin(data, lost.Name))
		if s := lost.Snapshot; s != nil && s.Instant() > b.CreatedAt {
			v.app.Notice("warning: snapshot %d has newer data, from %s. To use it instead, see: kontiki volume list %s", s.Number, s.Instant().Std().UTC().Format(time.RFC3339), project)
		}
		warnOfNewerData(v.app, lost)
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Restore these volumes of %s?", project)); err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project) // an upload applies to all volumes that are missing on its node
	if err != nil {
		return err
	}
	if now, _ := missingVolumes(project, volumes, v.selector); len(now) > len(missing) { // an error means that no volume is missing
		return errs.New(errs.Conflict, "another volume of project %q has gone missing meanwhile", project).WithHint("run the command again, or select a volume with --volume")
	}
	uploaded := map[api.VolumeSelector]bool{}
	for i, data := range sources {
		which := api.VolumeSelector{Name: v.selector.Name, Node: missing[i].Node}
		for j, other := range sources {
			if missing[j].Node == which.Node && other.Digest != data.Digest { // each archive may also hold a copy of the other volume
				which.Name = missing[i].Name
			}
		}
		if uploaded[which] {
			continue
		}
		uploaded[which] = true
		content := backup.NewVolumeReader(ctx, file, b.with, data)
		_, err := c.RestoreVolumes(ctx, project, which, content, data.Size)
		content.Stop()
		if err != nil {
			return err
		}
	}
	return nil
}

// restoreWait is how long the command waits for a volume while no restore is running.
const restoreWait = 10 * time.Minute

// isRestoring reports whether the project's restore is known to be running without an error, on a node that is ready.
func isRestoring(ctx context.Context, c *client.Client, project string) bool {
	all, err := c.Snapshots(ctx, project)
	if err != nil || !all.Restore.Active() || all.Restore.Error != "" {
		return false
	}
	peers, err := c.Peers(ctx)
	return err == nil && slices.ContainsFunc(peers.Items, func(p api.Peer) bool { return p.ID == all.Restore.Worker() && p.State == fsm.NodeReady })
}

// await waits for the restore of the volumes that a live deployment needs, and returns an error if a selected volume is
// still missing.
func (v *volumeRestoreCmd) await(ctx context.Context, c *client.Client, project string) error {
	v.app.Say("Waiting for the restore. It continues if you interrupt this command.")
	for deadline := time.Now().Add(restoreWait); ; {
		volumes, err := c.Volumes(ctx, project)
		if err != nil {
			return err
		}
		which := v.selector
		if v.to != "" {
			which.Node = v.to
		}
		left, _ := missingVolumes(project, volumes, which) // an error means that no volume is missing
		left = slices.DeleteFunc(left, func(m api.Volume) bool { return !m.Needed })
		awaited := left // a backup's volumes are restored separately, but adopted ones only with all that the service needs
		if v.manual {
			awaited = volumes.Items
		}
		blocked := slices.ContainsFunc(awaited, func(m api.Volume) bool { return m.Needed && m.Status == api.VolumeMissing })
		if len(left) > 0 && !blocked && time.Now().Before(deadline) {
			if time.Until(deadline) < restoreWait/2 && isRestoring(ctx, c, project) {
				deadline = time.Now().Add(restoreWait)
			}
			if err := backoff.For(ctx, 200*time.Millisecond); err != nil {
				return err
			}
			continue
		}
		if err := showVolumes(v.app, project, volumes); err != nil {
			return err
		}
		if i := slices.IndexFunc(left, func(m api.Volume) bool { return m.Status == api.VolumeMissing || !blocked }); i >= 0 {
			return errs.New(errs.Conflict, "volume %q is still missing on node %s: %s", left[i].Name, left[i].Node, cmp.Or(left[i].RestoreError, left[i].Reason)).
				WithHint("the restore is retried; follow it with: kontiki volume list %s", project)
		}
		return nil
	}
}
