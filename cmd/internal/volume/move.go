package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// maxOutage is how long a command keeps following a move or restore while the API is unavailable.
const maxOutage = 2 * time.Minute

type volumeMoveCmd struct {
	app                 *cli.App
	request             api.MoveVolumes
	yes, detach, cancel bool
}

func newVolumeMove(a *cli.App) *cobra.Command {
	v := &volumeMoveCmd{app: a}
	c := &cobra.Command{
		Use: "move <project> [service]", Short: "Move a project's volumes and their services to another node", Args: cobra.RangeArgs(1, 2),
		Long: `Copies the volumes while their services run, stops the services, copies the remaining changes, and starts the services on the
other node. Services that share a volume move together. No write is lost. If the move fails, the services run on the old node again.

The old node keeps its data as a stale volume until you run kontiki volume delete-stale. If you interrupt the command, the move
continues.`,
		Example: "  kontiki volume move db --to n2\n  kontiki volume move shop postgres --to n2\n  kontiki volume move db --cancel",
		RunE: func(c *cobra.Command, args []string) error {
			v.request.Service = cmp.Or(args[1:]...)
			return v.run(c.Context(), args[0])
		},
	}
	c.Flags().StringVar(&v.request.To, "to", "", "the `node` to move to (default: the suitable node with the lowest load)")
	c.Flags().StringVar(&v.request.From, "from", "", "move only the volumes on this `node`")
	c.Flags().Var((*nameFlag)(&v.request.Volume), "volume", "move only the volume with this `name`")
	cli.AddYesFlag(c, &v.yes)
	c.Flags().BoolVar(&v.detach, "detach", false, "do not wait for the move to finish")
	c.Flags().BoolVar(&v.cancel, "cancel", false, "cancel the move that is in progress")
	return c
}

func (v *volumeMoveCmd) run(ctx context.Context, project string) error {
	if v.cancel && v.request != (api.MoveVolumes{}) {
		return cli.Usage("run: kontiki volume move "+project+" --cancel", "--cancel cannot be combined with --to, --from, --service or --volume")
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	if v.cancel {
		return v.cancelMove(ctx, c, project)
	}
	plan, err := c.MovePlan(ctx, project, v.request)
	if err != nil {
		return err
	}
	v.app.Say("Plan for project %s:\n%s", project, RenderMove(project, plan))
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Move the volumes of %s to node %s?", project, plan.To)); err != nil {
		return err
	}
	v.request.From, v.request.To = plan.From, plan.To
	move, err := c.MoveVolumes(ctx, project, v.request)
	if err == nil && !v.detach {
		move, err = followMove(ctx, v.app, c, project, move)
	}
	switch {
	case err != nil:
		return err
	case v.app.JSON:
		return v.app.PrintJSON(move)
	case v.detach:
		v.app.Say("Moving %s to node %s\n  next: kontiki volume list %s", strings.Join(move.Volumes, ", "), move.To, project)
	default:
		next := fmt.Sprintf("run kontiki volume delete-stale %s --node %s", project, move.From)
		volumes, err := c.Volumes(ctx, project)
		if err != nil || len(slices.DeleteFunc(volumes.Stale, func(s api.StaleVolume) bool { return s.Node != move.From })) > len(move.Volumes) {
			next = "review its stale volumes with kontiki volume list " + project // an earlier one may be the only copy of its data
		}
		v.app.Say("%s\n  next: to free the space on %s, %s", movedSummary(project, move), move.From, next)
	}
	return nil
}

func (v *volumeMoveCmd) cancelMove(ctx context.Context, c *client.Client, project string) error {
	if err := c.CancelMove(ctx, project); err != nil {
		return err
	}
	return v.app.Result(map[string]string{"canceled": project}, "Cancelled the move. The volumes stay on their node.\n  next: kontiki status %s", project)
}

// joinServices lists services. In a list of several, a single container's unnamed service gets the project's name.
func joinServices(project string, services []string) string {
	if i := slices.Index(services, ""); i >= 0 && len(services) > 1 {
		services = slices.Replace(slices.Clone(services), i, i+1, project)
	}
	return strings.Join(services, ", ")
}

// RenderMove returns the lines of a move's plan.
func RenderMove(project string, m api.VolumeMove) string {
	volumes := strings.Join(m.Volumes, ", ")
	if m.Total > 0 {
		volumes += " (" + cli.Size(m.Total) + ")"
	}
	text := fmt.Sprintf("  ~ move %s of %s from %s to %s", volumes, project, m.From, m.To)
	if len(m.Services) > 0 {
		text += fmt.Sprintf("\n  ! %s will be stopped during the final copy", cmp.Or(joinServices(project, m.Services), project))
	}
	if m.Warning != "" {
		text += "\n  ! " + m.Warning
	}
	return text + fmt.Sprintf("\n    the old copy of the data stays on %s until you delete it", m.From)
}

func movedSummary(project string, m api.VolumeMove) string {
	return fmt.Sprintf("Moved %s of %s from node %s to node %s", strings.Join(m.Volumes, ", "), project, m.From, m.To)
}

// moveProgress returns the percentage and the activity of a move in progress.
func moveProgress(m api.VolumeMove) (percent int, activity string) {
	span := func(from, to int) int {
		if m.Total == 0 {
			return from
		}
		return from + int(int64(to-from)*min(m.Done, m.Total)/m.Total)
	}
	switch {
	case m.Phase == fsm.RestoreCopying && m.Round == 1:
		return span(0, 35), "Reading the volumes on " + m.From
	case m.Phase == fsm.RestoreVerifying && m.Round == 1:
		return span(35, 70), "Copying to " + m.To
	case m.Phase == fsm.RestoreCopying, m.Phase == fsm.RestoreVerifying:
		return 65 + 5*m.Round, fmt.Sprintf("Copying recent changes (round %d)", m.Round)
	case m.Phase == fsm.RestoreSyncing:
		return 85, "Preparing the final copy"
	case m.Phase == fsm.RestoreStopping:
		return 90, "Stopping services on " + m.From
	case m.Phase == fsm.RestoreWriting:
		return 94, "Copying the last changes"
	}
	return 98, "Starting services on " + m.To
}

// followMove shows the progress of a move until its services run on the target. It returns an error if the move fails.
func followMove(ctx context.Context, a *cli.App, c *client.Client, project string, m api.VolumeMove) (api.VolumeMove, error) {
	bar, shown := a.NewBar(), ""
	defer bar.Clear()
	for answered := time.Now(); m.Active() && m.Error == ""; {
		percent, activity := moveProgress(m)
		if activity != shown {
			shown = activity
			bar.Clear()
			a.Notice("%s %3d %%  %s", cli.Clock(fsm.Now()), percent, activity)
		}
		if m.Done > 0 {
			activity += ": " + cli.Size(m.Done)
		}
		bar.Draw(percent, activity)
		if backoff.For(ctx, SnapshotPoll) != nil {
			bar.Clear()
			a.Notice("Stopped waiting. The move continues in the background.\n  to cancel it: kontiki volume move %s --cancel", project)
			return m, &cli.ExitError{Code: cli.ExitInterrupted, Err: errors.New("interrupted")}
		}
		switch volumes, err := c.Volumes(ctx, project); {
		case err == nil && (volumes.Move == nil || volumes.Move.ID != m.ID):
			return m, errs.New(errs.Conflict, "cannot report the result of the volume move: it has already ended, and another operation has started on the volumes").WithHint("see where the volumes are: kontiki volume list %s", project)
		case err == nil:
			m, answered = *volumes.Move, time.Now()
		case errs.CodeOf(err) == errs.NotFound, time.Since(answered) > maxOutage:
			return m, err
		}
	}
	switch m.Phase {
	case fsm.RestoreFailed:
		return m, errs.New(errs.Conflict, "the move failed: %s", m.Error).
			WithHint("the volumes and their services stay on node %[1]s; fix the cause and try again. If that node stays down, see: kontiki node failover %[1]s --dry-run", m.From)
	case api.MoveStarting:
		return m, errs.New(errs.Conflict, "the volumes were moved, but a service did not start on node %s: %s", m.To, m.Error).
			WithHint("the node keeps trying to start the service, and a large database may still be recovering. Check kontiki status %[1]s, or move each service back, such as with kontiki volume move %[1]s --volume %[4]s --from %[2]s --to %[3]s", project, m.To, m.From, m.Volumes[0])
	}
	return m, nil
}

// DescribeMove summarizes a move that is in progress or has failed.
func DescribeMove(m api.VolumeMove) string {
	text := fmt.Sprintf("%s from %s to %s: %s", strings.Join(m.Volumes, ", "), m.From, m.To, m.Phase)
	if percent, _ := moveProgress(m); m.Active() {
		text += fmt.Sprintf(" (%d%%)", percent)
	}
	return strings.TrimSuffix(text+": "+cli.Visible(m.Error), ": ")
}

// ProjectMove is a planned move of a project's volumes off a node that is being drained.
type ProjectMove struct {
	Project string
	api.VolumeMove
}

// PlanMoves plans a move for each project that has volumes on a node. It fails if volumes that keep the node from being
// drained cannot move.
func PlanMoves(ctx context.Context, a *cli.App, c *client.Client, plan api.DrainPlan) (moves []ProjectMove, err error) {
	volumes, err := oneVolumePerProject(ctx, c, plan.Node)
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		if now, err := c.Volumes(ctx, v.Project); err == nil && now.Move.Active() && now.Move.From == plan.Node { // an interrupted drain has started it
			moves = slices.Insert(moves, 0, ProjectMove{v.Project, *now.Move})
			continue
		}
		switch move, err := c.MovePlan(ctx, v.Project, api.MoveVolumes{From: plan.Node}); {
		case err == nil:
			moves = append(moves, ProjectMove{v.Project, move})
		case needsMove(plan, v.Project):
			return nil, fmt.Errorf("cannot move the volumes of project %s: %w", v.Project, err)
		case errs.CodeOf(err) != errs.NotFound: // not found means that the node has only a former replica's volumes
			a.Notice("warning: cannot move the volumes of project %s, so they stay on the node: %v", v.Project, err)
		}
	}
	return moves, nil
}

// CheckMoved fails if a drained node has current volumes, other than those that the plan lists as staying. The next step
// may be to replace the node's disk.
func CheckMoved(ctx context.Context, c *client.Client, plan api.DrainPlan) error {
	ctx = client.WithConsistentReads(ctx)
	volumes, err := oneVolumePerProject(ctx, c, plan.Node)
	if err != nil {
		return fmt.Errorf("cannot check that node %s has no volumes left: %w", plan.Node, err)
	}
	var left []string
	reason := ""
	for _, v := range volumes {
		stays := slices.ContainsFunc(plan.Moves, func(d api.DrainMove) bool { return d.Project == v.Project && (d.Role != "" || d.Unmanaged) })
		switch _, err := c.MovePlan(ctx, v.Project, api.MoveVolumes{From: plan.Node}); {
		case err == nil:
			left = append(left, v.Project)
		case errs.CodeOf(err) != errs.NotFound && (!stays || errs.Transient(err) || needsMove(plan, v.Project)):
			left, reason = append(left, v.Project), cmp.Or(reason, ": "+err.Error())
		}
	}
	if len(left) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "node %s still has volumes of %s%s", plan.Node, cli.FirstNames(left), reason).
		WithHint("run this command again when they can move. Otherwise keep the node's disk, or save them with kontiki volume export")
}

// needsMove reports whether a project's volumes keep the node from being drained.
func needsMove(plan api.DrainPlan, project string) bool {
	return slices.ContainsFunc(plan.Moves, func(d api.DrainMove) bool { return d.Project == project && d.Volumes && !d.Unmanaged })
}

// oneVolumePerProject returns a volume of each project that has any on a node.
func oneVolumePerProject(ctx context.Context, c *client.Client, node string) ([]api.Volume, error) {
	volumes, err := c.AllVolumes(ctx)
	onNode := slices.DeleteFunc(volumes.Items, func(v api.Volume) bool { return v.Node != node })
	return slices.CompactFunc(onNode, func(a, b api.Volume) bool { return a.Project == b.Project }), err
}

// MoveAll runs the moves of a drain, one at a time. It starts no further move once the node is undrained.
func MoveAll(ctx context.Context, a *cli.App, c *client.Client, moves []ProjectMove) error {
	for _, m := range moves {
		if plan, err := c.DrainPlan(client.WithConsistentReads(ctx), m.From); err != nil {
			return err
		} else if plan.Drain == "" {
			return DrainCancelled(m.From)
		}
		a.Notice("Moving the volumes of %s to node %s", m.Project, m.To)
		move, err := m.VolumeMove, error(nil)
		if move.ID == "" { // a planned move has no ID
			move, err = c.MoveVolumes(ctx, m.Project, api.MoveVolumes{From: m.From, To: m.To})
		}
		if err == nil {
			move, err = followMove(ctx, a, c, m.Project, move)
		}
		if err != nil {
			return err
		}
		a.Say("%s", movedSummary(m.Project, move))
	}
	return nil
}

// DrainCancelled returns the error of a drain whose node was undrained.
func DrainCancelled(node string) error {
	return errs.New(errs.Conflict, "the drain was cancelled: node %q was undrained", node).WithHint("check the nodes: kontiki peers")
}
