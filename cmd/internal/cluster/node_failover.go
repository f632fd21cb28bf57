package cluster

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
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

type failoverCmd struct {
	app    *cli.App
	query  api.FailoverQuery
	yes    bool
	dryRun bool
}

// failoverStartTimeout is how long the command waits for the services to start after their volumes have been reassigned.
const failoverStartTimeout = 10 * time.Minute

func newNodeFailover(a *cli.App) *cobra.Command {
	f := &failoverCmd{app: a}
	c := &cobra.Command{
		Use: "failover <node> [project]", Short: "Restart a lost node's stateful services on other nodes, from snapshots", Args: cobra.RangeArgs(1, 2),
		Long: `Moves services with volumes from a lost node to other nodes, restoring each from its newest snapshot. Everything written after that snapshot
is lost, except the commits that PostgreSQL has archived. The command shows the age of each snapshot and asks for confirmation. If archived
commits cannot be replayed, the database starts without them, and the command exits with code 1 and shows how to recover them.

Make sure that the node's machine is off. A node that is only cut off from the cluster keeps running these services, unless they have
automatic failover. If the node returns, it stops them and keeps their data as stale volumes.

The command requires the viewer role on the cluster and the operator role on each project. If you interrupt it, the failovers that
have started continue.`,
		Example: "  kontiki node failover n2 --dry-run\n  kontiki node failover n2\n  kontiki node failover n2 db --to n3 --snapshot 12",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				if f.query.Project = args[1]; args[1] == "" {
					return cli.Usage("specify a project, or omit the argument to fail over all projects of the node", "the project is empty")
				}
			} else if f.query != (api.FailoverQuery{}) {
				return cli.Usage("add the project's name after the node", "--to and --snapshot require a project")
			}
			return f.run(c.Context(), args[0])
		},
	}
	c.Flags().StringVar(&f.query.To, "to", "", "`node` on which to start the services (default: one that has the snapshot)")
	c.Flags().Uint64Var(&f.query.Snapshot, "snapshot", 0, "`number` of the snapshot to start from (default: the newest)")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "show the plan and change nothing")
	c.Flags().BoolVar(&f.yes, "yes", false, "skip the prompt that asks whether the node is powered off")
	return c
}

func (f *failoverCmd) run(ctx context.Context, node string) error {
	c, err := f.app.Client()
	if err != nil {
		return err
	}
	plans, err := c.FailoverPlans(ctx, node, f.query)
	if err != nil {
		return err
	}
	if f.dryRun && f.app.JSON {
		return f.app.PrintJSON(plans)
	}
	f.app.Say("%s", renderFailover(node, plans.Items))
	if f.dryRun {
		return nil
	}
	if plans.Reachable {
		return errs.New(errs.Conflict, "node %s is still reachable, and a failover would lose recent writes", node).
			WithHint("to move the node's volumes without data loss, run kontiki node drain %s --move-volumes. If its Docker engine cannot be repaired, power the node off and try again", node)
	}
	var failed []error
	usable := slices.DeleteFunc(plans.Items, func(p fsm.FailoverPlan) bool {
		if p.Refused != nil {
			failed = append(failed, fmt.Errorf("project %s cannot fail over: %w", p.Project, p.Refused))
		}
		return p.Refused != nil
	})
	done := []fsm.Failover{}
	if len(usable) > 0 {
		loss := "Data written after these snapshots will be lost"
		if slices.ContainsFunc(usable, func(p fsm.FailoverPlan) bool { return len(p.RolledForward()) > 0 }) {
			loss += ", except for archived commits"
		}
		if err := f.app.Confirm(f.yes, fmt.Sprintf("%s. Is node %s powered off?", loss, node)); err != nil {
			return err
		}
		var failures []error
		done, failures = f.execute(ctx, c, usable, plans.Wait.Std())
		failed = append(failed, failures...)
	}
	for i := 1; i < len(failed) && ctx.Err() == nil; i++ { // only the first is printed as the command's error
		f.app.Notice("error: %s", failed[i])
	}
	if err := errors.Join(failed...); err != nil || !f.app.JSON {
		return err
	}
	return f.app.PrintJSON(done)
}

// execute starts all failovers and then waits for each. It continues after a failure.
func (f *failoverCmd) execute(ctx context.Context, c *client.Client, plans []fsm.FailoverPlan, lease time.Duration) (done []fsm.Failover, failed []error) {
	exact := !f.yes // whether the server must refuse a plan that has changed
	if lease > 0 {
		lease = lease.Truncate(time.Second) + 2*time.Second
		f.app.Notice("Waiting %s for the lost node's lease to expire, so that its services do not run twice", lease)
		if err := backoff.For(ctx, lease); err != nil {
			return nil, []error{err}
		}
		if f.yes {
			exact = f.useNewerSnapshots(ctx, c, plans) != nil
		}
	}
	var started []fsm.FailoverPlan
	ids := map[string]string{} // by project
	for _, p := range plans {
		in := api.StartFailover{From: p.From, To: p.To, Snapshot: p.Snapshot.Number, Confirm: p.From}
		if exact {
			in.PlanDigest = p.Digest
		}
		failover, err := c.StartFailover(ctx, p.Project, in)
		if err != nil {
			automatic := automaticFailover(ctx, c, p)
			if automatic == nil {
				failed = append(failed, fmt.Errorf("failover of project %s failed: %w", p.Project, err))
				continue
			}
			failover = *automatic
		}
		started, ids[p.Project] = append(started, p), failover.ID
	}
	for _, p := range started {
		result, err := f.await(ctx, c, p, ids[p.Project])
		if err != nil {
			if failed = append(failed, err); result.Phase != fsm.FailoverComplete {
				continue
			}
		}
		f.app.Say("Project %s failed over to node %s from snapshot %d", p.Project, result.To, result.Snapshot)
		for _, r := range result.Replays {
			if r.Error != "" {
				failed = append(failed, incompleteReplay(ctx, c, p, result, r))
			} else {
				f.app.Notice("Project %s: %s", p.Project, r.Result())
			}
		}
		done = append(done, result)
		if len(p.Remaining) > 0 {
			failed = append(failed, errs.New(errs.Conflict, "project %s still has volumes on node %s: %s", p.Project, p.From, strings.Join(p.Remaining, ", ")).
				WithHint("fail them over from their own snapshot: kontiki node failover %s %s", p.From, p.Project))
		}
	}
	return done, failed
}

// useNewerSnapshots replaces each plan for which a newer snapshot has become available. The server would take the old plan's
// snapshot for a deliberate choice, and replay no WAL on it.
func (f *failoverCmd) useNewerSnapshots(ctx context.Context, c *client.Client, plans []fsm.FailoverPlan) error {
	current, err := c.FailoverPlans(ctx, plans[0].From, f.query)
	for _, now := range current.Items {
		i := slices.IndexFunc(plans, func(p fsm.FailoverPlan) bool { return p.Project == now.Project })
		if i >= 0 && now.Refused == nil && now.Snapshot.Number > plans[i].Snapshot.Number {
			plans[i] = now
			f.app.Say("%s", renderFailover(now.From, plans[i:i+1]))
		}
	}
	return err
}

// incompleteReplay returns the error for a database that was not rolled forward to its last archived commit. Its hint has the
// command that recovers the later commits, with their time if the archive lists them.
func incompleteReplay(ctx context.Context, c *client.Client, plan fsm.FailoverPlan, f fsm.Failover, r fsm.Replay) error {
	var service string
	databases, _ := c.Databases(ctx, plan.Project) // the hint is less specific without them
	if i := slices.IndexFunc(databases.Items, func(d api.Database) bool { return d.Mode != "" && slices.Contains(d.Volumes, r.Volume) }); i >= 0 {
		service = databases.Items[i].Service
	}
	var until fsm.Time
	if status, err := c.DatabaseStatus(ctx, plan.Project, service); err == nil && status.Recovery != nil {
		for _, x := range status.Recovery.Ranges {
			if x.From < f.CreatedAt && x.Until > f.LostAfter(r.Volume) { // a later range has the data from after the failover
				until = max(until, x.Until)
			}
		}
	}
	return errs.New(errs.Conflict, "project %s failed over without its latest commits: %s", plan.Project, r.Result()).
		WithHint("%s", api.RecoverCommitsHint(plan.Project, service, until))
}

// automaticFailover returns the planned failover if the leader has started it in the meantime, or nil.
func automaticFailover(ctx context.Context, c *client.Client, plan fsm.FailoverPlan) *fsm.Failover {
	p, err := c.Project(ctx, plan.Project)
	if f := p.Failover; err == nil && f != nil && f.Automatic && f.From == plan.From && f.Snapshot == plan.Snapshot.Number && (f.Active() || f.Phase == fsm.FailoverComplete) {
		return f
	}
	return nil
}

// failoverStartAttempts is how often a service may fail to start before the command blames the services that stay down.
const failoverStartAttempts = 2

// leavesServicesDown reports whether some services of the project do not start after the failover, until a user acts.
func leavesServicesDown(ctx context.Context, c *client.Client, plan fsm.FailoverPlan) bool {
	if plan.Stopped || len(plan.Remaining) > 0 {
		return true
	}
	replicas, err := c.Replicas(ctx, plan.Project)
	return err == nil && slices.ContainsFunc(replicas.Items, func(r api.Replica) bool { return r.Health == fsm.HealthStopped })
}

// await waits until a project's volumes have been reassigned and its services run on the new node. If others stay down, a service
// that keeps failing to start is not awaited, because it may depend on them.
func (f *failoverCmd) await(ctx context.Context, c *client.Client, plan fsm.FailoverPlan, id string) (fsm.Failover, error) {
	f.app.Notice("Restoring snapshot %d of project %s", plan.Snapshot.Number, plan.Project)
	for {
		p, err := c.Project(ctx, plan.Project)
		if err != nil {
			return fsm.Failover{}, err
		}
		result := *cmp.Or(p.Failover, &fsm.Failover{ID: id, Error: "the project was deleted"})
		switch {
		case result.ID != id:
			return fsm.Failover{}, errs.New(errs.Conflict, "the result of the failover of project %s is unknown, because another one has started since", plan.Project).
				WithHint("check where its volumes are: kontiki volume list %s", plan.Project)
		case result.Active():
		case result.Phase != fsm.FailoverComplete:
			return result, errs.New(errs.Conflict, "project %s did not fail over: %s", plan.Project, result.Error).WithHint("nothing was changed; for details, run kontiki status %s", plan.Project)
		default:
			repairs, err := c.Repairs(ctx, client.RepairFilter{Project: plan.Project, Node: result.To, State: fsm.StepPending})
			starting := slices.DeleteFunc(repairs.Items, func(r fsm.Repair) bool { return r.Kind != fsm.RepairPlace })
			if err != nil || len(starting) == 0 {
				return result, err
			}
			if !slices.ContainsFunc(starting, func(r fsm.Repair) bool { return r.Attempt <= failoverStartAttempts }) && leavesServicesDown(ctx, c, plan) {
				return result, errs.New(errs.Timeout, "a service of project %s has not started on node %s, and may require one that is not running: %s", plan.Project, result.To, starting[0].Message).
					WithHint("Kontiki keeps retrying; for details, run kontiki status %s", plan.Project)
			}
			if time.Since(result.FinishedAt.Std()) > failoverStartTimeout {
				return result, errs.New(errs.Timeout, "the volumes of project %s were restored on node %s, but its services did not start in time", plan.Project, result.To).
					WithHint("for details, run kontiki status %s", plan.Project)
			}
		}
		if err := backoff.For(ctx, volume.SnapshotPoll); err != nil {
			return result, err
		}
	}
}

func renderFailover(node string, plans []fsm.FailoverPlan) string {
	if len(plans) == 0 {
		return fmt.Sprintf("Node %s has no volumes in use.", node)
	}
	lines := []string{fmt.Sprintf("Failover plan for node %s:", node)}
	for _, p := range plans {
		if p.Refused != nil {
			lines = append(lines, fmt.Sprintf("  ! %s cannot fail over: %s", p.Project, p.Refused.Message))
			continue
		}
		lines = append(lines, fmt.Sprintf("  ~ %s: restore %s on node %s from snapshot %d, created at %s (%s)", p.Project, strings.Join(p.Volumes, ", "), p.To,
			p.Snapshot.Number, p.Snapshot.Instant().Std().Local().Format(time.DateTime), cli.Age(p.Snapshot.Instant())))
		for _, name := range p.RolledForward() {
			lines = append(lines, "    ~ roll the database in volume "+name+" forward to its last archived commit")
		}
		if rest := slices.DeleteFunc(slices.Clone(p.Volumes), func(name string) bool { return slices.Contains(p.RolledForward(), name) }); len(rest) > 0 {
			lines = append(lines, "    ! later writes to "+strings.Join(rest, ", ")+" are lost")
		}
		for _, warning := range p.Warnings() {
			lines = append(lines, "    ! "+warning)
		}
	}
	return strings.Join(lines, "\n")
}

// FailoverRows returns the rows of a project's status about failover.
func FailoverRows(p api.Project, live *fsm.Deployment) (rows [][]string) {
	if live != nil && live.Spec.Failover.Enabled() {
		rows = append(rows, []string{"failover", "automatic, max_loss " + live.Spec.Failover.MaxLoss.Std().String() +
			"; without a quorum, services with volumes stop when their lease expires"})
	}
	f := p.Failover
	if f == nil {
		return rows
	}
	text := fmt.Sprintf("%s to %s from snapshot %d of %s, %s: %s", f.From, f.To, f.Snapshot, strings.Join(f.Volumes, ", "), cli.Age(f.CreatedAt), f.Phase)
	if f.Phase == fsm.FailoverComplete {
		text += "; " + f.Outcome(f.SnapshotAt.Std().Local().Format(time.DateTime))
	} else if f.Error != "" {
		text += ": " + f.Error
	}
	return append(rows, []string{"last failover", text})
}
