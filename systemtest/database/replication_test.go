package database

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/database/supervisor"
	"kontiki/systemtest/harness"
	"kontiki/testdata/canary"
)

// A web application with a connection pool writes to replicated PostgreSQL while the machine of the primary, which also leads the
// cluster, loses power. No acknowledged commit is lost, and the member rejoins.
func TestSystemReplicatedPostgresFailsOver(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}))
	writers := c.StartWriters(t, 20*time.Millisecond)
	leader := c.Leader(t)
	harness.Await(t, "the primary is on the leader", 2*time.Minute, func() error {
		if c.AwaitProtected(t) == leader {
			return nil
		}
		out, err := c.CLIUser(t, leader, c.Token).Command(t, "db", "switchover", harness.ReplicatedProject, "--to", leader.Name).CombinedOutput()
		if err != nil && !strings.Contains(string(out), "take over") { // on a busy machine, the standby's report can be too old
			t.Fatalf("%v: %s", err, out)
		}
		return fmt.Errorf("the switchover has printed %s", out)
	})
	writers.Check(t)

	c.PowerOff(t, leader)
	t.Logf("writes resumed %s after the power-off", writers.AwaitWrites(t, time.Now()))
	writers.Check(t)
	r := c.AwaitReplication(t, "a degraded database", func(r api.Replication) bool { return r.Writable && r.Health.Status == fsm.HealthDegraded })
	if r.Protected || r.Primary == leader.Name {
		t.Fatalf("without %s, the status is %+v", leader.Name, r)
	}
	p, err := c.Client(t).Project(t.Context(), harness.ReplicatedProject)
	if err != nil || len(p.Volumes) != 1 || p.Volumes[0].Node != r.Primary {
		t.Fatalf("the primary is on %s, but the volumes are %+v: %v", r.Primary, p.Volumes, err)
	}

	c.PowerOn(t, leader)
	primary := c.AwaitProtected(t)
	writers.Check(t)
	harness.Await(t, "two streaming standbys", time.Minute, func() error {
		status, states := c.CLI(t, primary, "status", harness.ReplicatedProject), c.SQL(t, "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming'")
		if !strings.Contains(status, "tolerates the loss of any node") || states != "quorum\nquorum" {
			return fmt.Errorf("the standbys are %q, and the status is %s", states, status)
		}
		harness.WantText(t, status, "primary on "+primary.Name, "standby on "+leader.Name)
		return nil
	})
	commits, failed := writers.Commits()
	t.Logf("%d acknowledged commits, %d failed requests", len(commits), failed)
	wantSecretsHidden(t, c, leader)
}

// wantSecretsHidden searches the nodes' logs, and the response of every GET route about databases, for the secrets of a standby.
func wantSecretsHidden(t *testing.T, c *harness.ReplicatedCluster, standby *harness.Node) {
	t.Helper()
	secrets := harness.DockerFields(t, "--host", c.Engine(standby), "exec", c.MemberContainers(t, standby)[0], "sh", "-c",
		"printenv POSTGRES_PASSWORD "+supervisor.TokenVariable+"; cut -d: -f5 "+supervisor.StateDir+"/supervisor/pgpass")
	if len(secrets) != 3 {
		t.Fatalf("found %d secrets instead of 3", len(secrets))
	}
	var found []string
	searched := 0
	for _, route := range api.Routes {
		if route.Method != http.MethodGet || route.WebSocket || !strings.Contains(route.Path, "/databases") {
			continue
		}
		path := strings.NewReplacer(":project", harness.ReplicatedProject, ":service", "db").Replace(route.Path)
		res, err := c.RequestOnce(standby, http.MethodGet, path, "", "")
		if err != nil || res.Status != http.StatusOK {
			t.Fatalf("GET %s: %+v, %v", path, res, err)
		}
		found, searched = append(found, canary.In("GET "+path, res.Body, secrets...)...), searched+1
	}
	for _, n := range c.Nodes {
		log, err := os.ReadFile(n.LogFile())
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, canary.In("the log of "+n.Name, log, secrets...)...)
	}
	if len(found) > 0 || searched < 4 {
		t.Errorf("%d responses and the logs have these secrets: %q", searched, found)
	}
}
