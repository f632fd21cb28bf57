package database

import (
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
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
	if c.AwaitProtected(t) != leader {
		began := time.Now()
		harness.WantText(t, c.CLI(t, leader, "db", "switchover", harness.ReplicatedProject, "--to", leader.Name), "primary")
		writers.Check(t)
		t.Logf("the switchover paused writes for %s", writers.LongestPause(began))
		c.AwaitProtected(t)
	}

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
	harness.WantText(t, c.CLI(t, primary, "status", harness.ReplicatedProject), "tolerates the loss of any node", "primary on "+primary.Name, "standby on "+leader.Name)
	if names := c.SQL(t, "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming'"); names != "quorum\nquorum" {
		t.Errorf("the standbys are %q", names)
	}
	commits, failed := writers.Commits()
	t.Logf("%d acknowledged commits, %d failed requests", len(commits), failed)
}
