package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	backupcmd "kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/volume"
)

// backupFile is a backup that has been verified, opened for one project.
type backupFile struct {
	backup.Manifest
	path    string
	with    backup.Openers
	project fsm.Project // zero if the backup lacks it
}

func openBackup(ctx context.Context, a *cli.App, key backupcmd.KeyFlags, path, project string) (b backupFile, err error) {
	if b.with, err = backupcmd.Openers(a, key); err != nil {
		return b, err
	}
	readProject := func(state io.Reader) error {
		// The volumes must stay readable if the state is not, as when it is from a later version.
		if machine := fsm.New(); machine.Restore(io.NopCloser(state)) == nil && machine.State().Project(project) != nil {
			b.project = *machine.State().Project(project)
		}
		return nil
	}
	if b.Manifest, err = backup.ReadFile(ctx, path, b.with, backup.Visitor{State: readProject}); err != nil {
		return b, cmp.Or(ctx.Err(), cli.ConfigError(err))
	}
	b.path = path
	for _, missing := range b.Lacks(project) {
		a.Notice("Warning: the backup is incomplete. It lacks the volumes of %s", cli.Visible(missing))
	}
	return b, nil
}

// origin describes where a volume's data is from.
func (b backupFile) origin(data backup.VolumeData, name string) string {
	text := fmt.Sprintf("the backup created at %s (cluster %s, node %s)", b.CreatedAt.Std().UTC().Format(time.RFC3339), b.Cluster, data.Node)
	if image := b.project.VolumeWriters[name].Image; image != "" {
		text += ", written by " + cli.Visible(image)
	}
	return text
}

// checkWriter returns an error if the database of a missing volume could not safely open the backup's data.
func (b backupFile) checkWriter(lost api.Volume) error {
	conflict := b.project.VolumeWriters[lost.Name].ConflictWith(lost.OpenedBy)
	if conflict == "" {
		return nil
	}
	return errs.New(errs.Conflict, "cannot restore volume %s: %s", lost.Name, cli.Visible(conflict)).
		WithHint("use a newer backup, or select another volume with --volume. For the steps that return to the earlier image, run: kontiki volume restore %s %s --volume %s --replace",
			lost.Project, b.path, lost.Name)
}

// generatedElsewhere returns the variables that were generated for the backup's project, if the current one was created at another time.
func (b backupFile) generatedElsewhere(created fsm.Time) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(b.project.Env)) {
		if kind, _ := fsm.GeneratedVariable(name); kind != "" && created != b.project.CreatedAt {
			names = append(names, name)
		}
	}
	return names
}

// extract writes one volume as a plain tar archive.
func (b backupFile) extract(ctx context.Context, w io.Writer, data backup.VolumeData, name string) error {
	source := backup.NewVolumeReader(ctx, b.path, b.with, data)
	if _, err := source.Seek(0, io.SeekStart); err != nil {
		return err
	}
	defer source.Stop()
	return volume.Extract(w, source, name)
}

// fromBackup exports a volume of a backup file, without contacting a cluster.
func (v *volumeExportCmd) fromBackup(ctx context.Context, project, name string) error {
	b, err := openBackup(ctx, v.app, v.key, v.backup, project)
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
		err = b.extract(ctx, iofunc.AfterWrite(w, func(total int64) { size = total }), data, name)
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
	b, err := openBackup(ctx, v.app, v.key, file[0], project)
	if err != nil {
		return err
	}
	records, node := slices.DeleteFunc(slices.Clone(volumes.Items), func(x api.Volume) bool { return x.Name != name }), v.to
	if len(records) == 1 && node == "" {
		node = records[0].Node
	}
	data, err := b.DataFor(project, name, node, v.from)
	if errs.CodeOf(err) == errs.Invalid && node == "" {
		return cli.Usage("select a replica with --to, or the source with --from", "the backup contains volume %q from several nodes", name)
	} else if err != nil {
		return cli.ConfigError(err)
	}
	replicas := len(records) > 1 && !slices.ContainsFunc(records, func(x api.Volume) bool { return len(x.Standbys) > 0 })
	if v.from == "" && node != "" && data.Node != node && replicas {
		return cli.Usage("to restore that replica's data, add --from "+data.Node, "the service has several replicas, and the backup contains volume %q only from node %s", name, data.Node)
	}
	v.app.Say("~ replace the data of volume %s with that of %s", name, b.origin(data, name))
	if others := mountedWith(volumes.Items, name); len(others) > 0 {
		v.app.Say("  ! its services also use %s, which this does not restore. If the data must match, run kontiki stop %s first, and restore each volume before the next deployment", strings.Join(others, ", "), project)
	}
	current, err := c.Project(ctx, project)
	if err != nil {
		return err
	}
	if names := b.generatedElsewhere(current.CreatedAt); len(names) > 0 {
		v.app.Say("  ! the project was created again after the backup, and the data may require the former values of %s. "+
			"It has those if it was restored from a backup or the trash. If it was deployed again, kontiki projects restore restores them, with all volumes", cli.FirstNames(names))
	}
	for _, x := range records {
		if warnOfNewerData(v.app, x); x.RollForward == "" && x.Snapshot != nil && x.Snapshot.HasBase(name) {
			noteLaterRecovery(v.app, project, name)
		}
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Stop the services of %s that use %s, and replace the data?", project, name)); err != nil {
		return err
	}
	upload := func(writer fsm.VolumeWriter) (api.Snapshots, error) {
		archive, w := io.Pipe()
		defer archive.Close()
		go func() { w.CloseWithError(b.extract(ctx, w, data, name)) }()
		return c.ImportVolume(ctx, project, name, api.ImportVolume{To: v.to, StripComponents: new(0), WrittenBy: writer}, archive)
	}
	v.app.Notice("Uploading the volume's data")
	started, err := upload(b.project.VolumeWriters[name])
	if errs.CodeOf(err) == errs.UnknownField {
		v.app.Notice("Warning: this version of the cluster cannot check that the database's image can open the data")
		started, err = upload(fsm.VolumeWriter{})
	}
	if err != nil {
		return importError(err, project)
	}
	return FollowRestore(ctx, v.app, c, project, started.Restore)
}

// mountedWith returns the other volumes of the services that mount a volume.
func mountedWith(volumes []api.Volume, name string) (others []string) {
	for _, v := range volumes {
		for _, o := range volumes {
			shared := len(v.Services) == 0 || slices.ContainsFunc(v.Services, func(s string) bool { return slices.Contains(o.Services, s) }) // a single container has none
			if v.Name == name && o.Name != name && v.Needed && o.Needed && shared && !slices.Contains(others, o.Name) {
				others = append(others, o.Name)
			}
		}
	}
	return others
}
