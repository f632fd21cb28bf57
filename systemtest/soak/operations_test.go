package soak

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// operation is something that a user does to an application. It runs commands, and tells the model what they should change.
type operation struct {
	name    string
	weight  int
	applies func(*application) bool
	run     func(*run, *application)
	routes  []string // the mutating routes that it calls
	// ownFault is set if the operation includes a fault, so that the step gets no random one.
	ownFault bool
}

const (
	projectRoute  = " /api/projects/:project"
	deployRoute   = "POST" + projectRoute + "/deployments"
	rollbackRoute = "POST" + projectRoute + "/rollback"
	deleteRoute   = "DELETE" + projectRoute
	snapshotRoute = "POST" + projectRoute + "/snapshots"
	restoreRoute  = snapshotRoute + "/:number/restore"
	volumesRoute  = "POST" + projectRoute + "/volumes"
	trashRoute    = "POST" + projectRoute + "/trash"
)

func always(*application) bool       { return true }
func running(a *application) bool    { return !a.live.stopped }
func stopped(a *application) bool    { return a.live.stopped }
func composed(a *application) bool   { return running(a) && a.name == shop }
func single(a *application) bool     { return !a.live.replicated() }
func runsOnce(a *application) bool   { return running(a) && single(a) }
func leased(a *application) bool     { return runsOnce(a) && a.live.failover }
func notLeased(a *application) bool  { return runsOnce(a) && !a.live.failover }
func hasUploads(a *application) bool { return a.stores[uploads] != nil }
func unmounted(a *application) bool  { return a.stores[archive] != nil && !a.live.archive }
func redeployed(a *application) bool { return len(a.deployments) > 1 }

var operations = []operation{
	{name: "deploy", weight: 8, applies: always, run: deployCode, routes: []string{deployRoute}},
	{name: "edit services or volumes", weight: 10, applies: always, run: editSource, routes: []string{deployRoute}},
	{name: "failing deploy", weight: 6, applies: running, run: deployFailing, routes: []string{deployRoute}},
	{name: "deploy that fails requests", weight: 2, applies: running, run: deployBroken, routes: []string{deployRoute, rollbackRoute}},
	{name: "cancel a deployment", weight: 3, applies: running, run: cancelDeployment, routes: []string{"POST /api/deployments/:id/cancel"}},
	{name: "change a variable", weight: 5, applies: running, run: changeVariable, routes: []string{"PATCH" + projectRoute + "/env", rollbackRoute}},
	{name: "scale", weight: 8, applies: composed, run: scale, routes: []string{"PATCH" + projectRoute + "/services"}},
	{name: "restart", weight: 4, applies: running, run: restart, routes: []string{"POST" + projectRoute + "/restart"}},
	{name: "stop", weight: 3, applies: running, run: stop, routes: []string{"POST" + projectRoute + "/stop"}},
	{name: "start", weight: 40, applies: stopped, run: start, routes: []string{"POST" + projectRoute + "/start"}},
	{name: "roll back", weight: 7, applies: redeployed, run: rollBack, routes: []string{rollbackRoute}},
	{name: "run a job", weight: 2, applies: func(a *application) bool { return running(a) && hasUploads(a) }, run: runJob, routes: []string{"POST" + projectRoute + "/jobs/:job/runs"}},
	{name: "maintain the cluster", weight: 2, applies: always, run: maintain, routes: []string{"POST /api/gc", "POST /api/monitoring/reconcile/trigger", "POST /api/secrets/rotate"}},

	{name: "snapshot", weight: 6, applies: always, run: snapshot, routes: []string{snapshotRoute}},
	{name: "delete a snapshot", weight: 2, applies: always, run: deleteSnapshot, routes: []string{"DELETE" + projectRoute + "/snapshots/:number"}},
	{name: "restore", weight: 9, applies: always, run: restoreSnapshot, routes: []string{restoreRoute}},
	{name: "cancel a restore", weight: 2, applies: running, run: cancelRestore, routes: []string{restoreRoute, volumesRoute + "/cancel-restore"}},
	{name: "export and import", weight: 3, applies: hasUploads, run: exportAndImport, routes: []string{snapshotRoute + "/:number/export", volumesRoute + "/import"}},
	{name: "move", weight: 9, applies: single, run: move, routes: []string{volumesRoute + "/move"}},
	{name: "cancel a move", weight: 2, applies: runsOnce, run: cancelMove, routes: []string{volumesRoute + "/move", "DELETE" + projectRoute + "/volumes/move"}},
	{name: "delete stale volumes", weight: 2, applies: always, run: deleteStale, routes: []string{volumesRoute + "/delete-stale"}},
	{name: "drain", weight: 4, applies: always, run: drain, routes: []string{"POST /api/cluster/peers/:id/drain", "POST /api/cluster/peers/:id/undrain"}},
	{name: "fail over manually", weight: 5, applies: notLeased, run: failOver, ownFault: true, routes: []string{"POST" + projectRoute + "/failover"}},
	{name: "fail over automatically", weight: 6, applies: leased, run: awaitFailover, ownFault: true},

	{name: "back up", weight: 3, applies: always, run: backUp, routes: []string{"POST /api/backup"}},
	{name: "restore from a backup", weight: 4, applies: always, run: restoreProject, routes: []string{deleteRoute, "POST" + projectRoute + "/restore"}},
	{name: "delete and undo", weight: 3, applies: always, run: deleteAndUndo, routes: []string{deleteRoute, trashRoute + "/:entry/export", trashRoute + "/restore"}},
	{name: "delete and start over", weight: 2, applies: always, run: deleteAndStartOver, routes: []string{deleteRoute, "DELETE" + projectRoute + "/trash/:entry"}},
	{name: "delete a volume", weight: 3, applies: unmounted, run: deleteVolume, routes: []string{volumesRoute + "/delete"}},
}

// longOperations run only in a soak test without a number of steps, so that the seed of TestSystemSoak keeps its steps.
var longOperations = []operation{
	{name: "promote", weight: 5, applies: func(a *application) bool { return running(a) && a.name == wiki }, run: promote,
		routes: []string{"POST" + projectRoute + "/promotions"}},
	{name: "roll back and keep the variables", weight: 4, applies: redeployed, run: rollBackCode, routes: []string{rollbackRoute}},
	{name: "start over and undo", weight: 3, applies: always, run: startOverAndUndo, routes: []string{deleteRoute, trashRoute + "/restore"}},
	{name: "delete and lose a volume", weight: 4, applies: runsOnce, run: deleteAndLoseVolume, ownFault: true,
		routes: []string{deleteRoute, trashRoute + "/restore", restoreRoute}},
}

// next returns the configuration that a deployment of the live source would have.
func (a *application) next() config {
	c := a.live
	c.greeting, c.stopped, c.web, c.workers = a.variable, false, max(c.web, 1), max(c.workers, 1)
	return c
}

// newCode is like next, with a new version of the code.
func (r *run) newCode(a *application) config {
	r.versions++
	c := a.next()
	c.version = r.versions
	return c
}

// edit returns a configuration with other volumes, database settings or failover settings. The last are not visible in a
// process, so they come with new code.
func (r *run) edit(a *application) config {
	c := a.next()
	switch kind := r.random.IntN(5); {
	case kind < 2 && a.stores[archive] != nil:
		c.archive = !c.archive
	case kind == 2:
		c.tuning++
	default:
		c = r.newCode(a)
		c.failover = !c.failover
	}
	return c
}

// change runs a command that makes a configuration live, and reports whether it did. After a failure, either the old or the
// new configuration must be running completely.
func (r *run) change(a *application, next config, format string, args ...any) bool {
	r.t.Helper()
	r.mayStop(a, a.changed(next)...)
	if !r.succeeded(r.kontiki(format, args...)) && !r.becameLive(a, next) {
		return false
	}
	r.setLive(a, next)
	return true
}

// becameLive waits until the live or the next configuration runs, and reports whether it is the next.
func (r *run) becameLive(a *application, next config) (live bool) {
	r.t.Helper()
	r.await(a.name+" runs the old or the new deployment", func() error {
		if err := r.projectIdle(a); err != nil {
			return err
		}
		// Without processes, an application is either stopped or still recovering.
		p, err := r.client().Project(r.ctx, a.name)
		matches := func(c config) bool {
			return r.runs(a, c) == nil && c.stopped == p.Stopped() && (c == config{}) == (p.Active == "")
		}
		if live = matches(next); !live && !matches(a.live) {
			return fmt.Errorf("the project is %+v (%v); old: %v; new: %v", p.Health, err, r.runs(a, a.live), r.runs(a, next))
		}
		return nil
	})
	return live
}

// deploy deploys a configuration from source, and reports whether it became live.
func (r *run) deploy(a *application, c config) bool {
	r.t.Helper()
	r.gather(a, c)
	if !r.change(a, c, "deploy %s --yes", r.writeSource(a, c)) {
		return false
	}
	r.remember(a)
	return true
}

// remember makes the live deployment a target for rollbacks.
func (r *run) remember(a *application) {
	if a.live.fail == "" {
		id := r.project(a).Active
		a.deployments[fetch(r, func(c *client.Client) (fsm.Deployment, error) { return c.Deployment(r.ctx, id) }).Number] = a.live
	}
}

func deployCode(r *run, a *application) { r.deploy(a, r.newCode(a)) }

func editSource(r *run, a *application) { r.deploy(a, r.edit(a)) }

// deployFailing deploys new code that cannot go live, sometimes with an edit. Only services with volumes may stop, and only if
// the build succeeds.
func deployFailing(r *run, a *application) {
	c := a.next()
	if r.chance(50) {
		c = r.edit(a)
	}
	c.version, c.fail = r.newCode(a).version, pick(r, []string{"build", "migration", "start", "start"})
	if a.name == notes {
		c.fail = "start"
	}
	for _, role := range a.changed(c) {
		if c.fail != "build" && len(a.services(a.live)[role].stores) > 0 {
			r.mayStop(a, role)
		}
	}
	r.gather(a, c)
	res := r.kontiki("deploy %s --yes", r.writeSource(a, c))
	if res.code != exitDeploymentFailed && r.succeeded(res) {
		r.t.Fatalf("the deployment should have failed, but %s", res)
	}
}

// deployBroken deploys code that passes its health checks and fails every request, and rolls back once the status says so.
func deployBroken(r *run, a *application) {
	c := r.newCode(a)
	if c.fail = "requests"; !r.deploy(a, c) {
		return
	}
	r.await("the status of "+a.name+" reports the failing requests", func() error {
		p, err := r.client().Project(r.ctx, a.name)
		if err == nil && p.Health.Status != fsm.HealthUnhealthy {
			err = fmt.Errorf("it is %s", p.Health.Status)
		}
		return err
	})
	for a.live.fail != "" {
		if targets := r.rollbackTargets(a); len(targets) > 0 {
			r.rollBackTo(a, targets[len(targets)-1], false)
			continue
		}
		c = r.newCode(a)
		c.fail, r.step.partial = "", true
		r.deploy(a, c)
	}
}

func cancelDeployment(r *run, a *application) {
	c := r.newCode(a)
	r.mayStop(a, a.changed(c)...)
	if res := r.kontiki("deploy %s --yes --detach", r.writeSource(a, c)); r.succeeded(res) {
		r.pause(8 * time.Second)
		r.step.partial = r.kontiki("cancel %s --yes", strings.TrimSpace(res.stdout)).code != 0 // the deployment may be live already
	}
	r.recover()
	if r.becameLive(a, c) {
		if !r.step.partial && r.step.failures == 0 {
			r.t.Fatal("the canceled deployment is live")
		}
		r.setLive(a, c)
		r.remember(a)
	}
}

// pause waits for a random time, so that the next command meets the previous one in any of its phases.
func (r *run) pause(limit time.Duration) {
	d := time.Duration(r.random.Int64N(int64(limit))).Round(100 * time.Millisecond)
	r.record("sleep %.1f", d.Seconds())
	_ = backoff.For(r.ctx, d) // after a violation, the next command ends the run
}

func changeVariable(r *run, a *application) {
	a.variable = fmt.Sprint("hello-", r.step.number)
	r.repeat(nil, "env set %s GREETING=%s", a.name, a.variable)
	if r.change(a, a.next(), "env apply %s --yes", a.name) {
		r.remember(a)
	}
}

func scale(r *run, a *application) {
	c := a.live
	c.web, c.workers = (c.web+r.random.IntN(2))%3+1, r.random.IntN(2)+1
	r.change(a, c, "scale %s web=%d worker=%d", a.name, c.web, c.workers)
}

func restart(r *run, a *application) {
	roles, selection := slices.Sorted(maps.Keys(a.services(a.live))), ""
	if role := pick(r, roles); a.name == shop && r.chance(70) || a.name == bank {
		roles, selection = []string{role}, role
	}
	r.mayStop(a, roles...)
	old := slices.DeleteFunc(r.processes.of(a), func(p process) bool { return !slices.Contains(roles, p.role) })
	if r.succeeded(r.kontiki("restart %s %s", a.name, selection)) {
		r.awaitEnd("the restart replaces the containers", func(p process) bool { return slices.Contains(old, p) })
	}
}

// awaitEnd waits until no process matches.
func (r *run) awaitEnd(what string, matches func(process) bool) {
	r.t.Helper()
	r.await(what, func() error {
		all := r.processes.list()
		if i := slices.IndexFunc(all, matches); i >= 0 {
			return fmt.Errorf("%s runs", all[i])
		}
		return nil
	})
}

func stop(r *run, a *application) {
	c := a.live
	c.stopped = true
	r.change(a, c, "stop %s --yes", a.name)
}

func start(r *run, a *application) {
	c := a.live
	c.stopped = false
	r.change(a, c, "start %s", a.name)
}

// rollbackTargets returns the numbers of the earlier deployments that are certain to be retained, oldest first.
func (r *run) rollbackTargets(a *application) (numbers []uint64) {
	const certain = 3 // by default, five are kept
	list := fetch(r, func(c *client.Client) ([]fsm.Deployment, error) {
		page, err := c.Deployments(r.ctx, client.Filter{Project: a.name, Status: fsm.StatusSuperseded, Limit: certain})
		return page.Items, err
	})
	for _, d := range slices.Backward(list) {
		if _, known := a.deployments[d.Number]; known {
			numbers = append(numbers, d.Number)
		}
	}
	return numbers
}

func rollBack(r *run, a *application) {
	if targets := r.rollbackTargets(a); r.possible(len(targets) > 0) {
		r.rollBackTo(a, pick(r, targets), false)
	}
}

// rollBackTo rolls back, which keeps the numbers of replicas, the failover setting and the added database.
func (r *run) rollBackTo(a *application, number uint64, keepVariables bool) {
	c := a.deployments[number]
	if keepVariables {
		c.greeting = a.variable
	}
	if keepVariables && a.name != shop && a.live.version != 0 { // kontiki.yaml sets these variables
		if c.tuning = a.live.tuning; a.name == notes {
			c.version, c.fail = a.live.version, a.live.fail
		}
	}
	c.web, c.workers, c.failover, c.database = a.live.web, a.live.workers, a.live.failover, a.live.database
	r.gather(a, c)
	if r.change(a, c, "rollback %s --to %d --keep-variables=%t --confirm-stateful --yes", a.name, number, keepVariables) {
		r.remember(a)
	}
}

// possible notes that an operation has nothing to act on, unless ok is true.
func (r *run) possible(ok bool) bool {
	r.step.partial = r.step.partial || !ok
	return ok
}

func runJob(r *run, a *application) { r.succeeded(r.kontiki("jobs run %s report", a.name)) }

func maintain(r *run, _ *application) {
	for _, line := range []string{"gc --yes", "reconcile", "secrets rotate --yes"} {
		r.succeeded(r.kontiki("%s", line))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.possible(r.step.routes["POST /api/gc"]) // gc calls it only if the leader has left something to collect
}
