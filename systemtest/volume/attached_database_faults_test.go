//go:build faults

package volume

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/attach"
	"kontiki/systemtest/harness"
)

var attachedMariaDB = attachedEngine{engine: "mariadb", image: "mariadb:11.4-noble", service: "db",
	client:  `password=${DATABASE_URL#mysql://app:}; MYSQL_PWD=${password%@*} exec mariadb -h db -u app -N -e "$1" app`,
	migrate: "CREATE TABLE IF NOT EXISTS counter AS SELECT 0 AS n", increment: "UPDATE counter SET n = n + 1", read: "SELECT n FROM counter",
	privileged: "CREATE USER other"}

func TestAttachedMariaDB(t *testing.T) { testAttachedDatabase(t, attachedMariaDB) }

func TestAttachedMariaDBWithAPasswordPolicyAndNoFreeConnections(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	a := attachedMariaDB.startCluster(t, 1)
	sh := func(script string) string {
		t.Helper()
		return a.CLI(t, "exec", "shop", "--service", "db", "--", "sh", "-ec", script)
	}
	const asRoot, asApp = `MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -uroot -e `, `MYSQL_PWD=$MARIADB_PASSWORD mariadb -h127.0.0.1 -uapp -e `
	a.CLI(t, "db", "add", "shop", "mariadb")
	sh(asRoot + `"INSTALL SONAME 'simple_password_check'"`)
	a.CLI(t, "db", "update", "shop", "--rotate-passwords")
	sh(asApp + `'DO 0'; ` + asRoot + `'SET GLOBAL max_connections = 10'`)

	d, err := attach.Define(attach.Options{Engine: fsm.EngineMariaDB})
	if err != nil {
		t.Fatal(err)
	}
	// The health check must pass while connections are added, until it is refused itself.
	harness.WantText(t, sh(`for i in $(seq 200); do out=$(`+d.Spec.Health.Command[2]+`); [ -z "$out" ] || break; `+asApp+`'DO sleep(600)' >/dev/null 2>&1 & done; echo "$out"`), "Too many connections")
}

var attachedRedis = attachedEngine{engine: "redis", image: "redis:7.4-bookworm", service: "redis",
	client:  `[ -z "$REDIS_URL" ] || exec redis-cli -e --no-auth-warning -u "$REDIS_URL" $1`,
	migrate: "SETNX counter 0", increment: "INCR counter", read: "GET counter"}

func TestAttachedRedis(t *testing.T) { testAttachedDatabase(t, attachedRedis) }

func TestAttachedRedisIsNotRestartedAfterAFailedSaveOrWithNoFreeConnections(t *testing.T) {
	t.Parallel()
	d, err := attach.Define(attach.Options{Engine: fsm.EngineRedis})
	if err != nil {
		t.Fatal(err)
	}
	s := startDumpServer(t, fsm.EngineRedis, "redis", "redis-cli ping | grep NOAUTH", nil, "redis-server", "--maxclients", "5", "--requirepass", "secret")
	check := func(password string) string {
		return "(REDIS_PASSWORD=" + password + "; " + d.Spec.Health.Command[2] + ")"
	}
	s.sh(t, check("secret")+" && ! "+check("wrong"))
	s.sh(t, "mkdir dump.rdb; redis-cli -a secret config set save '3600 1'")
	s.await(t, "redis-cli -a secret bgsave; redis-cli -a secret ping | grep MISCONF")
	s.sh(t, check("secret"))
	s.await(t, "redis-cli -a secret subscribe none >/dev/null 2>&1 & redis-cli ping 2>&1 | grep 'max number of clients'")
	s.sh(t, check("secret"))
}

// A database is added to a live application on two nodes. The application finds its data after each operation on the project.
func TestAttachedDatabaseThroughOperations(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	e := attachedRedis
	a, service := e.startCluster(t, 2), []string{}
	run := func(command string) string {
		t.Helper()
		return a.CLI(t, slices.Concat([]string{"exec", "shop"}, service, []string{"--", "sh", "/client", command})...)
	}
	wantCounter := func(after, want string) {
		t.Helper()
		if got := run(e.read); got != want {
			t.Fatalf("after %s, the counter is %q, want %s", after, got, want)
		}
	}
	awaitCounter := func(after, want string) {
		t.Helper()
		harness.Await(t, "the counter after "+after, 3*time.Minute, func() error {
			out, err := a.Command(t, slices.Concat([]string{"exec", "shop"}, service, []string{"--", "sh", "/client", e.read})...).Output()
			if string(out) != want+"\n" {
				return fmt.Errorf("got %q, %v", out, err)
			}
			return nil
		})
	}
	a.CLI(t, "deploy", a.Dir, "--project", "shop", "--env", "VERSION=v1")
	a.CLI(t, "db", "add", "shop", "redis")
	run(e.increment)
	keptRunning := a.KeepsRunning(t, "redis")
	a.CLI(t, "secrets", "rotate", "--yes")
	a.CLI(t, "scale", "shop", "3")
	a.CLI(t, "env", "set", "shop", "VERSION=v2")
	a.CLI(t, "env", "apply", "shop", "--yes")
	a.AwaitServing(t, harness.Host("d2--shop"), "/", "v1") // started on demand
	a.CLI(t, "rollback", "shop", "--to", "1")
	wantCounter("a rollback to before the add", "1")
	keptRunning()

	a.CLI(t, "volume", "snapshot", "shop")
	snapshots, err := a.Client(t).Snapshots(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	newest := snapshots.Items[len(snapshots.Items)-1]
	run(e.increment)
	a.CLI(t, "volume", "restore", "shop", "--snapshot", fmt.Sprint(newest.Number), "--yes")
	wantCounter("a restore of a snapshot", "1")
	a.CLI(t, "volume", "move", "shop", "--service", "redis", "--to", a.Others(a.Node(a.Process(t, "redis").Node))[0].Name, "--yes")
	a.CLI(t, "stop", "shop", "--yes")
	a.CLI(t, "start", "shop")
	wantCounter("a move, a stop and a start", "1")

	run("CONFIG SET appendonly no")
	harness.Await(t, "the append-only file is on again", 3*time.Minute, func() error {
		if got := run("CONFIG GET appendonly"); !strings.HasSuffix(got, "yes") {
			return errors.New(got)
		}
		return nil
	})

	foreign := t.TempDir() // the volume of a server without an append-only file
	a.CLI(t, "db", "dump", "shop", "-o", filepath.Join(foreign, "dump.rdb"))
	if out, err := exec.Command("tar", "-C", foreign, "-cf", filepath.Join(foreign, "data.tar"), "dump.rdb").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	run(e.increment)
	a.CLI(t, "volume", "import", "shop", "redis-data", filepath.Join(foreign, "data.tar"), "--yes")
	awaitCounter("an import of a volume with only a dump", "1")

	dir := harness.RunDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.CLI(t, "backup", file, "--volumes", "--recipient", a.CLI(t, "backup", "key", key))
	a.CLI(t, "projects", "delete", "shop", "--yes")
	a.CLI(t, "projects", "restore", "shop", file, "--identity-file", key, "--yes")
	awaitCounter("a restore of the project", "1")

	keptRunning, service = a.KeepsRunning(t, "redis"), []string{"web"}
	for name, content := range map[string]string{"kontiki.yaml": "compose: compose.yaml\n", "compose.yaml": `services:
  web: {build: ., ports: ["80:8080"], networks: [front], environment: {REDIS_URL: "${REDIS_URL:?}", CACHE: "${REDIS_URL}"}}
networks: {front: {}}
`} {
		if err := os.WriteFile(filepath.Join(a.Dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	a.CLI(t, "deploy", a.Dir, "--project", "shop", "--yes")
	wantCounter("a switch to Compose", "1")
	webKeptRunning := a.KeepsRunning(t, "web")
	a.CLI(t, "deploy", a.Dir, "--project", "shop", "--yes")
	webKeptRunning()
	keptRunning()

	for _, n := range a.Nodes {
		n.Stop(t)
	}
	a.Restore(t, file, key, nil)
	service = nil
	awaitCounter("a restore of the cluster", "1")
}
