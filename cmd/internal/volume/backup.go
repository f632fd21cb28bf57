package volume

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"kontiki/api"
	backupcmd "kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/backup"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/volume"
)

// backupFile is a backup that has been verified.
type backupFile struct {
	backup.Manifest
	path string
	with backup.Openers
}

func openBackup(a *cli.App, key backupcmd.KeyFlags, path string) (b backupFile, err error) {
	if b.with, err = backupcmd.Openers(a, key); err != nil {
		return b, err
	}
	if b.Manifest, err = backup.ReadFile(path, b.with, backup.Visitor{}); err != nil {
		return b, cli.ConfigError(err)
	}
	b.path = path
	return b, nil
}

// origin describes where some of the backup's data is from.
func (b backupFile) origin(data backup.VolumeData) string {
	return fmt.Sprintf("the backup created at %s (cluster %s, node %s)", b.CreatedAt.Std().UTC().Format(time.RFC3339), b.Cluster, data.Node)
}

// extract writes one volume as a plain tar archive.
func (b backupFile) extract(w io.Writer, data backup.VolumeData, name string) error {
	source := backup.NewVolumeReader(b.path, b.with, data)
	if _, err := source.Seek(0, io.SeekStart); err != nil {
		return err
	}
	defer source.Stop()
	return volume.Extract(w, source, name)
}

// fromBackup exports a volume of a backup file, without contacting a cluster.
func (v *volumeExportCmd) fromBackup(project, name string) error {
	b, err := openBackup(v.app, v.key, v.backup)
	if err != nil {
		return err
	}
	data, err := b.DataFor(project, name, "", v.node)
	if errs.CodeOf(err) == errs.Invalid {
		return cli.Usage("select a replica with --node", "the backup contains volume %q from several nodes", name)
	} else if err != nil {
		return cli.ConfigError(err)
	}
	return saveArchive(v.app, v.output, name, func(w io.Writer) (size int64, err error) {
		err = b.extract(iofunc.AfterWrite(w, func(total int64) { size = total }), data, name)
		return size, err
	})
}

// replaceFromBackup imports one volume of a backup file.
func (v *volumeRestoreCmd) replaceFromBackup(ctx context.Context, project string, file []string) error {
	name := v.selector.Name
	if len(file) == 0 || name == "" {
		return cli.Usage("run: kontiki volume restore "+project+" <backup> --volume <name> --replace", "--replace requires a backup file and --volume")
	}
	if v.snapshot != 0 || v.stale.enabled || v.manual || v.cancel || v.into != "" || v.preview != 0 || v.selector.Node != "" {
		return cli.Usage("remove the other flag; --to selects a replica", "--replace cannot be combined with --snapshot, --stale, --manual, --cancel, --into, --preview or --node")
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	b, err := openBackup(v.app, v.key, file[0])
	if err != nil {
		return err
	}
	records, node := slices.DeleteFunc(volumes.Items, func(x api.Volume) bool { return x.Name != name }), v.to
	if len(records) == 1 && node == "" {
		node = records[0].Node
	}
	data, err := b.DataFor(project, name, node, v.from)
	if errs.CodeOf(err) == errs.Invalid && node == "" {
		return cli.Usage("select a replica with --to, or the source with --from", "the backup contains volume %q from several nodes", name)
	} else if err != nil {
		return cli.ConfigError(err)
	}
	v.app.Say("~ replace the data of volume %s with that of %s", name, b.origin(data))
	for _, x := range records {
		if warnOfArchive(v.app, x); x.RollForward == "" && x.Snapshot != nil && x.Snapshot.HasBase(name) {
			noteLaterRecovery(v.app, project, name)
		}
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Stop the services of %s that use %s, and replace the data?", project, name)); err != nil {
		return err
	}
	archive, w := io.Pipe()
	defer archive.Close()
	go func() { w.CloseWithError(b.extract(w, data, name)) }()
	v.app.Notice("Uploading the volume's data")
	started, err := c.ImportVolume(ctx, project, name, api.ImportVolume{To: v.to, StripComponents: new(0)}, archive)
	if err != nil {
		return importError(err, project)
	}
	return FollowRestore(ctx, v.app, c, project, started.Restore)
}
