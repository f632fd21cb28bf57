package mirror

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kontiki/errs"
	"kontiki/internal/mirror/postgrestest"
)

// The mirror works through PgBouncer with its default configuration and pool_mode=session.
func TestSessionPooler(t *testing.T) {
	s := postgrestest.Start(t, postgrestest.Options{})
	db, pooler := s.Schema(t), s.Pooler(t, "session")
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSNThrough(pooler.Dir), often)
	stop := running(t, mirror, 1)
	m.deploy(1, "blog")
	caught(t, mirror, m)
	next := 1
	for what, harm := range map[string]func(){
		"the pooler": func() { pooler.Stop(t); pooler.Start(t) },
		"the server": func() { s.Kill(); s.Restart(t) },
	} {
		failures := mirror.Status().Failures
		harm()
		until(t, what+" was started again, and the mirror notices", func() bool { return mirror.Status().Failures > failures })
		next++
		m.fail(m.begin(next, "shop"))
		caught(t, mirror, m)
	}
	if found, err := mirror.Verify(t.Context()); err != nil || found.Repaired() != 0 {
		t.Errorf("compared: %+v, %v", found, err)
	}
	if past, err := mirror.History(t.Context(), HistoryQuery{Project: "shop"}); err != nil || len(past) != 2 {
		t.Errorf("history: %d deployments, %v", len(past), err)
	}
	stop()
	second := newMirror(t, m, db.DSNThrough(pooler.Dir))
	running(t, second, 2) // the next leader
	m.deploy(9, "blog")
	caught(t, second, m)
	agree(t, m, db.DSN())
}

// Transaction pooling would share the mirror's session state, such as temporary tables and timeouts, with other
// clients. It is detected whether the pooler reuses the most or the least recently used connection.
func TestTransactionPoolerIsRejected(t *testing.T) {
	s := postgrestest.Start(t, postgrestest.Options{})
	for name, setting := range map[string]string{"the last": "server_round_robin=0", "by turns": "server_round_robin=1"} {
		t.Run(name, func(t *testing.T) {
			db, pooler := s.Database(t), s.Pooler(t, "transaction", setting)
			busy(t, db.DSNThrough(pooler.Dir), 3)
			m := newMachine(t)
			mirror := newMirror(t, m, db.DSNThrough(pooler.Dir), func(c *Config) { c.Rest = 10 * time.Millisecond })
			running(t, mirror, 1)
			failed(t, mirror, errs.Unavailable)
			if e := mirror.Status().LastError; !strings.Contains(e.Message, "uses transaction pooling") || !strings.Contains(e.Hint, "pool_mode=session") {
				t.Errorf("it says %q (%s)", e.Message, e.Hint)
			}
			pooler.Stop(t) // the database is dropped when the test ends
			if made := db.Exec(t, "SELECT count(*) FROM pg_class WHERE relnamespace = current_schema()::regnamespace"); made != "0" {
				t.Errorf("%s relations were made", made)
			}
		})
	}
}

// busy makes a pooler open the given number of server connections, and leaves them idle.
func busy(t *testing.T, dsn string, connections int) {
	t.Helper()
	var open []*pgx.Conn
	for _, do := range []string{"BEGIN", "COMMIT"} {
		for i := range connections {
			if do == "BEGIN" {
				conn, err := pgx.Connect(t.Context(), dsn)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close(context.Background())
				open = append(open, conn)
			}
			if _, err := open[i].PgConn().Exec(t.Context(), do).ReadAll(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
