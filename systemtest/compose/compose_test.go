package compose

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A web application with a worker, a migration and PostgreSQL is deployed from its compose file with default settings, on
// three unprivileged nodes with their own engines. It is redeployed with a migration and rolled back under load, and the
// leader is killed during each. No request fails, no migration runs twice, and the database is never restarted.
func TestSystemComposeRedeployAndRollback(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 3)
	c := harness.StartCluster(t, 3, o)
	tree, in := harness.ShopTree(t), api.Deploy{Spec: api.Spec{Env: map[string]string{"CURRENCY": "EUR", "API_KEY": "hunter2",
		"POSTGRES_IMAGE": harness.PostgresImage(t, c, o.Engines[0])}}}
	sql := func(query, want string) {
		t.Helper()
		c.AwaitServing(t, harness.Host("shop"), "/sql?q="+url.QueryEscape(query), want)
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
		for _, n := range c.Nodes {
			harness.Await(t, "TLS passthrough on "+n.Name, time.Minute, func() error {
				res, err := client.Get("https://" + n.TLSAddr)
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

	first := c.AwaitStatus(t, c.DeployUpload(t, "shop", tree("v1", orders), in), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	c.AwaitServing(t, harness.Host("shop"), "/settings", "EUR hunter2 <nil>")
	passesThrough("v1")
	started, err := harness.Get(c.Nodes[0], harness.Host("shop"), "/sql?q="+url.QueryEscape("SELECT pg_postmaster_start_time()"))
	if err != nil {
		t.Fatal(err)
	}
	users := harness.Probe(t, c, "shop", 3, 50*time.Millisecond)
	users.Allow("v1")
	shipsWith("v1")

	broken := c.AwaitStatus(t, c.DeployUpload(t, "shop", tree("v2", orders, "ALTER TABLE missing ADD note text"), in), fsm.StatusFailed)
	if !slices.ContainsFunc(broken.Failure.LogTail, func(line string) bool { return strings.Contains(line, `relation "missing" does not exist`) }) {
		t.Errorf("the failure lacks the migration's output: %+v", broken.Failure)
	}

	users.AlsoAllow("v3")
	second := c.DeployUpload(t, "shop", tree("v3", orders, notes), in)
	sql(runs, "v1 v2 v3")
	leader := c.Leader(t)
	leader.Kill(t)
	harness.Await(t, "the migration can continue", time.Minute, func() error {
		_, err := harness.Get(c.Leader(t), harness.Host("shop"), "/sql?q="+url.QueryEscape("INSERT INTO gate VALUES (true)"))
		return err
	})
	leader.Start(t)
	c.AwaitStatus(t, second, fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "v3")
	shipsWith("v3")
	passesThrough("v3")

	leader = c.Leader(t)
	back, err := c.Client(t).Rollback(t.Context(), "shop", "")
	if err != nil || back.RollbackOf != first.ID {
		t.Fatalf("roll back to %s: %+v, %v", first.ID, back.Origin, err)
	}
	leader.Kill(t)
	c.Leader(t)
	leader.Start(t)
	c.AwaitStatus(t, back, fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	shipsWith("v1")

	harness.Await(t, "only the database, the worker and two web replicas run", time.Minute, func() error {
		var found []string
		for _, engine := range o.Engines {
			found = append(found, dockertest.Containers(t, engine, "kontiki.role=app")...)
		}
		if len(found) != 4 {
			return fmt.Errorf("the containers are %v", found)
		}
		return nil
	})
	t.Logf("%d requests", users.Check(t))
	sql(runs, "v1 v2 v3")
	sql("SELECT string_agg(version, ' ' ORDER BY version) FROM hooks", "v1 v3")
	sql("SELECT count(note) FROM orders", "0")
	sql("SELECT pg_postmaster_start_time()", started)
}
