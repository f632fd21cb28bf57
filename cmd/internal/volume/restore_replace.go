package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"kontiki/api"
	backupcmd "kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/backup"
	"kontiki/internal/volume"
)

// replaceFromBackup verifies a backup, and imports its data of one volume.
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
	with, err := backupcmd.Openers(v.app, v.key)
	if err != nil {
		return err
	}
	m, err := backup.ReadFile(file[0], with, backup.Visitor{})
	if err != nil {
		return cli.ConfigError(err)
	}
	node := v.to
	for _, x := range volumes.Items {
		if x.Name == name && (x.Status == api.VolumeInUse || node == "") {
			node = cmp.Or(v.to, x.Node)
			warnOfArchive(v.app, x)
		}
	}
	data, err := m.DataFor(project, name, node, v.from)
	if err != nil {
		return cli.ConfigError(err)
	}
	v.app.Say("~ replace the data of volume %s with that of the backup created at %s (cluster %s, node %s)", name, m.CreatedAt.Std().UTC().Format(time.RFC3339), m.Cluster, data.Node)
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Stop the services of %s that use %s, and replace the data?", project, name)); err != nil {
		return err
	}
	source := backup.NewVolumeReader(file[0], with, data)
	if _, err := source.Seek(0, io.SeekStart); err != nil {
		return err
	}
	defer source.Stop()
	archive, w := io.Pipe()
	defer archive.Close()
	go func() { w.CloseWithError(volume.Extract(w, source, name)) }()
	v.app.Notice("Uploading the volume's data")
	started, err := c.ImportVolume(ctx, project, name, api.ImportVolume{To: v.to, StripComponents: new(1)}, archive)
	if err != nil {
		return importError(err, project)
	}
	return FollowRestore(ctx, v.app, c, project, started.Restore)
}
