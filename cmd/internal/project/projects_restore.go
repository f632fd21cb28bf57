package project

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
	"kontiki/fsm"
	projectbackup "kontiki/internal/backup/project"
	"kontiki/internal/base/feature"
)

type projectRestoreCmd struct {
	app     *cli.App
	key     backup.KeyFlags
	options projectbackup.Options
	yes     bool
}

func newProjectRestore(a *cli.App) *cobra.Command {
	p := &projectRestoreCmd{app: a}
	c := &cobra.Command{
		Use: "restore <name> <backup>", Short: "Restore one project from a cluster backup", Args: cobra.ExactArgs(2),
		Long: `Creates a project with the domains, variables, webhook and live deployment that it has in a backup of this or another cluster. The
project must not exist. The backup is decrypted and verified on this machine, and only this project is uploaded.

Each volume is restored from the backup's volume data or from its newest snapshot in S3, whichever is newer. A service does not start until
its volumes are restored. If the original project is still running elsewhere, use --stopped: workers and jobs would otherwise run a second
time with its variables.`,
		Example: "  kontiki projects restore shop cluster.age",
		RunE:    a.WithClient(p.run),
	}
	p.key.Add(c)
	c.Flags().BoolVar(&p.options.NoSnapshots, "no-snapshots", false, "do not restore volumes from snapshots in S3")
	c.Flags().StringVar(&p.options.SnapshotsFrom, "snapshots-from", "", "use the snapshots at this S3 `URL`, which a restore prints if it skips another copy of the project")
	c.MarkFlagsMutuallyExclusive("no-snapshots", "snapshots-from")
	c.Flags().BoolVar(&p.options.NoDomains, "no-domains", false, "do not restore the project's custom domains")
	c.Flags().BoolVar(&p.options.Stopped, "stopped", false, "restore the project and its data without starting its services and jobs")
	cli.AddYesFlag(c, &p.yes)
	return c
}

func (p *projectRestoreCmd) run(ctx context.Context, c *client.Client, args []string) (err error) {
	name := args[0]
	o := p.options
	o.Project, o.File = name, args[1]
	if from := o.SnapshotsFrom; from != "" && (fsm.BucketOf(from) == "" || !strings.HasPrefix(path.Base(from), name+".")) {
		return cli.Usage("use the URL that kontiki projects restore has printed", "--snapshots-from is not the s3:// URL of a directory of project %s", name)
	}
	if o.With, err = backup.Openers(p.app, p.key); err != nil {
		return err
	}
	archive, err := projectbackup.Open(ctx, o)
	if err != nil {
		return cli.ConfigError(err)
	}
	defer archive.Stop()
	if err := checkLevel(ctx, c, archive, o.SnapshotsFrom != ""); err != nil {
		return err
	}
	p.showPlan(archive)
	if err := p.warnOfTrash(ctx, c, archive.Project, archive.Manifest.CreatedAt); err != nil {
		return err
	}
	if err := p.app.Confirm(p.yes, fmt.Sprintf("Restore project %s?", name)); err != nil {
		return err
	}
	restored, err := c.RestoreProject(ctx, name, archive, archive.Size)
	if err != nil {
		return err
	}
	if p.app.JSON {
		return p.app.PrintJSON(restored)
	}
	p.app.Say("Restored project %s", name)
	volume.ShowImportedProject(p.app, restored, archive.Data)
	if o.Stopped && archive.Project.Stopped() {
		p.app.Say("  next: for a copy, run kontiki env set %s NAME=VALUE and deploy. To start all services and jobs with the backup's variables, run kontiki start %[1]s", name)
		return nil
	}
	p.app.Say("  next: kontiki status %s", name)
	return nil
}

// checkLevel refuses an archive with settings that a node of an earlier version would silently ignore.
func checkLevel(ctx context.Context, c *client.Client, archive *projectbackup.Archive, selectsSnapshots bool) error {
	if !selectsSnapshots && len(archive.StoppedJobs) == 0 && !archive.Manifest.Level.Has(feature.StoppedJobs) {
		return nil
	}
	const hint = "upgrade all nodes, and finish the upgrade first: kontiki upgrade --finish"
	switch me, err := c.Me(ctx); {
	case err != nil:
		return err
	case len(archive.StoppedJobs) > 0 && !me.Level.Has(feature.StoppedJobs):
		return errs.New(errs.UpgradePending, "the cluster cannot keep these jobs stopped: %s", strings.Join(archive.StoppedJobs, ", ")).WithHint(hint)
	case selectsSnapshots && !me.Level.Has(feature.Recovery):
		return errs.New(errs.UpgradePending, "the cluster does not support --snapshots-from").WithHint(hint)
	case archive.Manifest.Level > me.Level:
		return errs.New(errs.UpgradePending, "the backup is from a cluster with a later version, so this cluster could omit some of its settings").WithHint(hint)
	}
	return nil
}

// newerInTrash returns the entries whose data may be newer than the project's backup, which excludes stale volumes. earlier counts those
// that were in the trash before the backup was created, if the two clocks agreed.
func newerInTrash(trash api.Trash, project fsm.Project, backedUp fsm.Time) (newer []api.TrashEntry, earlier int) {
	for _, e := range trash.Items {
		// A volume that was deleted with the project may be newer than the backup.
		relevant := e.WasCurrent() || slices.ContainsFunc(project.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == e.Name })
		worse := e.SupersededIn != 0 || e.WasCurrent() && !e.UndoesDeletion || strings.HasPrefix(e.Reason, fsm.TrashedStale)
		switch {
		case e.Purging || e.Missing && e.Snapshot == nil || worse || !relevant:
		case e.DeletedAt < backedUp:
			earlier++
		default:
			newer = append(newer, e)
		}
	}
	return newer, earlier
}

// warnOfTrash lists the newerInTrash entries, with the commands that restore them.
func (p *projectRestoreCmd) warnOfTrash(ctx context.Context, c *client.Client, project fsm.Project, backedUp fsm.Time) error {
	trash, err := c.Trash(ctx, project.Name)
	if err != nil && errs.CodeOf(err) != errs.NotFound { // versions before 0.4.0 have no trash
		return err
	}
	skipped, earlier := newerInTrash(trash, project, backedUp)
	if earlier > 0 {
		p.app.Notice("warning: the restore skips %s from before the backup; see kontiki volume trash list %s", cli.Count(earlier, "trash entry", "trash entries"), project.Name)
	}
	var ids []string
	for i, e := range skipped {
		p.app.Notice("warning: the restore skips the data of volume %s in the trash, which may be newer (%s, node %s, %s, at %s, expires %s)",
			e.Name, volume.TrashSize(e), e.Node, cli.Visible(e.Reason), e.DeletedAt.Std().UTC().Format(time.RFC3339), e.ExpiresAt.Std().UTC().Format(time.RFC3339))
		// The volumes of one deletion are restored together, so that the application never starts on a mix.
		if ids = append(ids, e.ID); i == len(skipped)-1 || skipped[i+1].CreateIndex != e.CreateIndex {
			commands := "kontiki volume trash restore " + strings.Join(ids, " ")
			if len(e.Variables) > 0 { // they may have changed since the backup
				commands += " --replace-variables   # it prints how to start the project"
			} else if !project.Stopped() {
				commands += " && kontiki start " + project.Name
			}
			if !project.Stopped() {
				commands = "kontiki stop " + project.Name + " && " + commands
			}
			p.app.Notice("  to use that data, wait for the restore to finish, then run: %s", commands)
			ids = nil
		}
	}
	return nil
}

func (p *projectRestoreCmd) showPlan(a *projectbackup.Archive) {
	p.app.Notice("+ project %s from the backup created at %s (cluster %s)", a.Project.Name, a.Manifest.CreatedAt.Std().UTC().Format(time.RFC3339), a.Manifest.Cluster)
	switch {
	case a.Live != nil:
		p.app.Notice("+ deployment #%d%s", a.Live.Number, describeStart(a))
	case a.Project.Active != "":
		p.app.Warn("the backup does not contain the files or image of the live deployment, so you must redeploy")
	}
	if a.LostAccess {
		p.app.Warn("the access rules are not restored, so set them again when you deploy")
	}
	if a.LostHook {
		p.app.Warn("the webhook is not restored, because a push would deploy without the former settings, such as volumes and access rules. Deploy with those settings, then run kontiki webhook set and, for previews, kontiki pr enable")
	}
	if len(a.Databases) > 0 {
		p.app.Notice("+ databases: %s", strings.Join(a.Databases, ", "))
	}
	if len(a.Project.Domains) > 0 {
		p.app.Notice("+ domains: %s", strings.Join(a.Project.Domains, ", "))
	}
	if len(a.Project.HostRights) > 0 {
		p.app.Notice("+ permissions to access the host: %s", strings.Join(a.Project.HostRights, ", "))
	}
	for _, d := range a.Data {
		p.app.Notice("+ volume data: %s (%s)", strings.Join(d.Names, ", "), cli.Size(d.Size))
	}
}

// describeStart says whether the live deployment's containers start.
func describeStart(a *projectbackup.Archive) string {
	switch {
	case !a.Live.HasContainers():
		return ""
	case a.Project.Stopped():
		return ", stopped"
	}
	return "; its services and jobs start with the backup's variables (if the original project is still running, add --stopped)"
}
