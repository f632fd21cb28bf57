//go:build faults

package systemtest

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
	if !inNamespace(t) {
		return
	}
	const period = 15 * time.Second
	o := separateHosts(t, 3)
	o.env = func(n *node) []string { return map[string][]string{"n1": {"KONTIKI_LABELS=disk=ssd"}}[n.name] }
	for _, engine := range o.engines {
		importImage(t, engine, "django")
	}
	importImage(t, o.engines[0], "postgres")
	importImage(t, o.engines[0], "redis")
	a := newApplication(t, startCluster(t, 3, o), o.engines, "django")
	query := func(sql string) (got string) {
		t.Helper()
		await(t, sql, time.Minute, func() (err error) {
			got, err = get(a.leader(t), host(a.project), "/sql?q="+url.QueryEscape(sql))
			return err
		})
		return got
	}
	deploy := func() {
		t.Helper()
		a.ends(t, a.start(t, "deploy", a.dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"), fsm.StatusActive)
	}
	a.edit(t, "compose.yaml", "", "  reports:\n"+djangoJobs)
	deploy()
	first := a.awaitRun(t, a.project, "tick", fsm.JobSucceeded)

	for i := range 5 {
		leader := a.leader(t)
		time.Sleep(time.Until(time.Now().Truncate(period).Add(period + time.Duration(i*i-1)*50*time.Millisecond))) // from just before the start to well after it
		leader.kill(t)
		t.Logf("killed %s at %s", leader.name, time.Now().Format("15:04:05.000"))
		a.leaderAmong(t, a.others(leader))
		leader.start(t)
		a.awaitReady(t, leader)
		a.awaitMembers(t)
	}
	end := fsm.Now()
	var rows int
	var runs []fsm.JobRun
	await(t, "a run after the last kill, and no unfinished run", 3*time.Minute, func() error {
		time.Sleep(time.Second) // leave the CPU to the application
		rows, _ = strconv.Atoi(query("SELECT count(*) FROM shop_order WHERE shipped_by = 'tick'"))
		job, err := a.client(t, a.leader(t)).Job(t.Context(), a.project, "tick")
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

	a.cli(t, "jobs", "run", a.project, "hold", "--detach")
	a.awaitRun(t, a.project, "hold", fsm.JobRunning)
	a.edit(t, "VERSION", "v1", "v2")
	deploy()
	query("INSERT INTO shop_order (shipped_by) VALUES ('go') RETURNING id")
	a.awaitRun(t, a.project, "hold", fsm.JobSucceeded)
	if out := a.cli(t, "jobs", "run", a.project, "hold"); !strings.Contains(out, "runs: v1 v2") {
		t.Errorf("the second run of hold printed:\n%s", out)
	}
}

// The only node, which is the leader, is killed at each fault point of a run. The job runs exactly once.
func TestJobRunsOnceAfterAKill(t *testing.T) {
	points := []string{"jobs.trigger.before", "jobs.trigger.after", "agent.job.claim.before", "agent.job.claim.after", "agent.job.started", "agent.job.report.before"}
	c := startCluster(t, 1, options{engines: machine, env: func(n *node) []string {
		actions := map[string]string{}
		for _, point := range points {
			actions[point] = "kill"
		}
		return n.faultEnv(t, actions)
	}})
	n := c.nodes[0]
	for _, point := range points {
		n.arm(t, point)
	}
	due := time.Now().UTC().Add(30 * time.Second)
	c.ends(t, c.image(t, "shop", appImage(t, "one"), api.Spec{Health: quick(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}},
		Jobs: []fsm.JobSpec{{Name: "once", Command: []string{"append", "/data/log", "ran"}, Schedules: []fsm.JobSchedule{{Cron: due.Format("5 4 15 2 1 *")}}}}}), fsm.StatusActive)
	for _, point := range points {
		n.awaitEnd(t, time.Minute)
		n.awaitFired(t, point)
		n.start(t)
	}
	c.awaitReady(t, n)
	c.awaitRun(t, "shop", "once", fsm.JobSucceeded)
	c.serves(t, host("shop"), "/read?path=/data/log", "ran\n")
	if job, err := c.client(t).Job(t.Context(), "shop", "once"); err != nil || slices.ContainsFunc(job.Runs, func(r fsm.JobRun) bool { return r.Number > 1 }) {
		t.Errorf("the runs are %+v: %v", job.Runs, err)
	}
}

// A restored cluster has the jobs, their images, their history and the volumes that only they use.
func TestJobsSurviveARestore(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	o := separateHosts(t, 1)
	c := startCluster(t, 1, o)
	a := &application{cluster: c, project: "shop", dir: t.TempDir(), engines: o.engines, ca: c.nodes[0].data("tls", "ca.crt")}
	program, err := os.ReadFile(dockertest.App(t))
	if err == nil {
		err = os.WriteFile(filepath.Join(a.dir, "app"), program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.edit(t, "Dockerfile", "", "FROM scratch\nCOPY app /app\nENTRYPOINT [\"/app\"]\n")
	a.edit(t, "compose.yaml", "", `
services:
  web: {build: ., ports: ["8080:8080"]}
jobs:
  save: {build: ., command: append /data/log saved, volumes: ["data:/data"], triggers: {manual: true}}
  show: {build: ., command: cat /data/log, volumes: ["data:/data"], triggers: {manual: true}}
volumes: {data: {}}
`)
	a.ends(t, a.start(t, "deploy", a.dir, "--file", "compose.yaml"), fsm.StatusActive)
	a.cli(t, "jobs", "run", a.project, "save")
	dir := runDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.cli(t, "backup", file, "--volumes", "--recipient", a.cli(t, "backup", "key", key))
	a.nodes[0].stop(t)
	a.restore(t, file, key, nil)
	a.awaitRun(t, a.project, "save", fsm.JobSucceeded)
	if out := a.cli(t, "jobs", "run", a.project, "show"); !strings.Contains(out, "show | saved") {
		t.Errorf("the restored job printed:\n%s", out)
	}
}
