//go:build faults

package volume

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// Shells, dumps and imports go to the primary, and the standbys receive what was imported.
func TestReplicatedDatabaseIsDumpedAndImported(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}))
	first := c.AwaitProtected(t)
	u, file := c.CLIUser(t, c.Others(first)[0], c.Token), filepath.Join(t.TempDir(), "bank.dump")
	sql := func(statements string) string {
		t.Helper()
		return u.Launch(t, strings.NewReader(statements), "db shell bank -- -Atq -v ON_ERROR_STOP=1").Exits(t, 0, "")
	}
	sql("CREATE TABLE t AS SELECT 'original' AS v")
	u.Launch(t, nil, "db dump bank -o "+file).Exits(t, 0, "Dumped")
	sql("UPDATE t SET v = 'changed'")
	sql("CREATE SUBSCRIPTION feed CONNECTION 'host=/nowhere' PUBLICATION x WITH (connect = false)")
	const remedy = "ALTER SUBSCRIPTION feed DISABLE; ALTER SUBSCRIPTION feed SET (slot_name = NONE); DROP SUBSCRIPTION feed"
	u.Launch(t, nil, "db import bank --yes "+file).Exits(t, 1, remedy)
	sql(remedy)
	u.Launch(t, nil, "db import bank --yes "+file).Exits(t, 0, "has the previous data")
	if now := c.AwaitProtected(t); now != first {
		t.Errorf("the import has moved the primary from %s to %s", first.Name, now.Name)
	}

	// The import has replaced the database postgres, to which the supervisors connect. A standby is not ready until its own reconnects.
	harness.Await(t, "a switchover", time.Minute, func() error {
		p := u.Launch(t, nil, "db switchover bank")
		if <-p.Done; strings.Contains(p.ErrOut.String(), "no standby can take over") {
			return errors.New(p.ErrOut.String())
		}
		p.Exits(t, 0, "")
		return nil
	})
	c.AwaitReplication(t, "another primary", func(r api.Replication) bool { return r.Protected && r.Primary != "" && r.Primary != first.Name })
	if got := sql("TABLE t; SELECT pg_is_in_recovery()"); got != "original\nf\n" {
		t.Errorf("the new primary returns %q", got)
	}
}
