//go:build faults

package compose

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// djangoJobs are added to the compose file. Each run of tick inserts a row. hold keeps one database connection open until
// the test lets it finish, and then writes to a volume that only jobs use.
const djangoJobs = `
jobs:
  tick:
    build: .
    environment: &env
      DATABASE_PASSWORD: ${POSTGRES_PASSWORD:?}
      CELERY_BROKER_URL: redis://redis:6379/0
    depends_on: [db]
    command: [python3, -m, django, shell, -c, "from shop.models import Order; Order.objects.create(shipped_by='tick')"]
    triggers:
      schedule:
        - {cron: "*/15 * * * * *", timezone: Europe/Berlin, concurrency: queue}
  hold:
    build: .
    user: root
    environment: *env
    volumes: ["reports:/reports", "./VERSION:/mounted:ro"]
    command:
      - python3
      - -m
      - django
      - shell
      - -c
      - |
        import socket, time
        from shop.models import Order
        while not Order.objects.filter(shipped_by="go").exists(): time.sleep(0.5)
        socket.create_connection(("web", 8000)).close()
        open("/reports/log", "a").write(open("/mounted").read().strip() + " ")
        print("runs:", open("/reports/log").read())
    triggers: {manual: true}
`

// A scheduled job of the Django application runs exactly once per period while the leader is killed five times, each time
// when a run is due. Another job keeps running during a redeploy.
func TestDjangoJobRunsOncePerPeriod(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const period = 15 * time.Second
	o := harness.SeparateHosts(t, 3)
	o.Env = func(n *harness.Node) []string { return map[string][]string{"n1": {"KONTIKI_LABELS=disk=ssd"}}[n.Name] }
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, "django")
	}
	harness.ImportImage(t, o.Engines[0], "postgres")
	harness.ImportImage(t, o.Engines[0], "redis")
	a := harness.NewApplication(t, harness.StartCluster(t, 3, o), o.Engines, "django")
	query := func(sql string) (got string) {
		t.Helper()
		harness.Await(t, sql, time.Minute, func() (err error) {
			got, err = harness.Get(a.Leader(t), harness.Host(a.Project), "/sql?q="+url.QueryEscape(sql))
			return err
		})
		return got
	}
	deploy := func() {
		t.Helper()
		a.AwaitStatus(t, a.Start(t, "deploy", a.Dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"), fsm.StatusActive)
	}
	a.Edit(t, "compose.yaml", "", "  reports:\n"+djangoJobs)
	deploy()
	first := a.AwaitRun(t, a.Project, "tick", fsm.JobSucceeded)

	for i := range 5 {
		leader := a.Leader(t)
		time.Sleep(time.Until(time.Now().Truncate(period).Add(period + time.Duration(i*i-1)*50*time.Millisecond))) // from just before the start to well after it
		leader.Kill(t)
		t.Logf("killed %s at %s", leader.Name, time.Now().Format("15:04:05.000"))
		a.LeaderAmong(t, a.Others(leader))
		leader.Start(t)
		a.AwaitReady(t, leader)
		a.AwaitMembers(t)
	}
	end := fsm.Now()
	var rows int
	var runs []fsm.JobRun
	harness.Await(t, "a run after the last kill, and no unfinished run", 3*time.Minute, func() error {
		time.Sleep(time.Second) // leave the CPU to the application
		rows, _ = strconv.Atoi(query("SELECT count(*) FROM shop_order WHERE shipped_by = 'tick'"))
		job, err := a.Client(t, a.Leader(t)).Job(t.Context(), a.Project, "tick")
		if runs = job.Runs; err != nil || runs[0].ScheduledAt < end || !runs[0].Finished() || uint64(rows) != runs[0].Number {
			return fmt.Errorf("%d rows, and the runs are %+v: %v", rows, runs, err)
		}
		return nil
	})
	for _, r := range runs {
		if due := first.ScheduledAt.Std().Add(time.Duration(r.Number-first.Number) * period); r.Status != fsm.JobSucceeded || !r.ScheduledAt.Std().Equal(due) {
			t.Errorf("want a successful run at %s, got %+v", due, r)
		}
	}
	t.Logf("%d periods, %d rows", runs[0].Number, rows)

	a.CLI(t, "jobs", "run", a.Project, "hold", "--detach")
	defer func() {
		if t.Failed() {
			t.Logf("hold printed:\n%s", a.CLI(t, "jobs", "logs", a.Project, "hold"))
		}
	}()
	a.AwaitRun(t, a.Project, "hold", fsm.JobRunning)
	a.Edit(t, "VERSION", "v1", "v2")
	deploy()
	query("INSERT INTO shop_order (shipped_by) VALUES ('go') RETURNING id")
	a.AwaitRun(t, a.Project, "hold", fsm.JobSucceeded)
	if out := a.CLI(t, "jobs", "run", a.Project, "hold"); !strings.Contains(out, "runs: v1 v2") {
		t.Errorf("the second run of hold printed:\n%s", out)
	}
}

// The only node, which is the leader, is killed at each fault point of a run. The job runs exactly once.
func TestJobRunsOnceAfterAKill(t *testing.T) {
	points := []string{"jobs.trigger.before", "jobs.trigger.after", "agent.job.claim.before", "agent.job.claim.after", "agent.job.started", "agent.job.report.before"}
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine, Env: func(n *harness.Node) []string {
		actions := map[string]string{}
		for _, point := range points {
			actions[point] = "kill"
		}
		return n.FaultEnv(t, actions)
	}})
	n := c.Nodes[0]
	for _, point := range points {
		n.Arm(t, point)
	}
	due := time.Now().UTC().Add(30 * time.Second)
	c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "one"), api.Spec{Health: harness.QuickHealthCheck(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}},
		Jobs: []fsm.JobSpec{{Name: "once", Command: []string{"append", "/data/log", "ran"}, Schedules: []fsm.JobSchedule{{Cron: due.Format("5 4 15 2 1 *")}}}}}), fsm.StatusActive)
	for _, point := range points {
		n.AwaitEnd(t, time.Minute)
		n.AwaitFired(t, point)
		n.Start(t)
	}
	c.AwaitReady(t, n)
	c.AwaitRun(t, "shop", "once", fsm.JobSucceeded)
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/data/log", "ran\n")
	if job, err := c.Client(t).Job(t.Context(), "shop", "once"); err != nil || slices.ContainsFunc(job.Runs, func(r fsm.JobRun) bool { return r.Number > 1 }) {
		t.Errorf("the runs are %+v: %v", job.Runs, err)
	}
}

// A restored cluster has the jobs, their images, their history and the volumes that only they use.
func TestJobsSurviveARestore(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	c := harness.StartCluster(t, 1, o)
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	program, err := os.ReadFile(dockertest.App(t))
	if err == nil {
		err = os.WriteFile(filepath.Join(a.Dir, "app"), program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.Edit(t, "Dockerfile", "", "FROM scratch\nCOPY app /app\nENTRYPOINT [\"/app\"]\n")
	a.Edit(t, "compose.yaml", "", `
services:
  web: {build: ., ports: ["8080:8080"]}
jobs:
  save: {build: ., command: append /data/log saved, volumes: ["data:/data"], triggers: {manual: true}}
  show: {build: ., command: cat /data/log, volumes: ["data:/data"], triggers: {manual: true}}
volumes: {data: {}}
`)
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir, "--file", "compose.yaml"), fsm.StatusActive)
	a.CLI(t, "jobs", "run", a.Project, "save")
	dir := harness.RunDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.CLI(t, "backup", file, "--volumes", "--recipient", a.CLI(t, "backup", "key", key))
	a.Nodes[0].Stop(t)
	a.Restore(t, file, key, nil)
	a.AwaitRun(t, a.Project, "save", fsm.JobSucceeded)
	if out := a.CLI(t, "jobs", "run", a.Project, "show"); !strings.Contains(out, "show | saved") {
		t.Errorf("the restored job printed:\n%s", out)
	}
}
