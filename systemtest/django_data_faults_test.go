//go:build faults

package systemtest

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
)

// Django and PostgreSQL, with default settings and a pg_isready check, go through ten snapshots under load without a restart or a
// failed request. They then have the right data after a failover, a move and a restore of the cluster.
func TestDjangoKeepsItsData(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	const ssd = "KONTIKI_LABELS=disk=ssd"
	o := separateHosts(t, 3)
	o.env = func(*node) []string { return []string{ssd} }
	for _, engine := range o.engines {
		for _, image := range []string{"django", "postgres", "redis"} {
			importImage(t, engine, image)
		}
	}
	a := newApplication(t, startCluster(t, 3, o), o.engines, "django")
	a.edit(t, "compose.yaml", "disk != ssd", "disk == ssd")
	site, through := host(a.project), a.nodes[0]
	query := func(sql string) (got string) {
		t.Helper()
		await(t, sql, 2*time.Minute, func() (err error) {
			if got, err = get(through, site, "/sql?q="+url.QueryEscape(sql)); err != nil {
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

	a.ends(t, a.start(t, "deploy", a.dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"), fsm.StatusActive)
	a.serves(t, site, "/", "v1")
	checkServices := a.keepsRunning(t, "db", "redis", "worker")
	users := probe(t, a.cluster, a.project, 3, 250*time.Millisecond)
	users.allow("v1")
	db := a.process(t, "db")
	for range 10 {
		a.cli(t, "volume", "snapshot", a.project)
		// Docker reports a paused container as unhealthy until its next probe.
		await(t, "the database passes its next health check", time.Minute, func() error { return a.checkHealthy(t, db) })
	}
	users.rest(t)
	t.Logf("%d requests during the snapshots", users.check(t))
	checkServices()
	repairs, err := a.allRepairs(t)
	repairs = slices.DeleteFunc(repairs, func(r fsm.Repair) bool { return r.Kind == fsm.RepairRetire }) // of the completed migration
	if err != nil || len(repairs) > 0 {
		t.Errorf("the snapshots caused the repairs %+v (%v)", repairs, err)
	}

	saved := order()
	a.cli(t, "volume", "snapshot", a.project)
	order() // the failover loses this one
	lost := a.node(db.node)
	at, rest := slices.Index(a.nodes, lost), a.others(lost)
	o.hosts[at].IP(t, "link set eth0 down")
	lost.kill(t)
	through = rest[0]
	a.engines = slices.Delete(slices.Clone(a.engines), at, at+1)
	a.nodes, a.ca = rest, through.data("tls", "ca.crt")
	a.awaitState(t, lost, fsm.NodeLost)
	t.Log(a.cli(t, "node", "failover", lost.name, "--yes"))
	wantOrders("failover", saved)
	a.cli(t, "peers", "remove", lost.name, "--yes")

	saved = order()
	target := a.others(a.node(a.process(t, "db").node))[0]
	a.cli(t, "volume", "move", a.project, "--service", "db", "--to", target.name, "--yes")
	if move := a.awaitMoveEnd(t, a.project); a.process(t, "db").node != target.name {
		t.Fatalf("the database does not run on %s after the move %+v", target.name, move)
	}
	wantOrders("move", saved)

	saved = order()
	dir := runDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.cli(t, "backup", file, "--volumes", "--recipient", a.cli(t, "backup", "key", key))
	for _, n := range a.nodes {
		n.stop(t)
	}
	a.restore(t, file, key, []string{ssd})
	through = a.nodes[0]
	wantOrders("restore", saved)
	a.serves(t, site, "/", "v1")
}

// checkHealthy returns an error unless Docker reports a container as healthy.
func (a *application) checkHealthy(t *testing.T, p process) error {
	engine := a.engines[slices.Index(a.nodes, a.node(p.node))]
	out, err := exec.CommandContext(t.Context(), "docker", "--host", engine, "inspect", "--format", "{{.State.Health.Status}}", p.container).Output()
	if got := strings.TrimSpace(string(out)); err == nil && got != "healthy" {
		err = fmt.Errorf("it is %s", got)
	}
	return err
}
