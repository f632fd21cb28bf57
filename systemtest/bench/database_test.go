//go:build bench

package bench

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// startReplicated returns a cluster with a protected database, and the primary's node.
func startReplicated(t *testing.T) (*harness.ReplicatedCluster, *harness.Node) {
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}))
	return c, c.AwaitProtected(t)
}

// dbContainer runs commands in a container of PostgreSQL's image.
type dbContainer struct{ engine, id string }

func (c dbContainer) run(t *testing.T, command ...string) []string {
	t.Helper()
	return harness.DockerFields(t, append([]string{"--host", c.engine, "exec", "--env", "PGUSER=postgres", "--env", "PGPASSWORD=correct-horse", c.id}, command...)...)
}

// pgbench returns the transactions per second of the default script.
func (c dbContainer) pgbench(t *testing.T, host string) float64 {
	t.Helper()
	out := c.run(t, "pgbench", "--host", host, "--no-vacuum", "--client", "8", "--time", "5")
	rate, err := strconv.ParseFloat(out[slices.Index(out, "tps")+2], 64)
	if err != nil {
		t.Fatalf("%v in %q", err, out)
	}
	return rate
}

// replicateByHand starts the same image on the same engines with the same quorum commits, and returns the primary. Its port is
// published, and it has no archive and no encryption.
func replicateByHand(t *testing.T, c *harness.ReplicatedCluster, primary *harness.Node) dbContainer {
	address := c.Hosts[slices.Index(c.Nodes, primary)].Addr.String()
	start := func(n *harness.Node, script string) dbContainer {
		return dbContainer{c.Engine(n), harness.DockerFields(t, "--host", c.Engine(n), "run", "--detach", "--publish", "5432:5432", "--user", "postgres",
			"--env", "POSTGRES_PASSWORD=correct-horse", "--env", "PGPASSWORD=correct-horse", "kontiki-systemtest/postgres", "sh", "-c", script)[0]}
	}
	p := start(primary, "exec docker-entrypoint.sh postgres -c wal_log_hints=on")
	p.run(t, "sh", "-c", `until pg_isready --host 127.0.0.1; do sleep 0.1; done
		echo 'host replication all all scram-sha-256' >>"$PGDATA/pg_hba.conf"; psql -c 'SELECT pg_reload_conf()'`)
	for _, n := range c.Others(primary) {
		start(n, `until pg_basebackup -D "$PGDATA" -R -c fast -d "host=`+address+` user=postgres"; do sleep 0.1; done
			chmod 700 "$PGDATA"; exec postgres -c wal_log_hints=on`)
	}
	p.run(t, "psql", "-c", "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'", "-c", "SELECT pg_reload_conf()")
	harness.Await(t, "two standbys", time.Minute, func() error {
		if n := p.run(t, "psql", "-Atc", "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'")[0]; n != "2" {
			return fmt.Errorf("there are %s", n)
		}
		return nil
	})
	return p
}

// pgbench runs in a container on the primary's node: in the application's place on the project network, or on the default bridge.
func TestBenchReplicatedThroughput(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const rounds, target, memoryTarget = 7, 0.85, 30
	c, primary := startReplicated(t)
	engine := c.Engine(primary)
	startClient := func(network string) dbContainer {
		return dbContainer{engine, harness.DockerFields(t, "--host", engine, "run", "--detach", "--init", "--network", network, "kontiki-systemtest/postgres", "sleep", "1h")[0]}
	}
	ours := startClient("container:" + harness.DockerFields(t, "--host", engine, "ps", "--quiet", "--filter", "ancestor=kontiki-systemtest/commits")[0])
	var supervisors []string
	for _, n := range c.Nodes {
		supervisors = append(supervisors, strings.TrimSuffix(dockertest.NamespaceOf(t, c.Engine(n), c.MemberContainers(t, n)[0]).Path, "ns/net"))
	}
	theirs, address := startClient("bridge"), replicateByHand(t, c, primary).run(t, "tail", "--lines", "1", "/etc/hosts")[0]
	ours.run(t, "pgbench", "--host", "db", "--initialize", "--quiet", "--scale", "10")
	theirs.run(t, "pgbench", "--host", address, "--initialize", "--quiet", "--scale", "10")
	ours.pgbench(t, "db")
	theirs.pgbench(t, address)

	header("pgbench with quorum commits, load "+load(), "Kontiki", "by hand", "ratio")
	var ratios []float64
	for range rounds {
		a, b := ours.pgbench(t, "db"), theirs.pgbench(t, address)
		ratios = append(ratios, a/b)
		row(int(a), int(b), fmt.Sprintf("%.2fx", a/b))
	}
	slices.Sort(ratios)
	if row("median", "", fmt.Sprintf("%.2fx", ratios[rounds/2])); ratios[rounds/2] < target {
		t.Errorf("the ratio is %.2f, the target is %.2f", ratios[rounds/2], target)
	}

	header("Memory of the supervisors, in MB", "anonymous", "program code")
	for _, process := range supervisors {
		anonymous := statusMB(t, process, "RssAnon")
		if row(fmt.Sprintf("%.1f", anonymous), fmt.Sprintf("%.1f", statusMB(t, process, "RssFile"))); anonymous > memoryTarget {
			t.Errorf("a supervisor uses %.1f MB, the target is %d MB", anonymous, memoryTarget)
		}
	}
}

// statusMB returns a size in the status file of a process's directory in /proc.
func statusMB(t *testing.T, process, field string) float64 {
	t.Helper()
	status, err := os.ReadFile(process + "status")
	_, value, _ := strings.Cut(string(status), field+":")
	var kib float64
	if _, failed := fmt.Sscan(value, &kib); cmp.Or(err, failed) != nil {
		t.Fatal(err, failed)
	}
	return kib * 1024 / 1e6
}

// failovers is the number of switchovers, and of power-offs, that are measured.
const failovers = 5

// The pause is the longest time without an acknowledged write through a web application.
func TestBenchDatabaseFailover(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	var switchovers, powerOffs [2]times // Kontiki's, and Patroni's
	t.Run("Kontiki", func(t *testing.T) {
		c, primary := startReplicated(t)
		writers := c.StartWriters(t, 50*time.Millisecond)
		for range failovers {
			to := c.Others(primary)[0]
			c.AwaitCaughtUp(t, to)
			writers.Check(t)
			began := time.Now()
			c.CLI(t, to, "db", "switchover", harness.ReplicatedProject, "--to", to.Name)
			writers.Check(t)
			switchovers[0].add(writers.LongestPause(began), true)
			primary = c.AwaitProtected(t)
		}
		for range failovers {
			began := time.Now()
			c.PowerOff(t, primary)
			writers.Check(t)
			powerOffs[0].add(writers.LongestPause(began), true)
			c.PowerOn(t, primary)
			primary = c.AwaitProtected(t)
		}
	})
	t.Run("Patroni", func(t *testing.T) { switchovers[1], powerOffs[1] = measurePatroni(t) })
	header("Pause of writes, load "+load(), "", "Kontiki", "longest", "Patroni", "ratio", "target")
	for _, m := range []struct {
		what   string
		pauses [2]times
		target time.Duration
	}{{"switchover", switchovers, 3 * time.Second}, {"power-off", powerOffs, 10 * time.Second}} {
		if ours, theirs := m.pauses[0], m.pauses[1]; len(ours) > 0 && len(theirs) > 0 {
			row(m.what, ours.p(middle), ours.p(1), theirs.p(middle), ratio(ours, theirs, middle), m.target)
			atMost(t, "the pause of a "+m.what, ours.p(middle), m.target)
		}
	}
}
