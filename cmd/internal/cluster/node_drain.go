package cluster

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
	"kontiki/fsm"
)

type drainCmd struct {
	app         *cli.App
	yes         bool
	detach      bool
	moveVolumes bool
	pause       time.Duration // polling interval
}

func newNodeDrain(a *cli.App) *cobra.Command {
	d := &drainCmd{app: a, pause: 500 * time.Millisecond}
	c := &cobra.Command{
		Use: "drain <node>", Short: "Move a node's workloads to other nodes", Args: cobra.ExactArgs(1),
		Long: `Moves a node's replicas to other nodes and stops scheduling new ones on it. It shows a plan and asks for confirmation. Each replica starts on
another node before it stops on this one, so there is no downtime.

Replicas that no other node can run, and those with volumes on this node, stay and keep the node in the draining state. The command does not
wait for replicas with volumes. The node remains a member: it votes, keeps its stored files and forwards requests.

With --move-volumes, the volumes are moved too, one project at a time (see kontiki volume move). Their services stop briefly.
The command fails if a volume remains, except for that of a database standby or of a service that cannot move.

If you interrupt the command, the drain and the current move continue. Run it again to move the remaining volumes.`,
		Example: "  kontiki node drain n2\n  kontiki node drain n2 --move-volumes\n  kontiki node undrain n2",
		RunE:    func(c *cobra.Command, args []string) error { return d.run(c.Context(), args[0]) },
	}
	cli.AddYesFlag(c, &d.yes)
	c.Flags().BoolVar(&d.detach, "detach", false, "do not wait until the node is drained")
	c.Flags().BoolVar(&d.moveVolumes, "move-volumes", false, "also move the node's volumes and their services")
	return c
}

func (d *drainCmd) run(ctx context.Context, id string) error {
	if d.detach && d.moveVolumes {
		return cli.Usage("omit --detach; the command must keep running to move the volumes one at a time", "--detach cannot be combined with --move-volumes")
	}
	c, err := d.app.Client()
	if err != nil {
		return err
	}
	plan, err := c.DrainPlan(client.WithConsistentReads(ctx), id)
	if err != nil {
		return err
	}
	var moves []volume.ProjectMove
	if d.moveVolumes {
		if moves, err = volume.PlanMoves(ctx, d.app, c, plan); err != nil {
			return err
		}
	}
	if plan.Drain == fsm.NodeDrained && len(moves) == 0 {
		d.app.Say("node %s is already drained", id)
		return d.done(ctx, c, plan)
	}
	d.app.Say("%s", strings.TrimRight(renderDrain(plan, moves...), "\n"))
	if err := d.app.Confirm(d.yes, fmt.Sprintf("Drain node %s?", id)); err != nil {
		return err
	}
	if _, err := c.Drain(ctx, id); err != nil {
		return err
	}
	if err := volume.MoveAll(ctx, d.app, c, moves); err != nil {
		if now, failed := c.DrainPlan(ctx, id); failed == nil && now.Drain != "" {
			d.app.Notice("node %s is still draining; to resume scheduling, run kontiki node undrain %[1]s", id)
		}
		return err
	}
	if !d.detach {
		if plan, err = d.await(ctx, c, plan); err != nil {
			return err
		}
		if len(plan.Moves) > 0 && !slices.ContainsFunc(plan.Moves, func(m api.DrainMove) bool { return m.Volumes && !m.Unmanaged }) {
			what := "database standbys"
			if slices.ContainsFunc(plan.Moves, func(m api.DrainMove) bool { return m.Unmanaged }) {
				what = "services that cannot move"
			}
			d.app.Say("node %s now runs only %s%s\n  next: after your maintenance, run kontiki node undrain %[1]s", id, what, remaining(plan.Moves))
			return d.done(ctx, c, plan)
		}
		if len(plan.Moves) > 0 {
			d.app.Say("node %s now runs only the projects that have volumes on it%s\n  to move them too: kontiki node drain %[1]s --move-volumes\n  next: after your maintenance, run kontiki node undrain %[1]s", id, remaining(plan.Moves))
			return d.done(ctx, c, plan)
		}
		d.app.Say("node %s is drained\n  next: to resume scheduling, run kontiki node undrain %s", id, id)
		return d.done(ctx, c, plan)
	}
	if plan, err = c.DrainPlan(ctx, id); err != nil {
		return err
	}
	d.app.Say("node %s is %s\n  next: kontiki status", id, plan.State)
	return d.done(ctx, c, plan)
}

// done prints the result. It fails if volumes that were meant to move remain.
func (d *drainCmd) done(ctx context.Context, c *client.Client, plan api.DrainPlan) error {
	if d.moveVolumes {
		if err := volume.CheckMoved(ctx, c, plan); err != nil {
			return err
		}
	}
	if d.app.JSON {
		return d.app.PrintJSON(plan)
	}
	return nil
}

// renderDrain returns the plan for a drain, with one line per change like a deployment plan.
func renderDrain(plan api.DrainPlan, volumes ...volume.ProjectMove) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Plan for node %s, which is %s:\n", plan.Node, plan.State)
	for _, m := range plan.Moves {
		stay, what := "", "deployment"
		if m.Preview {
			what = "preview"
		}
		what = fmt.Sprintf("%s %d of project %s", what, m.Number, m.Project)
		if m.Service != "" {
			what = "service " + m.Service + " in " + what
		}
		if len(m.Stay) > 0 {
			stay = "; it also runs on " + strings.Join(m.Stay, ", ")
		}
		if m.NoPrimary {
			fmt.Fprintf(&b, "  ! %s has no primary, and the drain waits until it has one\n", what)
		} else if m.Role == api.RolePrimary {
			fmt.Fprintf(&b, "  ~ %s switches over to a standby\n", what)
		}
		switch {
		case m.Role != "" && len(m.To) > 0:
			fmt.Fprintf(&b, "  ~ %s gets a new member on %s in place of this one\n", what, m.To[0])
		case m.Role != "":
			fmt.Fprintf(&b, "  ! %s keeps a member on this node, because no other node can take it\n", what)
		case m.Unmanaged && m.StaysWith == "":
			fmt.Fprintf(&b, "  ! %s has its data in a host path or driver volume, and stays on this node\n", what)
		case m.Volumes && !m.Unmanaged && slices.ContainsFunc(volumes, func(v volume.ProjectMove) bool { return v.Project == m.Project }):
			if m.StaysWith != "" {
				fmt.Fprintf(&b, "  ~ %s moves with service %s\n", what, m.StaysWith)
			} else if len(m.Folders) > 0 {
				fmt.Fprintf(&b, "  ~ %s moves with its volumes\n", what)
			}
		case m.StaysWith != "":
			fmt.Fprintf(&b, "  ! %s shares files with service %s, and stays on this node until that service moves\n", what, m.StaysWith)
		case m.Volumes:
			fmt.Fprintf(&b, "  ! %s has volumes on this node, so the drain will not complete without --move-volumes\n", what)
		case len(m.To) > 0:
			fmt.Fprintf(&b, "  ~ %s moves to %s%s\n", what, strings.Join(m.To, ", "), stay)
		case len(m.Stay) > 0:
			fmt.Fprintf(&b, "  - %s stops on this node%s\n", what, stay)
		default:
			fmt.Fprintf(&b, "  ! %s runs only on this node, and stays on it until another node can run it\n", what)
		}
		if m.Databases != "" {
			fmt.Fprintf(&b, "    ! its data outside volumes does not move with it: %s. Save it first with kontiki cp\n", m.Databases)
		}
		if len(m.Folders) > 0 {
			fmt.Fprintf(&b, "    ! its changes to %s do not move to another node; use a volume for data\n", strings.Join(m.Folders, ", "))
		}
	}
	for _, v := range volumes {
		fmt.Fprintln(&b, volume.RenderMove(v.Project, v.VolumeMove))
	}
	for _, job := range plan.Jobs {
		fmt.Fprintf(&b, "  ! job %s has a run on this node, so the drain will not complete until it finishes. To stop it: kontiki jobs cancel %s\n", job, strings.Replace(job, "/", " ", 1))
	}
	if len(plan.Moves) == 0 {
		b.WriteString("    no replicas to move\n")
	}
	b.WriteString("    no new replicas will be scheduled on this node\n")
	return b.String()
}

// await waits until the node is drained and prints its progress. Transient errors are ignored, because the node that is
// queried may be the node that is being drained.
func (d *drainCmd) await(ctx context.Context, c *client.Client, plan api.DrainPlan) (api.DrainPlan, error) {
	before, first := len(plan.Moves), plan.Node
	tick := time.NewTicker(d.pause)
	defer tick.Stop()
	for {
		now, err := c.DrainPlan(ctx, first)
		switch {
		case errs.CodeOf(err) == errs.NotFound:
			return now, err
		case err != nil: // retry at the next poll
		case now.Drain == fsm.NodeDrained, now.Drain != "" && onlyVolumes(now.Moves) && len(now.Jobs) == 0:
			return now, nil
		case now.Drain == "":
			return now, volume.DrainCancelled(first)
		case now.State == fsm.NodeLost:
			return now, errs.New(errs.Unavailable, "node %q is unreachable; the drain will resume when it reconnects", first).
				WithHint("start the node, or remove it permanently: kontiki peers remove %s", first)
		case len(now.Moves) != before:
			before = len(now.Moves)
			d.app.Say("%s left on node %s%s", cli.Count(before, "replica is", "replicas are"), first, remaining(now.Moves))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			d.app.Say("stopped waiting; the drain continues in the background\n  next: kontiki status")
			return now, &cli.ExitError{Code: cli.ExitInterrupted, Err: errors.New("interrupted")}
		}
	}
}

// onlyVolumes reports whether replicas remain and all of them are pinned by volumes, so that waiting is pointless.
func onlyVolumes(moves []api.DrainMove) bool {
	return len(moves) > 0 && !slices.ContainsFunc(moves, func(m api.DrainMove) bool {
		return !m.Volumes && (m.Role != api.RoleStandby || len(m.To) > 0 || m.NoPrimary)
	})
}

// remaining lists the first few projects or services in moves.
func remaining(moves []api.DrainMove) string {
	const limit = 5
	var names []string
	for _, m := range moves[:min(len(moves), limit)] {
		names = append(names, path.Join(m.Project, m.Service))
	}
	if len(names) == 0 {
		return ""
	}
	if len(moves) > limit {
		names = append(names, "…")
	}
	return ": " + strings.Join(names, ", ")
}

func newNodeUndrain(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "undrain <node>", Short: "Resume scheduling on a drained node", Args: cobra.ExactArgs(1),
		Long: `Resumes scheduling on a drained or draining node. Replicas without volumes move back to it, one application at a time, until the load is even.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			id := args[0]
			n, err := c.Undrain(ctx, id)
			if err != nil {
				return err
			}
			return a.Result(n, "node %s is %s\n  next: kontiki peers", id, n.Shown())
		}),
	}
}
