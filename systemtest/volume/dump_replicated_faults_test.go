//go:build faults

package volume

import (
	"path/filepath"
	"strings"
	"testing"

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
	u.Launch(t, nil, "db import bank --yes "+file).Exits(t, 0, "has the previous data")
	if now := c.AwaitProtected(t); now != first {
		t.Errorf("the import has moved the primary from %s to %s", first.Name, now.Name)
	}

	u.Launch(t, nil, "db switchover bank").Exits(t, 0, "")
	c.AwaitReplication(t, "another primary", func(r api.Replication) bool { return r.Protected && r.Primary != "" && r.Primary != first.Name })
	if got := sql("TABLE t; SELECT pg_is_in_recovery()"); got != "original\nf\n" {
		t.Errorf("the new primary returns %q", got)
	}
}
