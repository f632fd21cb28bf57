//go:build faults

package systemtest

import (
	"fmt"
	"testing"
	"time"

	"kontiki/fsm"
)

// serviceScenario is a scenario with a Compose application. The executor is the first node, which receives the
// deployments and runs the database.
type serviceScenario struct {
	name   string
	steps  func(l *ledger, t *testing.T, f fault)
	points []string
	stops  bool // the database is replaced
}

var serviceScenarios = []serviceScenario{
	{name: "redeploy", steps: (*ledger).release, points: []string{"agent.declare.before", "agent.declare.after", "agent.task.report.before",
		"agent.task.report.after", "agent.task.started", "agent.task.finished", "network.commit.before", "network.commit.after", "docker.files.before",
		"docker.files.after", "docker.create.after", "docker.start.after", "agent.health_check.after", "agent.retire.before", "reconcile.commit.after"}},
	{name: "failing migration", steps: (*ledger).failMigration, points: []string{"agent.task.stop.before", "agent.task.stop.after"}},
	{name: "rollback", steps: (*ledger).rollBack, points: []string{"docker.files.after"}},
	{name: "changed database", steps: (*ledger).replaceDatabase, stops: true, points: []string{"agent.container.stop.before", "agent.container.stop.after"}},
}

// networkStartPoints are reached when the cluster's first Compose application starts the project network.
var networkStartPoints = []string{"docker.network.before", "docker.network.after", "network.commit.after", "docker.create.after"}

// failMigration deploys a version whose migration fails.
func (l *ledger) failMigration(t *testing.T, f fault) {
	f.arm()
	p, _ := l.start(t, f.via, "crash 7 cannot migrate to")
	d := f.during(t, p)
	wantStatus(t, d, fsm.StatusFailed)
	wantText(t, fmt.Sprint(d.Failure.LogTail), "cannot migrate to")
}

// replaceDatabase deploys a version that also changes the service with the volume. That service stops first, so users pause.
func (l *ledger) replaceDatabase(t *testing.T, f fault) {
	l.variables["DB_VERSION"] += "+"
	users := l.users
	users.rest(t)
	l.users = nil
	l.release(t, f)
	l.users = users
}

// The node that deploys a Compose application is killed at each fault point of services, migrations, mounted files and the
// project network. No request fails, each migration runs once, the database keeps running, and nothing is left over.
func TestKillExecutorAtServiceFaultPoints(t *testing.T) {
	if inNamespace(t) {
		killAtServicePoints(t, func(string) string { return "kill" }, killExecutor)
	}
}

// The same, but the leader is killed while that node is at the fault point.
func TestKillLeaderAtServiceFaultPoints(t *testing.T) {
	if inNamespace(t) {
		killAtServicePoints(t, killOrHold, killLeader)
	}
}

func killAtServicePoints(t *testing.T, action func(point string) string, inject injector) {
	actions := map[string]string{}
	for _, point := range allPoints(t) {
		actions[point] = action(point)
	}
	c, _ := startHosts(t, options{env: func(n *node) []string { return n.faultEnv(t, actions) }})
	executor := c.nodes[0]
	try := func(name, point string, steps func(t *testing.T, f fault)) {
		if !t.Run(name+"/"+point, func(t *testing.T) {
			c.depose(t, executor)
			f := inject(t, &testbed{cluster: c.cluster}, executor, point)
			f.via = executor
			steps(t, f)
			c.awaitMembers(t)
			c.awaitEqual(t)
		}) {
			t.FailNow() // later cases would start from a broken cluster
		}
	}

	l := newLedger(c, "ledger", executor)
	l.release(t, noFault(executor))
	l.check(t)
	l.users = probe(t, c.cluster, l.project, 2, 50*time.Millisecond)
	l.users.allow(l.version)
	for _, s := range serviceScenarios {
		for _, point := range s.points {
			try(s.name, point, func(t *testing.T, f fault) {
				_, before := l.instance(t, "db")
				s.steps(l, t, f)
				l.check(t)
				if _, after := l.instance(t, "db"); (after != before) != s.stops {
					t.Errorf("the database's process was %s and is %s", before, after)
				}
			})
		}
	}

	l.users.stop()
	for i, point := range networkStartPoints {
		try("first deployment", point, func(t *testing.T, f fault) {
			l.delete(t)
			l = newLedger(c, fmt.Sprint("ledger-", i), executor)
			l.release(t, f)
			l.check(t)
		})
	}
	l.delete(t)
}

// delete deletes the cluster's only project, and waits until its containers and the project network are gone.
func (l *ledger) delete(t *testing.T) {
	t.Helper()
	if err := l.client(t).DeleteProject(t.Context(), l.project); err != nil {
		t.Fatal(err)
	}
	for i := range l.nodes {
		l.awaitClean(t, i)
	}
}
