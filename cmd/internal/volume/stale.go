package volume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func showStaleVolumes(a *cli.App, project string, stale []api.StaleVolume) error {
	if len(stale) == 0 {
		return nil
	}
	var rows [][]string
	for _, v := range stale {
		status := "stale"
		if v.Deleting {
			status = "deleting"
		}
		rows = append(rows, []string{v.Name, v.Node, status, cli.Age(v.Since), v.Reason, cli.OrDash(v.DockerVolume)})
	}
	a.Say("\nStale volumes are no longer used, and are kept until you delete them: kontiki volume delete-stale %s", project)
	a.Say("To recover their data, use --stale with kontiki volume export or kontiki volume restore.")
	return a.Table([]string{"volume", "node", "status", "age", "reason?", "docker volume"}, rows)
}

// staleFlags selects a stale volume as the source of an export or restore.
type staleFlags struct {
	enabled    bool
	generation int64
}

func (f *staleFlags) add(c *cobra.Command, verb string) {
	c.Flags().BoolVar(&f.enabled, "stale", false, verb+" the stale data that a move, restore or failover left on a node")
	c.Flags().Int64Var(&f.generation, "generation", -1, "with --stale, select the stale volume with this generation `number`, if a node has several")
	c.Flags().Lookup("generation").DefValue = "0" // hides the default in the help
}

// check returns a usage error if the flags conflict with each other or with --snapshot.
func (f *staleFlags) check(snapshot uint64) error {
	switch {
	case f.enabled && snapshot != 0:
		return cli.Usage("remove one of them", "--stale cannot be combined with --snapshot")
	case !f.enabled && f.generation >= 0:
		return cli.Usage("add --stale", "--generation requires --stale")
	}
	return nil
}

// find returns one of the selected stale volumes. They must have been set aside together.
func (f *staleFlags) find(stale []api.StaleVolume, project string, which api.VolumeSelector) (api.StaleVolume, error) {
	found := slices.DeleteFunc(slices.Clone(stale), func(s api.StaleVolume) bool {
		return s.Deleting || which.Name != "" && s.Name != which.Name || which.Node != "" && s.Node != which.Node || f.generation >= 0 && s.Generation != uint64(f.generation)
	})
	if len(found) == 0 {
		return api.StaleVolume{}, errs.New(errs.NotFound, "project %q has no matching stale volume", project).WithHint("list its volumes: kontiki volume list %s", project)
	}
	if !slices.ContainsFunc(found, func(s api.StaleVolume) bool { return !s.SetAsideWith(found[0].StaleVolume) }) {
		return found[0], nil
	}
	var choices []string
	for _, s := range found {
		flags := fmt.Sprintf("--node %s --generation %d", s.Node, s.Generation)
		if slices.ContainsFunc(found, func(o api.StaleVolume) bool {
			return o.Node == s.Node && o.Generation == s.Generation && !o.SetAsideWith(s.StaleVolume)
		}) {
			flags += " --volume " + s.Name
		}
		choices = append(choices, fmt.Sprintf("%s (%s, %s, %s)", flags, s.Name, s.Reason, cli.Age(s.Since)))
	}
	return api.StaleVolume{}, cli.Usage("select one with "+strings.Join(choices, " or "), "project %q has several matching stale volumes", project)
}

// snapshot requests a snapshot of the selected stale volumes.
func (f *staleFlags) snapshot(ctx context.Context, a *cli.App, c *client.Client, project string, which api.VolumeSelector) (none fsm.VolumeSnapshot, _ error) {
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return none, err
	}
	s, err := f.find(volumes.Stale, project, which)
	if err != nil {
		return none, err
	}
	created, err := c.CreateSnapshot(ctx, project, api.CreateSnapshot{Stale: &api.StaleVolumeRef{Name: s.Name, Node: s.Node, Generation: s.Generation}})
	if err != nil {
		return none, err
	}
	if len(created.Items) == 0 {
		return none, errs.New(errs.Conflict, "the snapshot was deleted").WithHint("try again")
	}
	a.Notice("Creating snapshot %d of the stale data on node %s (%s, %s)", created.Items[0].Number, s.Node, s.Reason, cli.Age(s.Since))
	return created.Items[0], nil
}

// fromStale restores stale volumes by way of a snapshot. The stale volumes remain.
func (v *volumeRestoreCmd) fromStale(ctx context.Context, project string, file []string) error {
	if v.manual || v.cancel || len(file) > 0 || v.from != "" {
		return cli.Usage("remove either --stale or the conflicting argument", "--stale cannot be combined with a backup file, --manual, --from or --cancel")
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	created, err := v.stale.snapshot(ctx, v.app, c, project, v.selector)
	if err != nil {
		return err
	}
	v.snapshot = created.Number
	if err := awaitSnapshot(ctx, c, project, v.snapshot); err != nil {
		return err
	}
	return v.fromSnapshot(ctx, project)
}

type volumeDeleteStaleCmd struct {
	app        *cli.App
	name, node string
	generation int64
	yes        bool
}

func newVolumeDeleteStale(a *cli.App) *cobra.Command {
	v := &volumeDeleteStaleCmd{app: a}
	c := &cobra.Command{
		Use: "delete-stale <project>", Short: "Permanently delete the old volume copies left on a node after a move or failover", Args: cobra.ExactArgs(1),
		Long: `When a volume is moved or fails over, its old node keeps the data as a stale volume, which is never used again. After a
failover, a stale volume may contain writes that the new node does not have.

If the node is down, the data is deleted when the node comes back online.`,
		Example: "  kontiki volume delete-stale db --node n1",
		RunE:    a.WithClient(v.run),
	}
	c.Flags().Var((*nameFlag)(&v.name), "volume", "apply only to the volume with this `name`")
	c.Flags().StringVar(&v.node, "node", "", "apply only to stale volumes on this `node`")
	c.Flags().Int64Var(&v.generation, "generation", -1, "apply only to stale volumes with this generation `number`")
	c.Flags().Lookup("generation").DefValue = "0" // hides the default in the help
	cli.AddYesFlag(c, &v.yes)
	return c
}

func (v *volumeDeleteStaleCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project := args[0]
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	selected := slices.DeleteFunc(volumes.Stale, func(s api.StaleVolume) bool {
		return s.Deleting || v.name != "" && s.Name != v.name || v.node != "" && s.Node != v.node || v.generation >= 0 && s.Generation != uint64(v.generation)
	})
	if len(selected) == 0 {
		return errs.New(errs.NotFound, "project %q has no matching stale volume", project).WithHint("list its volumes: kontiki volume list %s", project)
	}
	for _, s := range selected {
		v.app.Notice("- delete stale volume %s on node %s (generation %d, %s, %s)", s.Name, s.Node, s.Generation, s.Reason, cli.Age(s.Since))
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Permanently delete these stale volumes of project %s?", project)); err != nil {
		return err
	}
	for _, s := range selected {
		if volumes, err = c.DeleteStaleVolume(ctx, project, s); err != nil {
			return err
		}
	}
	return v.app.Result(volumes, "Deleting %s.", cli.Count(len(selected), "stale volume", "stale volumes"))
}
