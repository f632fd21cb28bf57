package systemtest

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// shopTree returns a function that packs a version of the application in testdata/shop, with the given migrations.
func shopTree(t *testing.T) func(version string, migrations ...string) []byte {
	t.Helper()
	program := filepath.Join(t.TempDir(), "shop")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, "./testdata/shop")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the shop: %v\n%s", err, out)
	}
	read := func(name string) []byte {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	return func(version string, migrations ...string) []byte {
		files := map[string][]byte{"shop": read(program), "compose.yaml": read("testdata/shop/compose.yaml"), "kontiki.yaml": []byte("compose: compose.yaml\n"),
			"Dockerfile": []byte("FROM scratch\nCOPY shop /shop\nENV VERSION=" + version + "\nENTRYPOINT [\"/shop\"]\n")}
		for i, sql := range migrations {
			files["migrations/"+string(rune('1'+i))+".sql"] = []byte(sql)
		}
		return dockertest.Tree(t, files)
	}
}

// separateHosts returns the options for unprivileged nodes that each have their own host and engine.
func separateHosts(t *testing.T, count int) options {
	t.Helper()
	o := options{unprivileged: true}
	for range count {
		h := dockertest.NewHost(t)
		o.hosts, o.engines = append(o.hosts, h), append(o.engines, h.StartEngine(t, "").Host)
	}
	return o
}

// A web application with a worker, a migration and PostgreSQL is deployed from its compose file with default settings, on
// three unprivileged nodes with their own engines. It is redeployed with a migration and rolled back under load, and the
// leader is killed during each. No request fails, no migration runs twice, and the database is never restarted.
func TestSystemComposeRedeployAndRollback(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	o := separateHosts(t, 3)
	c := startCluster(t, 3, o)
	tree, in := shopTree(t), api.Deploy{Spec: api.Spec{Env: map[string]string{"CURRENCY": "EUR", "API_KEY": "hunter2",
		"POSTGRES_IMAGE": postgresImage(t, c, o.engines[0])}}}
	sql := func(query, want string) {
		t.Helper()
		c.serves(t, host("shop"), "/sql?q="+url.QueryEscape(query), want)
	}
	const (
		orders = "CREATE TABLE orders (id serial, shipped_by text); CREATE TABLE gate (open bool)"
		// This migration lasts until the test inserts a row into gate.
		notes = "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM gate) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$; ALTER TABLE orders ADD note text"
		runs  = "SELECT string_agg(version, ' ' ORDER BY version) FROM runs"
	)
	shipsWith := func(version string) {
		t.Helper()
		sql("SELECT shipped_by FROM orders WHERE shipped_by IS NOT NULL ORDER BY id DESC LIMIT 1", version)
	}

	passesThrough := func(version string) {
		t.Helper()
		client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{ServerName: "tls.shop.example", InsecureSkipVerify: true}}} // the shop's certificate is self-signed
		for _, n := range c.nodes {
			await(t, "TLS passthrough on "+n.name, time.Minute, func() error {
				res, err := client.Get("https://" + n.secure)
				if err != nil {
					return err
				}
				defer res.Body.Close()
				if body, err := io.ReadAll(res.Body); string(body) != version+" over TLS" {
					return fmt.Errorf("got %q, %v", body, err)
				}
				return nil
			})
		}
	}

	first := c.ends(t, c.upload(t, "shop", tree("v1", orders), in), fsm.StatusActive)
	c.serves(t, host("shop"), "/", "v1")
	c.serves(t, host("shop"), "/settings", "EUR hunter2 <nil>")
	passesThrough("v1")
	started, err := get(c.nodes[0], host("shop"), "/sql?q="+url.QueryEscape("SELECT pg_postmaster_start_time()"))
	if err != nil {
		t.Fatal(err)
	}
	users := probe(t, c, "shop", 3, 50*time.Millisecond)
	users.allow("v1")
	shipsWith("v1")

	broken := c.ends(t, c.upload(t, "shop", tree("v2", orders, "ALTER TABLE missing ADD note text"), in), fsm.StatusFailed)
	if !slices.ContainsFunc(broken.Failure.LogTail, func(line string) bool { return strings.Contains(line, `relation "missing" does not exist`) }) {
		t.Errorf("the failure lacks the migration's output: %+v", broken.Failure)
	}

	users.also("v3")
	second := c.upload(t, "shop", tree("v3", orders, notes), in)
	sql(runs, "v1 v2 v3")
	leader := c.leader(t)
	leader.kill(t)
	if _, err := get(c.leader(t), host("shop"), "/sql?q="+url.QueryEscape("INSERT INTO gate VALUES (true)")); err != nil {
		t.Fatal(err)
	}
	leader.start(t)
	c.ends(t, second, fsm.StatusActive)
	c.serves(t, host("shop"), "/", "v3")
	shipsWith("v3")
	passesThrough("v3")

	leader = c.leader(t)
	back, err := c.client(t).Rollback(t.Context(), "shop", "")
	if err != nil || back.RollbackOf != first.ID {
		t.Fatalf("roll back to %s: %+v, %v", first.ID, back.Origin, err)
	}
	leader.kill(t)
	c.leader(t)
	leader.start(t)
	c.ends(t, back, fsm.StatusActive)
	c.serves(t, host("shop"), "/", "v1")
	shipsWith("v1")

	await(t, "only the database, the worker and two web replicas run", time.Minute, func() error {
		var found []string
		for _, engine := range o.engines {
			found = append(found, dockertest.Containers(t, engine, "kontiki.role=app")...)
		}
		if len(found) != 4 {
			return fmt.Errorf("the containers are %v", found)
		}
		return nil
	})
	t.Logf("%d requests", users.check(t))
	sql(runs, "v1 v2 v3")
	sql("SELECT string_agg(version, ' ' ORDER BY version) FROM hooks", "v1 v3")
	sql("SELECT count(note) FROM orders", "0")
	sql("SELECT pg_postmaster_start_time()", started)
}
