//go:build faults

package volume

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// MariaDB and Redis from kontiki db add keep their data through a dump, an import, a redeploy and a move.
func TestAddedDatabasesSurviveImportsAndMoves(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 2)
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, "mariadb", "mariadb:11.4-noble", "kontiki-systemtest/db-client")
		harness.ImportImage(t, engine, "redis", "redis:7.4-bookworm", "kontiki-systemtest/redis-client")
	}
	c := harness.StartCluster(t, 2, o)
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	a.LogContainersOnFailure(t)
	harness.ChangeFiles(t, a.Dir, map[string]string{"compose.yaml": `services:
  db-client: {image: kontiki-systemtest/db-client, command: [sleep, infinity], init: true, tmpfs: [/var/lib/mysql], environment: {VERSION: v1}}
  redis-client: {image: kontiki-systemtest/redis-client, command: [sleep, infinity], init: true, tmpfs: [/data], environment: {VERSION: v1}}
`})
	a.CLI(t, "db", "add", "shop", "mariadb")
	a.CLI(t, "db", "add", "shop", "redis")
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	u := c.CLIUser(t, c.Nodes[1], c.Token)

	databases := []struct{ service, write, change, client, server string }{
		{"db", "CREATE TABLE t AS SELECT 'original' AS v", "UPDATE t SET v = 'changed'",
			`p=${DATABASE_URL#mysql://app:}; MYSQL_PWD=$WRONG${p%@*} mariadb -h db -u app -NBe 'SELECT v FROM t' app`, "mariadbd"},
		{"redis", "SET v original", "SET v changed",
			`p=${REDIS_URL#redis://default:}; REDISCLI_AUTH=$WRONG${p%@*} redis-cli -e -h redis get v`, "redis-server"},
	}
	want := func(after, value string) {
		t.Helper()
		for _, db := range databases {
			if got := a.CLI(t, "exec", "shop", db.service+"-client", "--", "sh", "-c", db.client); got != value {
				t.Fatalf("after %s, %s has %q, want %q", after, db.service, got, value)
			}
			wrong := a.Command(t, "exec", "shop", db.service+"-client", "-e", "WRONG=x", "--", "sh", "-c", db.client)
			if wrong.Stderr = io.Discard; wrong.Run() == nil {
				t.Errorf("after %s, %s accepts a wrong password", after, db.service)
			}
		}
	}
	dir := t.TempDir()
	for _, db := range databases {
		u.Launch(t, strings.NewReader(db.write), "db shell shop "+db.service).Exits(t, 0, "")
		u.Launch(t, nil, "db dump shop "+db.service+" -o "+filepath.Join(dir, db.service)).Exits(t, 0, "Dumped")
		u.Launch(t, strings.NewReader(db.change), "db shell shop "+db.service).Exits(t, 0, "")
	}
	want("a change", "changed")
	keptRunning := a.KeepsRunning(t, "db-client", "redis-client")
	for _, db := range databases {
		prompt := u.InTerminal(t, "db import shop "+db.service+" "+filepath.Join(dir, db.service))
		prompt.Prints(t, "services with volumes. [y/N]")
		prompt.Press(t, "y\n", "--volume "+db.service+"-data")
		prompt.Exits(t, 0, "")
	}
	want("an import", "original")
	keptRunning()

	a.Edit(t, "compose.yaml", "v1", "v2")
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	want("a redeploy", "original")

	listed, err := c.Client(t).Databases(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	for _, db := range listed.Items {
		if db.Attached {
			a.CLI(t, "volume", "move", "shop", "--service", db.Service, "--to", c.Others(c.Node(db.Nodes[0]))[0].Name, "--yes")
		}
	}
	want("a move", "original")
	for _, db := range databases {
		if user := a.CLI(t, "exec", "shop", db.service, "--", "sh", "-c", "grep -E '^(Name|Uid)' /proc/1/status"); !strings.Contains(user, db.server) || !strings.Contains(user, "999") {
			t.Errorf("%s does not run as its own user: %s", db.server, user)
		}
	}
}
