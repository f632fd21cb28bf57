package database

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
)

type cloneCmd struct {
	app     *cli.App
	at      string
	preview uint64
	yes     bool
}

func newClone(a *cli.App) *cobra.Command {
	v := &cloneCmd{app: a}
	c := &cobra.Command{
		Use: "clone <source>[/service] <target>[/service]", Short: "Copy a PostgreSQL database into another project or a preview", Args: cobra.ExactArgs(2),
		Long: `Replaces the data of the target project's database with a copy of the source's, now or as it was at an earlier time. The source keeps
running. The target is stopped briefly, and keeps its own passwords; any other role in the copy has none. The target's data is
saved as a snapshot first, unless it belongs to a preview deployment.

Requires the operator role on both projects. The preview of a pull request from a fork cannot be a target.`,
		Example: `  kontiki db clone shop staging
  kontiki db clone shop pr12--shop --at "09:00"
  kontiki db clone shop shop --preview 14`,
		RunE: a.WithClient(v.run),
	}
	c.Flags().StringVar(&v.at, "at", "latest", "the `time` to copy, "+atHelp)
	c.Flags().Uint64Var(&v.preview, "preview", 0, "copy into the target's preview deployment with this `number`")
	cli.AddYesFlag(c, &v.yes)
	return c
}

func (v *cloneCmd) run(ctx context.Context, c *client.Client, args []string) error {
	at, err := parseAt(v.at, time.Now())
	if err != nil {
		return err
	}
	project, service, _ := strings.Cut(args[0], "/")
	into := api.CloneTarget{Preview: v.preview}
	into.Project, into.Service, _ = strings.Cut(args[1], "/")
	source := args[0]
	if at != 0 {
		source += " as of " + zonedTime(at)
	}
	question := fmt.Sprintf("Stop the database of %s, and replace its data with a copy of %s?", args[1], source)
	if v.preview != 0 {
		question = fmt.Sprintf("Permanently replace the database in preview #%d of %s with a copy of %s?", v.preview, args[1], source)
	}
	before, unknown := c.DatabaseStatus(ctx, into.Project, into.Service)
	if unknown != nil && errs.Transient(unknown) { // the recovery reports any other error
		return unknown
	} else if unknown == nil {
		if err := warnOfSharing(ctx, v.app, c, into.Project, before.Database.Service, before.Database.Volumes...); err != nil {
			return err
		}
	}
	if err := v.app.Confirm(v.yes, question); err != nil {
		return err
	}
	copied, err := recoverTo(ctx, v.app, c, project, service, api.RecoverDatabase{At: at, Clone: &into})
	if err != nil {
		return err
	}
	if now, err := c.DatabaseStatus(ctx, into.Project, into.Service); unknown == nil && v.preview == 0 &&
		(err != nil || now.Database.Image != before.Database.Image || !slices.Equal(now.Database.Volumes, before.Database.Volumes)) {
		volume.DeleteTemporary(ctx, v.app, c, copied)
		return cmp.Or(err, error(errs.New(errs.Conflict, "the database of %s was changed during the recovery", args[1]).WithHint("run the command again")))
	}
	started, err := c.RestoreSnapshot(ctx, project, copied.Number, api.RestoreSnapshot{Into: into.Project, Preview: v.preview, Confirm: into.Project})
	if err == nil {
		if err = volume.FollowRestore(ctx, v.app, c, into.Project, started.Restore); err != nil {
			return err // the restore may still need the snapshot, which expires by itself
		}
	} else if ctx.Err() != nil || errs.Status(errs.CodeOf(err)) >= http.StatusInternalServerError {
		v.app.Notice("The restore may have started. To find out, run: kontiki volume snapshots %s", into.Project)
		return err
	}
	volume.DeleteTemporary(ctx, v.app, c, copied)
	return err
}
