//go:build faults

package compose

import (
	"fmt"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// serviceScenario is a scenario with a Compose application. The executor is the first node, which receives the
// deployments and runs the database.
type serviceScenario struct {
	name   string
	steps  func(t *testing.T, l *harness.Ledger, f harness.Fault)
	points []string
	stops  bool // the database is replaced
}

var serviceScenarios = []serviceScenario{
	{name: "redeploy", steps: redeployLedger, points: []string{"agent.declare.before", "agent.declare.after", "agent.task.report.before",
		"agent.task.report.after", "agent.task.started", "agent.task.finished", "network.commit.before", "network.commit.after", "docker.files.before",
		"docker.files.after", "docker.create.after", "docker.start.after", "agent.health_check.after", "agent.retire.before", "reconcile.commit.after"}},
	{name: "failing migration", steps: failMigration, points: []string{"agent.task.stop.before", "agent.task.stop.after"}},
	{name: "rollback", steps: rollBack, points: []string{"docker.files.after"}},
	{name: "changed database", steps: replaceDatabase, stops: true, points: []string{"agent.container.stop.before", "agent.container.stop.after"}},
}

// networkStartPoints are reached when the cluster's first Compose application starts the project network.
var networkStartPoints = []string{"docker.network.before", "docker.network.after", "network.commit.after", "docker.create.after"}

func redeployLedger(t *testing.T, l *harness.Ledger, f harness.Fault) { l.Release(t, f) }

// failMigration deploys a version whose migration fails.
func failMigration(t *testing.T, l *harness.Ledger, f harness.Fault) {
	f.Arm()
	p, _ := l.Start(t, f.Via, "crash 7 cannot migrate to")
	d := f.During(t, p)
	harness.WantStatus(t, d, fsm.StatusFailed)
	harness.WantText(t, fmt.Sprint(d.Failure.LogTail), "cannot migrate to")
}

// replaceDatabase deploys a version that also changes the service with the volume. That service stops first, so users pause.
func replaceDatabase(t *testing.T, l *harness.Ledger, f harness.Fault) {
	l.Variables["DB_VERSION"] += "+"
	users := l.Users
	users.Rest(t)
	l.Users = nil
	l.Release(t, f)
	l.Users = users
}

// The node that deploys a Compose application is killed at each fault point of services, migrations, mounted files and the
// project network. No request fails, each migration runs once, the database keeps running, and nothing is left over.
func TestKillExecutorAtServiceFaultPoints(t *testing.T) {
	if harness.InNamespace(t) {
		killAtServicePoints(t, func(string) string { return "kill" }, harness.KillExecutor)
	}
}

// The same, but the leader is killed while that node is at the fault point.
func TestKillLeaderAtServiceFaultPoints(t *testing.T) {
	if harness.InNamespace(t) {
		killAtServicePoints(t, harness.KillOrHold, harness.KillLeader)
	}
}

func killAtServicePoints(t *testing.T, action func(point string) string, inject harness.Injector) {
	actions := map[string]string{}
	for _, point := range harness.AllPoints(t) {
		actions[point] = action(point)
	}
	c, _ := harness.StartHosts(t, harness.Options{Env: func(n *harness.Node) []string { return n.FaultEnv(t, actions) }})
	executor := c.Nodes[0]
	try := func(name, point string, steps func(t *testing.T, f harness.Fault)) {
		if !t.Run(name+"/"+point, func(t *testing.T) {
			c.Depose(t, executor)
			f := inject(t, c.Cluster, executor, point)
			f.Via = executor
			steps(t, f)
			c.AwaitMembers(t)
			c.AwaitEqual(t)
		}) {
			t.FailNow() // later cases would start from a broken cluster
		}
	}

	l := harness.NewLedger(c, "ledger", executor)
	l.Release(t, harness.NoFault(executor))
	l.Check(t)
	l.Users = harness.Probe(t, c.Cluster, l.Project, 2, 50*time.Millisecond)
	l.Users.Allow(l.Version)
	for _, s := range serviceScenarios {
		for _, point := range s.points {
			try(s.name, point, func(t *testing.T, f harness.Fault) {
				_, before := l.Instance(t, "db")
				s.steps(t, l, f)
				l.Check(t)
				if _, after := l.Instance(t, "db"); (after != before) != s.stops {
					t.Errorf("the database's process was %s and is %s", before, after)
				}
			})
		}
	}

	l.Users.Stop()
	for i, point := range networkStartPoints {
		try("first deployment", point, func(t *testing.T, f harness.Fault) {
			deleteLedger(t, l)
			l = harness.NewLedger(c, fmt.Sprint("ledger-", i), executor)
			l.Release(t, f)
			l.Check(t)
		})
	}
	deleteLedger(t, l)
}

// deleteLedger deletes the cluster's only project, and waits until its containers and the project network are gone.
func deleteLedger(t *testing.T, l *harness.Ledger) {
	t.Helper()
	if err := l.Client(t).DeleteProject(t.Context(), l.Project); err != nil {
		t.Fatal(err)
	}
	for i := range l.Nodes {
		awaitClean(t, l.LinkedCluster, i)
	}
}
