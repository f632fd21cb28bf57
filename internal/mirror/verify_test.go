package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/jackc/pgx/v5"

	"kontiki/fsm"
)

// content is the actual or expected content of a mirror: sorted lines of canonical JSON, by table.
type content map[string][]string

// tablesOf reads a consistent snapshot of a database: the live rows, the full timelines of live deployments, and the
// audit records after the given index. history holds the keys of the rows for removed objects.
func tablesOf(t testing.TB, dsn string, state func(applied uint64) (*fsm.State, uint64)) (applied uint64, got, want content, history content) {
	t.Helper()
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err != nil {
		t.Fatal(err)
	}
	if err := tx.QueryRow(ctx, "SELECT applied_index FROM mirror_state").Scan(&applied); err != nil {
		t.Fatal(err)
	}
	s, auditFrom := state(applied)
	got, history = content{}, content{}
	for _, x := range tables {
		got[x.name] = lines(t, tx, "SELECT to_jsonb(t) - 'gone_index' - 'checksum' FROM "+x.name+" t WHERE gone_index IS NULL")
		history[x.name] = lines(t, tx, "SELECT to_jsonb(t) FROM "+x.name+" t WHERE gone_index IS NOT NULL")
	}
	got["deployment_events"] = lines(t, tx, `SELECT to_jsonb(e) - 'checksum' FROM deployment_events e JOIN deployments d ON d.id = e.deployment
		WHERE d.gone_index IS NULL AND e.index >= d.create_index`)
	history["deployment_events"] = lines(t, tx, `SELECT to_jsonb(e) FROM deployment_events e`)
	got["audit"] = lines(t, tx, fmt.Sprintf("SELECT to_jsonb(a) - 'checksum' FROM audit a WHERE index > %d", auditFrom))
	return applied, got, projection(t, s), history
}

func lines(t testing.TB, tx pgx.Tx, sql string) []string {
	t.Helper()
	rows, err := tx.Query(context.Background(), sql)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := pgx.CollectRows(rows, pgx.RowTo[json.RawMessage])
	if err != nil {
		t.Fatal(err)
	}
	out := make([]string, len(raw))
	for i, r := range raw {
		out[i] = canonical(t, r)
	}
	slices.Sort(out)
	return out
}

// canonical returns JSON with sorted keys.
func canonical(t testing.TB, raw []byte) string {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%s: %v", raw, err)
	}
	b, err := json.Marshal(storableIn(v))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// storableIn replaces the NUL characters in a document, which PostgreSQL cannot store.
func storableIn(v any) any {
	switch v := v.(type) {
	case string:
		return strings.ReplaceAll(v, "\x00", "\uFFFD")
	case []any:
		for i := range v {
			v[i] = storableIn(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = storableIn(v[k])
		}
	}
	return v
}

// projection returns the expected content of a mirror of the state. It is built from the objects, independently of the
// mirror's code.
func projection(t testing.TB, s *fsm.State) content {
	c := content{"projects": nil, "deployments": nil, "nodes": nil, "repairs": nil, "deployment_events": nil}
	add := func(table string, row map[string]any) { c[table] = append(c[table], canonical(t, document(row))) }
	for p := range s.Projects("") {
		add("projects", map[string]any{"name": p.Name, "domains": list0(p.Domains), "metadata": map[string]any{"health": p.Health, "user": orEmpty(p.Metadata)},
			"env_names": list0(slices.Sorted(maps.Keys(p.Env))), "active": null(p.Active), "next_number": p.NextNumber, "created_at": stamp(p.CreatedAt),
			"updated_at": stamp(p.UpdatedAt), "create_index": p.CreateIndex, "modify_index": p.ModifyIndex})
	}
	for n := range s.Nodes() {
		add("nodes", map[string]any{"id": n.ID, "state": n.State, "reason": null(n.Reason), "drain": null(string(n.Drain)), "engine": null(n.Engine),
			"version": null(n.Version), "cluster_addr": n.ClusterAddr, "api_addr": n.APIAddr, "ingress_addr": n.IngressAddr, "state_at": stamp(n.StateAt),
			"joined_at": stamp(n.JoinedAt), "create_index": n.CreateIndex, "modify_index": n.ModifyIndex})
	}
	for r := range s.Repairs() {
		add("repairs", map[string]any{"id": r.ID, "kind": r.Kind, "node": r.Node, "project": null(r.Project), "deployment": null(r.Deployment),
			"digest": null(r.Digest), "object": null(r.Object), "reason": r.Reason, "state": r.State, "attempt": r.Attempt, "ordered_at": stamp(r.OrderedAt),
			"finished_at": stamp(r.FinishedAt), "message": null(r.Message), "create_index": r.CreateIndex, "modify_index": r.ModifyIndex})
	}
	for d := range s.Deployments("") {
		add("deployments", deploymentRow(d))
		ordinal := 0
		for i, e := range d.Events {
			if ordinal++; i == 0 || d.Events[i-1].Index != e.Index {
				ordinal = 0
			}
			add("deployment_events", map[string]any{"deployment": d.ID, "index": e.Index, "ordinal": ordinal, "term": e.Term, "at": stamp(e.At),
				"phase": e.Phase, "progress": e.Progress, "attempt": e.Attempt, "node": null(e.Node), "message": e.Message})
		}
	}
	for table := range c {
		slices.Sort(c[table])
	}
	return c
}

func deploymentRow(d *fsm.Deployment) map[string]any {
	c := *d
	c.Events = nil
	row := map[string]any{"id": d.ID, "project": d.Project, "number": d.Number, "status": d.Status, "phase": d.Phase, "phase_progress": d.PhaseProgress,
		"phase_metadata": orEmpty(d.PhaseMetadata), "phase_updated_at": stamp(d.PhaseUpdatedAt), "attempt": d.Attempt, "stuck": d.Stuck,
		"source_type": d.Source.Type, "actor": null(d.Actor), "environment": null(d.Environment), "preview": d.Preview, "automatic": d.Automatic,
		"parent": null(d.Parent), "service": null(d.Service), "rollback_of": null(d.RollbackOf), "replaced": null(d.Replaced), "builder": null(d.Builder), "targets": list0(d.Targets), "failure_code": nil,
		"failure_message": nil, "created_at": stamp(d.CreatedAt), "started_at": stamp(d.StartedAt), "finished_at": stamp(d.FinishedAt), "document": &c,
		"create_index": d.CreateIndex, "modify_index": d.ModifyIndex}
	if d.Failure != nil {
		row["failure_code"], row["failure_message"] = null(string(d.Failure.Code)), null(d.Failure.Message)
	}
	return row
}

func null(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func list0(s []string) []string {
	if s == nil {
		return []string{}
	}
	return s
}

// stamp formats a time as PostgreSQL does in JSON.
func stamp(t fsm.Time) any {
	if t == 0 {
		return nil
	}
	text := t.Std().Format("2006-01-02T15:04:05.999")
	return text + "+00:00"
}

// auditRowsOf returns the audit records that a state machine retains.
func auditRowsOf(t testing.TB, f *fsm.FSM) (rows []string) {
	t.Helper()
	records := f.AuditSince(f.AuditFrom())
	ordinal := 0
	for i, a := range records {
		if ordinal++; i == 0 || records[i-1].Index != a.Index {
			ordinal = 0
		}
		b, err := json.Marshal(map[string]any{"index": a.Index, "ordinal": ordinal, "at": stamp(a.At), "actor": a.Actor, "action": a.Action,
			"object": null(a.Object), "refused": null(a.Refused),
			"project": null(a.Project), "token": null(a.Token), "via": null(a.Via), "address": null(a.Address), "request": null(a.Request), "changes": null(a.Changes)})
		if err != nil {
			t.Fatal(err)
		}
		rows = append(rows, canonical(t, b))
	}
	slices.Sort(rows)
	return rows
}

// agree compares the database with the state replayed to the mirror's index, and returns that index.
func agree(t testing.TB, m *machine, dsn string) (applied uint64, history content) {
	t.Helper()
	var f *fsm.FSM
	applied, got, want, history := tablesOf(t, dsn, func(applied uint64) (*fsm.State, uint64) {
		f = m.Until(applied).FSM
		return f.State(), f.AuditFrom()
	})
	want["audit"] = auditRowsOf(t, f)
	for table := range got {
		if diff := cmp.Diff(want[table], got[table], cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("at index %d %s of the mirror is not that of the state (-want +got):\n%s", applied, table, diff)
		}
	}
	return applied, history
}
