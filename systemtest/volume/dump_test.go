package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A database in a compose file is dumped and imported through a node that does not run it.
func TestSystemPostgresDumpAndImport(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const point, password = "database.import.switch.before", "correct-horse-battery"
	o := harness.SeparateHosts(t, 2)
	o.Env = func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "kill"}) }
	harness.ImportImage(t, o.Engines[0], "postgres")
	c := harness.StartCluster(t, 2, o)
	owner, entry := c.Nodes[0], c.Nodes[1]
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: owner.Data("tls", "ca.crt")}
	a.LogContainersOnFailure(t)
	harness.ChangeFiles(t, a.Dir, map[string]string{"password.txt": password, "compose.yaml": `services:
  db:
    image: kontiki-systemtest/postgres
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password, POSTGRES_INITDB_ARGS: --auth=scram-sha-256 --no-sync}
    entrypoint: [sh, -c, 'PGPASSWORD=$$(cat /run/secrets/password) exec docker-entrypoint.sh postgres']
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U shop, interval: 1s, start_period: 2m}
    deploy: {placement: {constraints: [node.hostname == ` + owner.Name + `]}}
volumes: {data: }
secrets: {password: {file: password.txt}}
`})
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)

	admin := c.Client(t, entry)
	newUser := func(role fsm.UserRole) *harness.CLIUser {
		created, err := admin.CreateToken(t.Context(), api.TokenCreate{Name: string(role), Role: string(role), Projects: []string{"shop"}})
		if err != nil {
			t.Fatal(err)
		}
		return c.CLIUser(t, entry, created.Secret)
	}
	deployer, operator := newUser(fsm.Deployer), newUser(fsm.Operator)
	want := func(sql, want string) {
		t.Helper()
		if got := deployer.Launch(t, strings.NewReader(sql), "db shell shop -- -Atq -v ON_ERROR_STOP=1").Exits(t, 0, ""); strings.TrimSpace(got) != want {
			t.Fatalf("%s returns %q, want %q", sql, got, want)
		}
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "shop.dump")

	// Ctrl-C also ends the producer of a script, whose first part must not be committed.
	partial, producer, err := os.Pipe()
	if err == nil {
		_, err = producer.WriteString("CREATE TABLE partial ();\n")
	}
	if err != nil {
		t.Fatal(err)
	}
	shell := deployer.Launch(t, partial, "db shell shop -- -1 -f -").Prints(t, "CREATE TABLE")
	if err := errors.Join(shell.Process.Signal(os.Interrupt), producer.Close(), partial.Close()); err != nil {
		t.Fatal(err)
	}
	shell.Exits(t, 130, "")
	want("BEGIN; CREATE TABLE partial (); ROLLBACK", "") // waits for the other transaction, and fails if that commits

	// An empty database needs no confirmation.
	const orders = "CREATE TABLE orders AS SELECT n, md5(n::text) FROM generate_series(1, 20000) n; ALTER TABLE orders OWNER TO former;"
	// The script's text and times are read as psql would read them.
	want("ALTER DATABASE shop SET timezone = 'Asia/Tokyo'; ALTER ROLE shop SET timezone = 'Europe/Berlin'; ALTER DATABASE shop SET datestyle = ISO, DMY", "")
	const literals = "\\encoding LATIN1\nDO $$ BEGIN ASSERT '\xfc' = U&'\\00FC' AND '01/02/2026 12:00'::timestamptz = '2026-02-01T11:00Z'; END $$;\n"
	operator.Launch(t, strings.NewReader(literals+orders), "db import shop -").Exits(t, 0, "Imported 1 table from plain SQL")
	deployer.Launch(t, nil, "db dump shop -o "+file).Exits(t, 5, "operator")
	deployer.Launch(t, strings.NewReader(orders), "db import shop - --yes").Exits(t, 5, "operator")
	operator.Launch(t, nil, "db dump shop --database missing -o "+file).Exits(t, 1, `database "missing" does not exist`)
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("a failed dump has left %v, %v", left, err)
	}
	operator.Launch(t, nil, "db dump shop db -o "+file).Exits(t, 0, "Dumped the database")
	dump, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	want("DELETE FROM orders WHERE n > 7", "")
	operator.Launch(t, nil, "db import shop "+file).Exits(t, 2, "the database has data (1 table)")
	operator.Launch(t, strings.NewReader(string(dump[:len(dump)/2])), "db import shop - --yes").Exits(t, 1, "the file is incomplete")

	// The client dies after a complete statement.
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	interrupted := operator.Launch(t, r, "db import shop - --yes")
	_, _ = io.WriteString(w, orders+strings.Repeat("\n", 2000)) // a failure shows below
	awaitStaging := func(count string) {
		harness.Await(t, count+" temporary databases", time.Minute, func() error {
			sql := strings.NewReader("SELECT count(*) FROM pg_database WHERE datname LIKE 'kontiki%'")
			if got := deployer.Launch(t, sql, "db shell shop -- -At").Exits(t, 0, ""); got != count+"\n" {
				return fmt.Errorf("there are %s", got)
			}
			return nil
		})
	}
	awaitStaging("1")
	const checkpointer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"
	beforeKill := deployer.Launch(t, strings.NewReader(checkpointer), "db shell shop -- -At").Exits(t, 0, "")
	operator.Launch(t, nil, "db import shop --yes "+file).Exits(t, 1, "another import")
	if err := interrupted.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitStaging("0")
	want(checkpointer, strings.TrimSpace(beforeKill)) // the server takes a killed process that it has inherited for a crash
	harness.Await(t, "the end of the interrupted import", time.Minute, func() error {
		unconfirmed := operator.Launch(t, nil, "db import shop "+file)
		if <-unconfirmed.Done; unconfirmed.ProcessState.ExitCode() != 2 {
			return fmt.Errorf("the next import fails with %s", unconfirmed.ErrOut.String())
		}
		return nil
	})

	owner.Arm(t, point)
	operator.Launch(t, nil, "db import shop --yes --no-snapshot "+file).Exits(t, 3, "lost the connection")
	owner.AwaitFired(t, point)
	owner.AwaitEnd(t, time.Minute)
	owner.Start(t)
	c.AwaitReady(t, owner)
	c.AwaitReady(t, entry)
	want("SELECT count(*) FROM orders", "7")

	var result api.DatabaseImport
	if err := json.Unmarshal([]byte(operator.Launch(t, nil, "db import shop --yes --json "+file).Exits(t, 0, "")), &result); err != nil || result.Snapshot == 0 {
		t.Fatalf("got %+v, %v; want a snapshot", result, err)
	}
	snapshots, err := admin.Snapshots(client.WithConsistentReads(t.Context()), "shop")
	if !slices.ContainsFunc(snapshots.Items, func(v fsm.VolumeSnapshot) bool { return v.Number > result.Snapshot && v.Replicated() }) {
		t.Errorf("no other node has the imported data: %+v, %v", snapshots.Items, err)
	}
	want("SELECT count(*) FROM orders", "20000")
	a.CLI(t, "volume", "restore", "shop", "--snapshot", fmt.Sprint(result.Snapshot), "--volume", result.Volumes[0], "--yes")
	terminal := operator.InTerminal(t, "db shell shop")
	terminal.Prints(t, "shop=#")
	terminal.Press(t, "SELECT 'rows: ' || count(*) FROM orders;\n", "rows: 7")
	terminal.Press(t, "\\q\n", "")
	terminal.Exits(t, 0, "")
	operator.Launch(t, nil, "db import shop --yes --no-snapshot "+file).Exits(t, 0, "a failover could undo the import until the next snapshot")

	page, err := admin.Audit(t.Context(), client.AuditFilter{Action: "database", Limit: 200})
	var records []string
	for _, r := range page.Items {
		records = append(records, fmt.Sprint(r.Actor, " ", r.Action, " ", r.Object))
	}
	slices.Sort(records)
	wantRecords := strings.ReplaceAll("deployer database.shell X,operator database.dump X,operator database.import X,operator database.shell X", "X", "shop db on "+owner.Name)
	if got := strings.Join(slices.Compact(records), ","); err != nil || got != wantRecords {
		t.Errorf("the audit log has %s, %v; want %s", got, err, wantRecords)
	}
	for _, n := range c.Nodes {
		if log, err := os.ReadFile(n.LogFile()); err != nil || strings.Contains(string(log), password) {
			t.Errorf("the log of %s has the password, or cannot be read: %v", n.Name, err)
		}
	}
}
