//go:build bench

package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// The targets are for streaming, relative to a plain COPY of the same rows, and for a full copy of a large state.
const (
	streamTarget = 0.5
	benchBatches = 40
	benchBatch   = 100 // deployments that are created in one batch and finish in the next
	wholeSize    = 100_000
	wholeEvents  = 1_000_000
)

// quick returns the six commands that complete a deployment with one target. They produce nine events, including its
// eventual replacement.
func quick(n int, project string) (begin, end []fsm.Body) {
	id := nth(n)
	c := creation(n, project)
	c.Spec.Replicas = 1
	key := func(phase fsm.Phase) fsm.StepReport {
		return fsm.StepReport{Deployment: id, Phase: phase, Attempt: 1, Node: "n1", Message: "done by n1"}
	}
	then := func(phases ...fsm.Phase) *fsm.StepReport {
		first := key(phases[0])
		last := &first
		for _, p := range phases[1:] {
			next := key(p)
			last.Then, last = &next, &next
		}
		return &first
	}
	build := key(fsm.PhaseBuilding)
	build.Artifact = &fsm.Artifact{Content: digest("content"), Format: "tar.zst", Manifest: digest("manifest"), Files: 3, Bytes: 300}
	build.Held = []fsm.Held{{Digest: digest("content"), Size: 70, Nodes: []string{"n1"}}, {Digest: digest("manifest"), Size: 7, Nodes: []string{"n1"}}}
	route := key(fsm.PhaseUpdatingRoutes)
	route.Instance = &fsm.Instance{Node: "n1", Endpoint: "http://n1:80"}
	route.Then = then(fsm.PhaseHealthCheck)
	return []fsm.Body{c, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}}, key(fsm.PhasePullingSource)},
		[]fsm.Body{build, *then(fsm.PhaseCopyingFiles, fsm.PhaseCreatingSymlinks), route}
}

// stumbled is like quick, but the first build attempt fails, which adds two events.
func stumbled(n int, project string) []fsm.Body {
	begin, end := quick(n, project)
	build := end[0].(fsm.StepReport)
	failed := fsm.StepReport{StepKey: build.StepKey, Failure: &fsm.Failure{Code: errs.BuildFailed, Message: "out of memory", Transient: true}}
	build.Attempt++
	return slices.Concat(begin, []fsm.Body{failed, fsm.DeploymentRetry{ID: nth(n), Phase: fsm.PhaseBuilding, Node: "n1", Attempt: 1, Reason: "again"}, build}, end[1:])
}

// apply applies commands in entries of a hundred. All must succeed.
func (m *machine) apply(bodies []fsm.Body) {
	m.t.Helper()
	for group := range slices.Chunk(bodies, 100) {
		for i, r := range m.send(group...) {
			if r.Err != nil {
				m.t.Fatalf("%s: %v", group[i].Kind(), r.Err)
			}
		}
	}
}

// writer returns a session that has claimed the mirror, without starting Run.
func writer(t testing.TB, m *Mirror) *session {
	t.Helper()
	ctx := t.Context()
	m.begin(1)
	s := &session{m: m, term: 1}
	conn, err := m.dial(ctx, s.name())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its server ends with the test
	s.conn = conn
	for _, do := range []func() error{func() error { return m.prepare(ctx, conn) }, func() error { return s.stages(ctx) }, func() error { return s.claim(ctx, false) }} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// copied holds rows by table, in the form that the client's COPY accepts.
type copied map[string][][]any

// rowsOf returns the rows of a batch of changes, ready to copy. Keys are made unique per batch, because a row that
// changes twice is stored once.
func rowsOf(t testing.TB, c *changes, batch int) copied {
	t.Helper()
	out := copied{}
	for _, x := range tables {
		for _, o := range append(slices.Clone(c.created[x]), c.changed[x]...) {
			out[x.name] = append(out[x.name], parsed(t, x.name, batch, o.write))
		}
	}
	for _, d := range c.events {
		for i := range d.Events {
			if d.Events[i].Index > c.after {
				out["deployment_events"] = append(out["deployment_events"], parsed(t, "", batch, event{d.ID, i, &d.Events[i]}.write))
			}
		}
	}
	for _, a := range c.audit {
		out["audit"] = append(out["audit"], parsed(t, "", batch, a.write))
	}
	return out
}

// parsed returns a row's values in the form that the client accepts.
func parsed(t testing.TB, keyed string, batch int, write func(*line)) []any {
	t.Helper()
	var l line
	write(&l)
	fields := strings.Split(string(l.b), "\t")
	row := make([]any, len(fields))
	for i, f := range fields {
		if f != `\N` {
			row[i] = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\t`, "\t").Replace(f)
		}
	}
	if keyed != "" {
		row[0] = fmt.Sprint(row[0], "-", batch)
	}
	return row
}

// typed converts text values to the client's types for the columns of a table.
func typed(t testing.TB, conn *pgx.Conn, table string, columns []string, rows [][]any) [][]any {
	t.Helper()
	var oids []uint32
	got, err := conn.Query(t.Context(), "SELECT "+list("", columns)+" FROM "+table+" LIMIT 0")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range got.FieldDescriptions() {
		oids = append(oids, f.DataTypeOID)
	}
	got.Close()
	for _, row := range rows {
		for i := range row {
			text, ok := row[i].(string)
			if !ok {
				continue
			}
			kind, known := conn.TypeMap().TypeForOID(oids[i])
			if !known {
				t.Fatalf("%s has a type %d", columns[i], oids[i])
			}
			v, err := kind.Codec.DecodeValue(conn.TypeMap(), oids[i], pgx.TextFormatCode, []byte(text))
			if err != nil {
				t.Fatalf("%s of %s: %q: %v", columns[i], table, text, err)
			}
			if kind.Name == "jsonb" {
				v = json.RawMessage(text)
			}
			row[i] = v
		}
	}
	return rows
}

func columnsOf(table string) []string {
	switch table {
	case "deployment_events":
		return eventColumns
	case "audit":
		return auditColumns
	}
	return tableOf(table).columns
}

// Streaming is at least half as fast as a plain COPY of the same rows.
func TestBenchStream(t *testing.T) {
	server := postgrestest.Start(t, postgrestest.Options{Durable: true})
	db, raw := server.Database(t), server.Database(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN())
	s := writer(t, mirror)
	if _, err := s.writeFullCopy(t.Context()); err != nil {
		t.Fatal(err)
	}
	other := writer(t, newMirror(t, m, raw.DSN())).conn
	var ours, theirs time.Duration
	total, n := 0, 0
	var open []fsm.Body
	for batch := range benchBatches {
		begun := open
		open = nil
		for range benchBatch {
			n++
			begin, end := quick(n, fmt.Sprint("p", n%500))
			begun, open = append(begun, begin...), append(open, end...)
		}
		m.apply(begun)
		c := s.changes(m.State())
		rows := rowsOf(t, c, batch)
		for table := range rows {
			typed(t, other, table, columnsOf(table), rows[table])
		}
		began := time.Now()
		if err := s.advance(t.Context()); err != nil {
			t.Fatal(err)
		}
		ours += time.Since(began)
		began = time.Now()
		copyRaw(t, other, rows)
		theirs += time.Since(began)
		for table := range rows {
			total += len(rows[table])
		}
	}
	agree(t, m, db.DSN())
	speed, base := float64(total)/ours.Seconds(), float64(total)/theirs.Seconds()
	t.Logf("streaming %d rows in %d transactions: %.0f rows/s; COPY of the same rows by the client: %.0f rows/s; %.2f of it, target %.1f",
		total, benchBatches, speed, base, speed/base, streamTarget)
	if speed < streamTarget*base {
		t.Errorf("%.2f is below the target", speed/base)
	}
}

// copyRaw copies the rows with a plain COPY in one transaction.
func copyRaw(t testing.TB, conn *pgx.Conn, rows copied) {
	t.Helper()
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for table, of := range rows {
		if _, err := tx.CopyFrom(t.Context(), pgx.Identifier{table}, columnsOf(table), pgx.CopyFromRows(of)); err != nil {
			t.Fatalf("%s: %v", table, err)
		}
	}
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// A large state is written to an empty database, and then over existing rows.
func TestBenchRebuild(t *testing.T) {
	server := postgrestest.Start(t, postgrestest.Options{Durable: true, Settings: []string{"max_wal_size=4GB"}})
	db := server.Database(t)
	m := newMachine(t)
	events := 0
	for n := 1; n <= wholeSize; n++ {
		m.apply(stumbled(n, fmt.Sprint("p", n%1250)))
		if n%1000 == 0 {
			clear(m.Entries()) // they are never replayed
		}
	}
	for d := range m.State().Deployments("") {
		events += len(d.Events)
	}
	if events < wholeEvents {
		t.Fatalf("there are only %d events", events)
	}
	s := writer(t, newMirror(t, m, db.DSN()))
	var empty time.Duration
	for _, what := range []string{"into empty tables", "over existing rows"} {
		peak := peakHeap()
		began := time.Now()
		rows, err := s.writeFullCopy(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		took := time.Since(began)
		t.Logf("a rebuild of %d deployments with %d events, %s: %d rows in %s, %.0f rows/s, %d MB of memory at most besides the state",
			wholeSize, events, what, rows, took.Round(time.Millisecond), float64(rows)/took.Seconds(), peak()>>20)
		if empty = cmp.Or(empty, took); took > 3*empty { // as it does if a statement reads the whole table for each chunk
			t.Errorf("the rebuild %s took %.1fx as long as the first, the target is 3x", what, took.Seconds()/empty.Seconds())
		}
	}
}

// peakHeap measures the peak heap growth until the returned function is called.
func peakHeap() func() uint64 {
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	runtime.GC()
	before := heap()
	most, done := before, make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				most = max(most, heap())
			case <-done:
				return
			}
		}
	})
	return func() uint64 {
		close(done)
		wg.Wait()
		return most - before
	}
}
