package mirror

import (
	"testing"

	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// A mirror created by an earlier version gains the columns for the caller and the changes, and keeps its records and their checksums.
func TestAuditRecordsTheCaller(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.ok(fsm.ProjectCreate{Name: "early"})
	first := newMirror(t, m, db.DSN())
	stop := running(t, first, 1)
	caught(t, first, m)
	stop()
	db.Exec(t, "ALTER TABLE audit DROP COLUMN project, DROP COLUMN token, DROP COLUMN via, DROP COLUMN address, DROP COLUMN request, DROP COLUMN changes; "+
		"DROP VIEW v_services; ALTER TABLE deployments DROP COLUMN parent CASCADE, DROP COLUMN service; DELETE FROM kontiki_schema_version WHERE version_id >= 2")

	m.ok(fsm.ClusterLevel{Level: fsm.Level8})
	cmd := fsm.NewCommand(fsm.ProjectCreate{Name: "shop", Domains: []string{"a.example.org"}}, "vera")
	cmd.Caller = &fsm.Caller{Token: "session", Via: fsm.ViaPage, Address: "203.0.113.7", Request: "r-1"}
	if r := m.Append(cmd)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	second := newMirror(t, m, db.DSN())
	running(t, second, 2)
	caught(t, second, m)
	verified(t, second, Verification{})
	if got := db.Exec(t, "SELECT actor, project, token, via, address, request, changes FROM audit WHERE object IN ('early', 'shop') ORDER BY index"); got != "alice||||||\nvera|shop|session|page|203.0.113.7|r-1|domains: a.example.org" {
		t.Errorf("the records are\n%s", got)
	}
	if got := db.Exec(t, "SELECT count(*) FROM audit e WHERE checksum <> "+auditSum); got != "0" {
		t.Errorf("%s records have another checksum than SQL makes of them", got)
	}
}
