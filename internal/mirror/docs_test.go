package mirror

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// Every query in docs/MIRROR.md runs, and those that apply to a small cluster return rows.
func TestTheDocumentedQueriesRun(t *testing.T) {
	text, err := os.ReadFile("../../docs/MIRROR.md")
	if err != nil {
		t.Fatal(err)
	}
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "shop")
	m.deploy(2, "blog")
	m.fail(m.begin(3, "blog"))
	m.begin(4, "wiki")
	m.ok(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n3", Project: "blog", Deployment: nth(2), Reason: "a new node"})
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, db.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	queries := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	if len(queries) < 10 {
		t.Fatalf("there are %d queries", len(queries))
	}
	for _, q := range queries {
		rows, err := conn.Query(ctx, q[1])
		if err != nil {
			t.Fatalf("%s\n%v", q[1], err)
		}
		n := 0
		for rows.Next() {
			n++
		}
		if err := rows.Err(); err != nil {
			t.Errorf("%s\n%v", q[1], err)
		}
		old := strings.Contains(q[1], "interval") || strings.Contains(q[1], "git") // the test clock is fixed in 2023
		if n == 0 && !old && !strings.Contains(q[1], "NULLS LAST") {
			t.Errorf("nothing is found by\n%s", q[1])
		}
	}
	if got := db.Exec(t, "SELECT project, worked, failed, success_percent FROM v_success_rate ORDER BY project"); got != "blog|1|1|50.0\nshop|1|0|100.0\nwiki|0|0|" {
		t.Errorf("the rates are\n%s", got)
	}
	if got := db.Exec(t, "SELECT project, phase FROM v_stuck"); got != "wiki|pulling_source" {
		t.Errorf("stuck is\n%s", got)
	}
	if got := db.Exec(t, "SELECT project, number, health FROM v_active ORDER BY project"); got != "blog|1|healthy\nshop|1|healthy" {
		t.Errorf("active is\n%s", got)
	}
}

// Every table, view and column has a comment.
func TestEveryColumnHasAComment(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	const bare = `SELECT c.relname || coalesce('.' || a.attname, '') FROM pg_class c
		LEFT JOIN LATERAL (SELECT attname, attnum FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 UNION ALL SELECT NULL, 0) a ON true
		WHERE c.relnamespace = current_schema()::regnamespace AND c.relkind IN ('r', 'v') AND c.relname <> 'kontiki_schema_version'
		AND coalesce(CASE WHEN a.attnum = 0 THEN obj_description(c.oid, 'pg_class') ELSE col_description(c.oid, a.attnum) END, '') = ''`
	if got := db.Exec(t, bare); got != "" {
		t.Errorf("without a comment are\n%s", got)
	}
	if got := db.Exec(t, "SELECT count(*) FROM pg_indexes WHERE schemaname = current_schema() AND indexname = 'deployments_stuck'"); got != "1" {
		t.Error("there is no index for stuck deployments")
	}
}
