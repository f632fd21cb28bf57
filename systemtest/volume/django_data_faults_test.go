//go:build faults

package volume

import (
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// Django and PostgreSQL, with default settings and a pg_isready check, go through ten snapshots under load without a restart or a
// failed request. They then have the right data after a failover, a move and a restore of the cluster.
func TestDjangoKeepsItsData(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const ssd = "KONTIKI_LABELS=disk=ssd"
	o := harness.SeparateHosts(t, 3)
	o.Env = func(*harness.Node) []string { return []string{ssd} }
	for _, engine := range o.Engines {
		for _, image := range []string{"django", "postgres", "redis"} {
			harness.ImportImage(t, engine, image)
		}
	}
	a := harness.NewApplication(t, harness.StartCluster(t, 3, o), o.Engines, "django")
	a.Edit(t, "compose.yaml", "disk != ssd", "disk == ssd")
	site, through := harness.Host(a.Project), a.Nodes[0]
	query := func(sql string) (got string) {
		t.Helper()
		harness.Await(t, sql, 2*time.Minute, func() (err error) {
			if got, err = harness.Get(through, site, "/sql?q="+url.QueryEscape(sql)); err != nil {
				time.Sleep(200 * time.Millisecond) // leave the CPU to the application
			}
			return err
		})
		return got
	}
	const checksum = "SELECT concat(count(*), ' ', md5(string_agg(id::text, ' ' ORDER BY id))) FROM shop_order"
	order := func() string {
		t.Helper()
		query("INSERT INTO shop_order DEFAULT VALUES RETURNING id")
		return query(checksum)
	}
	wantOrders := func(after, want string) {
		t.Helper()
		if got := query(checksum); got != want {
			t.Fatalf("after the %s, the orders are %s, want %s", after, got, want)
		}
	}

	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"), fsm.StatusActive)
	a.AwaitServing(t, site, "/", "v1")
	checkServices := a.KeepsRunning(t, "db", "redis", "worker")
	users := harness.Probe(t, a.Cluster, a.Project, 3, 250*time.Millisecond)
	users.Allow("v1")
	db := a.Process(t, "db")
	for range 10 {
		a.CLI(t, "volume", "snapshot", a.Project)
		// Docker reports a paused container as unhealthy until its next probe.
		harness.Await(t, "the database passes its next health check", time.Minute, func() error { return checkHealthy(t, a, db) })
	}
	users.Rest(t)
	t.Logf("%d requests during the snapshots", users.Check(t))
	checkServices()
	repairs, err := a.AllRepairs(t)
	repairs = slices.DeleteFunc(repairs, func(r fsm.Repair) bool { return r.Kind == fsm.RepairRetire }) // of the completed migration
	if err != nil || len(repairs) > 0 {
		t.Errorf("the snapshots caused the repairs %+v (%v)", repairs, err)
	}

	saved := order()
	a.CLI(t, "volume", "snapshot", a.Project)
	order() // the failover loses this one
	lost := a.Node(db.Node)
	at, rest := slices.Index(a.Nodes, lost), a.Others(lost)
	o.Hosts[at].IP(t, "link set eth0 down")
	lost.Kill(t)
	through = rest[0]
	a.Engines = slices.Delete(slices.Clone(a.Engines), at, at+1)
	a.Nodes, a.CA = rest, through.Data("tls", "ca.crt")
	a.AwaitState(t, lost, fsm.NodeLost)
	t.Log(a.CLI(t, "node", "failover", lost.Name, "--yes"))
	wantOrders("failover", saved)
	a.CLI(t, "peers", "remove", lost.Name, "--yes")

	saved = order()
	target := a.Others(a.Node(a.Process(t, "db").Node))[0]
	a.CLI(t, "volume", "move", a.Project, "--service", "db", "--to", target.Name, "--yes")
	if move := awaitMoveEnd(t, a.Cluster, a.Project); a.Process(t, "db").Node != target.Name {
		t.Fatalf("the database does not run on %s after the move %+v", target.Name, move)
	}
	wantOrders("move", saved)

	saved = order()
	dir := harness.RunDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.CLI(t, "backup", file, "--volumes", "--recipient", a.CLI(t, "backup", "key", key))
	for _, n := range a.Nodes {
		n.Stop(t)
	}
	a.Restore(t, file, key, []string{ssd})
	through = a.Nodes[0]
	wantOrders("restore", saved)
	a.AwaitServing(t, site, "/", "v1")
}

// checkHealthy returns an error unless Docker reports a container as healthy.
func checkHealthy(t *testing.T, a *harness.Application, p harness.Process) error {
	engine := a.Engines[slices.Index(a.Nodes, a.Node(p.Node))]
	out, err := exec.CommandContext(t.Context(), "docker", "--host", engine, "inspect", "--format", "{{.State.Health.Status}}", p.Container).Output()
	if got := strings.TrimSpace(string(out)); err == nil && got != "healthy" {
		err = fmt.Errorf("it is %s", got)
	}
	return err
}
