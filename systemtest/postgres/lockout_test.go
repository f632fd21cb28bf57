//go:build linux && faults

package postgres

import (
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
)

func TestChangesToTheReplicationRoleAreUndone(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	p, a, _ := c.roles()
	changes := []string{"alter role ROLE password 'other'", "alter role ROLE nologin", "alter role ROLE valid until '2000-01-01'", "alter role ROLE connection limit 0",
		"drop owned by ROLE; drop role ROLE"}
	for _, change := range changes {
		c.kill(a)
		p.sqlIn("postgres", strings.ReplaceAll(change, "ROLE", "kontiki_replication"))
		c.start(a)
		c.settle()
	}
	const version = "select xmin from pg_authid where rolname = 'kontiki_replication' and rolconnlimit = -1"
	before := p.sql(version)
	time.Sleep(2 * time.Second)
	if n := strings.Count(p.log(), "restored the role"); before == "" || p.sql(version) != before || n != len(changes) {
		t.Errorf("the role was restored %d times after %d changes, or is still limited or changing", n, len(changes))
	}
	if c.finish(); c.group().Named > 3 {
		t.Errorf("a member was replaced: %s", c.describe())
	}
}

// sqlIn runs statements one by one in a database of a server that accepts clients.
func (h *host) sqlIn(database string, statements ...string) {
	h.t.Helper()
	conn, err := connect(h.t.Context(), h.Addr.String(), "postgres", password, "dbname="+database)
	must(h.t, err)
	defer conn.Close(h.t.Context())
	for _, sql := range statements {
		must(h.t, conn.Exec(h.t.Context(), sql).Close())
	}
}
