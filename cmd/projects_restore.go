package cmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/internal/backup"
	projectbackup "kontiki/internal/backup/project"
)

type projectRestoreCmd struct {
	app     *app
	key     keyFlags
	options projectbackup.Options
	yes     bool
}

func newProjectRestore(a *app) *cobra.Command {
	p := &projectRestoreCmd{app: a}
	c := &cobra.Command{
		Use: "restore <name> <backup>", Short: "Restore one project from a cluster backup", Args: cobra.ExactArgs(2),
		Long: `Creates a project with the domains, variables, webhook and live deployment that it has in a backup of this or another cluster. The
project must not exist. The backup is decrypted and verified on this machine, and only this project is uploaded.

Each volume is restored from the backup's volume data or from its newest snapshot in S3, whichever is newer. A service does not start until
its volumes are restored.`,
		Example: "  kontiki projects restore shop cluster.age",
		RunE:    func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0], args[1]) },
	}
	p.key.add(c)
	c.Flags().BoolVar(&p.options.NoSnapshots, "no-snapshots", false, "do not restore volumes from snapshots in S3")
	c.Flags().BoolVar(&p.options.NoDomains, "no-domains", false, "do not restore the project's custom domains")
	c.Flags().BoolVar(&p.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (p *projectRestoreCmd) run(ctx context.Context, name, file string) error {
	c, err := p.app.client()
	if err != nil {
		return err
	}
	o := p.options
	o.Project, o.File = name, file
	if o.With, err = p.app.openers(p.key); err != nil {
		return err
	}
	archive, err := projectbackup.Open(o)
	if err != nil {
		return configError(err)
	}
	defer archive.Stop()
	p.showPlan(archive)
	if err := p.app.confirm(p.yes, fmt.Sprintf("Restore project %s?", name)); err != nil {
		return err
	}
	restored, err := c.RestoreProject(ctx, name, archive, archive.Size)
	if err != nil {
		return err
	}
	if p.app.json {
		return p.app.printJSON(restored)
	}
	p.app.say("Restored project %s", name)
	p.app.showImportedProject(restored, archive.Data)
	p.app.say("  next: kontiki status %s", name)
	return nil
}

func (p *projectRestoreCmd) showPlan(a *projectbackup.Archive) {
	p.app.notice("+ project %s from the backup created at %s (cluster %s)", a.Project.Name, a.Manifest.CreatedAt.Std().UTC().Format(time.RFC3339), a.Manifest.Cluster)
	switch {
	case a.Live != nil:
		p.app.notice("+ deployment #%d", a.Live.Number)
	case a.Project.Active != "":
		p.app.warn("the backup does not contain the files or image of the live deployment, so you must redeploy")
	}
	if len(a.Project.Domains) > 0 {
		p.app.notice("+ domains: %s", strings.Join(a.Project.Domains, ", "))
	}
	if len(a.Project.HostRights) > 0 {
		p.app.notice("+ permissions to access the host: %s", strings.Join(a.Project.HostRights, ", "))
	}
	for _, d := range a.Data {
		p.app.notice("+ volume data: %s (%s)", strings.Join(d.Names, ", "), size(d.Size))
	}
}

// showImportedProject prints where the data of each missing volume comes from, and what is skipped. data is the volume
// data in the backup, if there is one.
func (a *app) showImportedProject(p api.ImportedProject, data []backup.VolumeData) {
	for _, v := range p.Volumes {
		inBackup := slices.ContainsFunc(data, func(d backup.VolumeData) bool { return d.Project == p.Name && slices.Contains(d.Names, v.Name) })
		switch {
		case v.Snapshot != 0 && inBackup:
			a.say("  volume %s: will be restored from snapshot %d (%s); skipped the older data in the backup", v.Name, v.Snapshot, v.TakenAt.Std().UTC().Format(time.RFC3339))
		case v.SkippedSnapshot != 0:
			a.say("  volume %s: will be restored from the backup; skipped snapshot %d", v.Name, v.SkippedSnapshot)
		case v.Snapshot != 0:
			a.say("  volume %s: will be restored from snapshot %d (%s)", v.Name, v.Snapshot, v.TakenAt.Std().UTC().Format(time.RFC3339))
		case v.Backup:
			a.say("  volume %s: will be restored from the backup", v.Name)
		default:
			a.say("  volume %s: missing; see kontiki volume list %s", v.Name, p.Name)
		}
	}
	for _, warning := range p.Warnings {
		a.say("  %s", warning)
	}
	if !p.Deployed {
		a.say("  project %s has no live deployment; deploy it again", p.Name)
	}
}
