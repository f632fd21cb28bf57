package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	raftlog "kontiki/cluster"
	"kontiki/fsm"
	"kontiki/internal/mirror/pgserver"
	"kontiki/internal/mirror/postgrestest"
)

// mirrorTables are the rows that a mirror has or should have, by table and key, each as the JSON of its columns.
type mirrorTables map[string]map[string]map[string]any

// ExpectedMirror is the expected mirror content at a log index. It is built by reading the state after each log entry.
type ExpectedMirror struct {
	f      *fsm.FSM
	t      testing.TB
	rows   mirrorTables
	gone   map[string]map[string]uint64 // by table and key, the entry that removed the row
	events map[string]uint64            // by key, the entry that created the event
	seen   uint64                       // the last entry that was read
}

// ReplayMirror computes the expected mirror content from a node's stored log.
func ReplayMirror(t testing.TB, n *Node, upTo uint64) *ExpectedMirror {
	t.Helper()
	e := &ExpectedMirror{f: fsm.New(), t: t, rows: mirrorTables{}, gone: map[string]map[string]uint64{}, events: map[string]uint64{}}
	first := uint64(0)
	err := raftlog.Replay(n.Data("raft"), upTo, e.f, func(index uint64) error {
		if first == 0 {
			first = index
		}
		e.readState()
		e.seen = index
		return nil
	})
	if err != nil {
		t.Fatalf("replay the log of node %s up to entry %d: %v", n.Name, upTo, err)
	}
	if first != 1 {
		t.Fatalf("the log of node %s is not whole: it begins at entry %d", n.Name, first)
	}
	return e
}

// readState records the changes made by the newest entry. It starts with the tombstones, because an object that one
// entry both changed and removed is not in the resulting state.
func (e *ExpectedMirror) readState() {
	s := e.f.State()
	for stone := range s.TombstonesSince(e.seen) {
		o, err := stone.Removed()
		if err != nil {
			e.t.Fatal(err)
		}
		e.record(o)
	}
	now := map[string]map[string]bool{"projects": {}, "deployments": {}, "nodes": {}, "repairs": {}}
	for p := range s.Projects("") {
		now["projects"][p.Name] = true
		e.record(p)
	}
	for d := range s.Deployments("") {
		now["deployments"][d.ID] = true
		e.record(d)
	}
	for n := range s.Nodes() {
		now["nodes"][n.ID] = true
		e.record(n)
	}
	for o := range s.Repairs() {
		now["repairs"][o.ID] = true
		e.record(o)
	}
	for table, there := range now {
		for key := range e.rows[table] {
			if !there[key] && e.gone[table][key] == 0 {
				set(e.gone, table, key, s.Index)
			}
		}
	}
	ordinal, last := 0, uint64(0)
	for _, a := range e.f.AuditSince(e.seen) {
		if ordinal++; a.Index != last {
			ordinal, last = 0, a.Index
		}
		e.put("audit", fmt.Sprintf("%d/%d", a.Index, ordinal), a.Index, func() map[string]any {
			return with(e.t, jsonOf(e.t, a), map[string]any{"ordinal": ordinal})
		})
	}
}

// record records an object's state after the newest entry. It ignores nil.
func (e *ExpectedMirror) record(o any) {
	switch o := o.(type) {
	case *fsm.Project:
		e.put("projects", o.Name, o.ModifyIndex, func() map[string]any { return projectRow(e.t, o) })
	case *fsm.Deployment:
		e.put("deployments", o.ID, o.ModifyIndex, func() map[string]any { return deploymentRow(e.t, o) })
		e.recordEvents(o)
	case *fsm.Node:
		e.put("nodes", o.ID, o.ModifyIndex, func() map[string]any { return jsonOf(e.t, o) })
	case *fsm.Repair:
		e.put("repairs", o.ID, o.ModifyIndex, func() map[string]any { return jsonOf(e.t, o) })
	}
}

// recordEvents records the events of the newest entry.
func (e *ExpectedMirror) recordEvents(d *fsm.Deployment) {
	ordinal := 0
	for _, event := range d.Events {
		if event.Index <= e.seen {
			continue
		}
		key := fmt.Sprintf("%s/%d/%d", d.ID, event.Index, ordinal)
		e.put("deployment_events", key, event.Index, func() map[string]any {
			return with(e.t, jsonOf(e.t, event), map[string]any{"deployment": d.ID, "ordinal": ordinal})
		})
		e.events[key] = event.Index
		ordinal++
	}
}

func (e *ExpectedMirror) put(table, key string, modified uint64, row func() map[string]any) {
	if modified <= e.seen {
		return
	}
	set(e.rows, table, key, row())
	delete(e.gone[table], key)
}

func set[T any](in map[string]map[string]T, table, key string, v T) {
	if in[table] == nil {
		in[table] = map[string]T{}
	}
	in[table][key] = v
}

// jsonOf converts a value to a map by way of JSON.
func jsonOf(t testing.TB, o any) (out map[string]any) {
	t.Helper()
	b, err := json.Marshal(o)
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// with adds the JSON of more columns to a row.
func with(t testing.TB, row, more map[string]any) map[string]any {
	t.Helper()
	maps.Copy(row, jsonOf(t, more))
	return row
}

// A row's columns match its object's JSON fields. projectRow and deploymentRow add the columns whose names differ.

func projectRow(t testing.TB, p *fsm.Project) map[string]any {
	user := p.Metadata
	if user == nil {
		user = map[string]string{}
	}
	return with(t, jsonOf(t, p), map[string]any{"metadata": map[string]any{"health": p.Health, "user": user}, "env_names": slices.Sorted(maps.Keys(p.Env))})
}

func deploymentRow(t testing.TB, d *fsm.Deployment) map[string]any {
	c := *d
	c.Events = nil
	more := map[string]any{"document": c, "source_type": d.Source.Type}
	if d.Failure != nil {
		more["failure_code"], more["failure_message"] = d.Failure.Code, d.Failure.Message
	}
	return with(t, jsonOf(t, c), more)
}

// columns returns, as canonical JSON, the columns of row that also exist in of. It omits empty values and normalizes
// time zones.
func columns(t testing.TB, row, of map[string]any) string {
	t.Helper()
	out := map[string]any{}
	for name := range of {
		v := row[name]
		if s, ok := v.(string); ok && s != "" && (name == "at" || strings.HasSuffix(name, "_at")) {
			at, err := time.Parse(time.RFC3339Nano, s)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			v = at.UnixMilli()
		}
		x := reflect.ValueOf(v)
		if !x.IsValid() || x.IsZero() || (x.Kind() == reflect.Slice || x.Kind() == reflect.Map) && x.Len() == 0 {
			continue
		}
		out[name] = v
	}
	b, err := json.Marshal(out)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// mirrorQuery reads the whole mirror in one statement, for a consistent snapshot. It omits checksums, which only the
// mirror can compute.
const mirrorQuery = `SELECT jsonb_build_object(
'state', (SELECT jsonb_build_object('life', life, 'applied', applied_index, 'from', history_from, 'term', writer_term) FROM mirror_state),
'gone', jsonb_build_object(
	'projects', (SELECT jsonb_object_agg(name, gone_index) FROM projects WHERE gone_index IS NOT NULL),
	'deployments', (SELECT jsonb_object_agg(id, gone_index) FROM deployments WHERE gone_index IS NOT NULL),
	'nodes', (SELECT jsonb_object_agg(id, gone_index) FROM nodes WHERE gone_index IS NOT NULL),
	'repairs', (SELECT jsonb_object_agg(id, gone_index) FROM repairs WHERE gone_index IS NOT NULL)),
'rows', jsonb_build_object(
	'projects', (SELECT jsonb_object_agg(name, to_jsonb(t) - '{gone_index,checksum}'::text[]) FROM projects t),
	'deployments', (SELECT jsonb_object_agg(id, to_jsonb(t) - '{gone_index,checksum}'::text[]) FROM deployments t),
	'nodes', (SELECT jsonb_object_agg(id, to_jsonb(t) - '{gone_index,checksum}'::text[]) FROM nodes t),
	'repairs', (SELECT jsonb_object_agg(id, to_jsonb(t) - '{gone_index,checksum}'::text[]) FROM repairs t),
	'audit', (SELECT jsonb_object_agg(index || '/' || ordinal, to_jsonb(t) - 'checksum') FROM audit t),
	'deployment_events', (SELECT jsonb_object_agg(deployment || '/' || index || '/' || ordinal, to_jsonb(t) - 'checksum') FROM deployment_events t)))`

// MirrorContent is the result of mirrorQuery.
type MirrorContent struct {
	State struct {
		Life    string
		Applied uint64
		From    uint64 // history may lack objects created and removed before this entry
		Term    uint64
	}
	Gone map[string]map[string]uint64
	Rows mirrorTables
}

// PSQL runs a query and returns the first column of its only row.
func PSQL(ctx context.Context, db *postgrestest.Database, sql string) ([]byte, error) {
	programs, err := pgserver.Programs()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(programs, "psql"), "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set", "ON_ERROR_STOP=1", "--dbname", db.DSN())
	cmd.Env = []string{"LC_ALL=C"}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	go func() {
		_, _ = in.Write([]byte(sql + ";\n")) // psql reports any failure
		_ = in.Close()
	}()
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return out, err
}

func ReadMirror(t testing.TB, db *postgrestest.Database) (m MirrorContent) {
	t.Helper()
	out, err := PSQL(t.Context(), db, mirrorQuery)
	if err == nil {
		err = json.Unmarshal(out, &m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Compare fails the test unless the mirror has every row as expected and no others. It may lack rows that were removed before
// its history begins.
func (e *ExpectedMirror) Compare(m MirrorContent) {
	e.t.Helper()
	for table, rows := range m.Rows {
		for key, row := range rows {
			if got, want := columns(e.t, row, row), columns(e.t, e.rows[table][key], row); got != want {
				e.t.Errorf("%s: %s is\n%s\nand should be\n%s", table, key, got, want)
			}
			if got, want := m.Gone[table][key], e.gone[table][key]; got != want {
				e.t.Errorf("%s: %s is gone since %d, should be %d", table, key, got, want)
			}
		}
	}
	for table, rows := range e.rows {
		for key := range rows {
			if _, ok := m.Rows[table][key]; !ok && e.needed(table, key, m.State.From) {
				e.t.Errorf("%s: %s is missing; history is whole from entry %d on", table, key, m.State.From)
			}
		}
	}
}

func (e *ExpectedMirror) needed(table, key string, from uint64) bool {
	if table == "deployment_events" {
		id := key[:26]
		return e.gone["deployments"][id] == 0 || e.events[key] > from
	}
	at := e.gone[table][key]
	return at == 0 || at > from
}
