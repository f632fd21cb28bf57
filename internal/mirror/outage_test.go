package mirror

import (
	"strconv"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// failed waits until the mirror has failed with a code.
func failed(t testing.TB, m *Mirror, code errs.Code) {
	t.Helper()
	until(t, "it fails with "+string(code), func() bool {
		s := m.Status()
		return s.LastError != nil && s.LastError.Code == code && s.State != StateStreaming
	})
}

// The server is stopped, crashed, paused, emptied and restored to an earlier state. Cluster writes continue, the lag is
// reported, and the mirror catches up.
func TestSystemOutages(t *testing.T) {
	s := postgrestest.Start(t, postgrestest.Options{})
	db := s.Database(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN(), func(c *Config) { c.Timeout = time.Second })
	running(t, mirror, 1)
	n := 0
	some := func() {
		n++
		m.deploy(n, "blog")
		m.fail(m.begin(1000+n, "shop"))
	}
	some()
	caught(t, mirror, m)
	backup, at := s.Backup(t), m.State().Index
	life := mirror.Status().Life
	for name, harm := range map[string]struct{ harm, heal func() }{
		"stopped": {s.Stop, func() { s.Restart(t) }},
		"crashed": {s.Kill, func() { s.Restart(t) }},
		"paused":  {s.Pause, s.Continue},
	} {
		t.Run(name, func(t *testing.T) {
			some()
			caught(t, mirror, m)
			harm.harm()
			heal := sync.OnceFunc(harm.heal)
			defer heal() // even if the test fails, because other tests use the server
			began := mirror.Status().Failures
			some()
			until(t, "the mirror notices", func() bool { return mirror.Status().Failures > began })
			if got := mirror.Status(); got.LagEntries == 0 || got.LagSeconds == 0 || got.LastError.Code != errs.Unavailable || got.State != StateConnecting {
				t.Errorf("meanwhile the status is %+v", got)
			}
			some()
			heal()
			caught(t, mirror, m)
			applied, _ := agree(t, m, db.DSN())
			if applied != m.State().Index || mirror.Status().Life != life {
				t.Errorf("it is at index %d of life %s", applied, mirror.Status().Life)
			}
		})
	}
	t.Run("emptied", func(t *testing.T) {
		db.Wipe(t)
		some()
		until(t, "another life begins", func() bool { return mirror.Status().Life != life })
		caught(t, mirror, m)
		agree(t, m, db.DSN())
	})
	t.Run("set back to a backup", func(t *testing.T) {
		m.ok(fsm.ProjectDelete{Name: "shop"})
		caught(t, mirror, m)
		s.Restore(t, backup)
		some()
		until(t, "the mirror has looked", func() bool { return mirror.Status().Life == life })
		caught(t, mirror, m)
		agree(t, m, db.DSN())
		from, err := strconv.ParseUint(db.Exec(t, "SELECT history_from FROM mirror_state"), 10, 64)
		if err != nil || from <= at {
			t.Errorf("the history is said to be whole from %d, %v: the backup was of %d", from, err, at)
		}
	})
}

// The cluster may learn that its mirror was restored to an earlier state before anything is written to it. Records that
// the cluster no longer retained are still missing from the mirror's history.
func TestRewoundMirrorReportsMissingHistory(t *testing.T) {
	s := postgrestest.Start(t, postgrestest.Options{})
	db := s.Database(t)
	m := newMachine(t)
	m.ok(fsm.MirrorReport{})
	lead := func(term uint64) {
		mirror := newMirror(t, m, db.DSN())
		stop := running(t, mirror, term)
		caught(t, mirror, m)
		stop()
	}
	m.deploy(1, "blog")
	lead(1)
	backup, at := s.Backup(t), m.State().Index
	m.deploy(2, "shop")
	lead(2)
	m.ok(fsm.MirrorReport{Applied: m.State().Index}, fsm.ProjectDelete{Name: "shop"})
	lead(3)
	gone := m.State().Index
	s.Restore(t, backup)
	m.ok(fsm.MirrorReport{Applied: at, Reset: true})
	lead(4)
	agree(t, m, db.DSN())
	from, err := strconv.ParseUint(db.Exec(t, "SELECT history_from FROM mirror_state"), 10, 64)
	if err != nil || from < gone || db.Exec(t, "SELECT count(*) FROM deployments WHERE project = 'shop'") != "0" {
		t.Errorf("the history is said to be whole from %d, %v; a deployment that came after %d went at %d", from, err, at, gone)
	}
}

// A slow database delays only the mirror.
func TestASlowDatabase(t *testing.T) {
	s := postgrestest.Shared(t)
	db, p := s.Schema(t), newProxy(t, s)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSNThrough(p.dir))
	running(t, mirror, 1)
	caught(t, mirror, m)
	p.slow.Store(int64(50 * time.Millisecond))
	p.paused.Lock()
	resume := sync.OnceFunc(p.paused.Unlock)
	defer resume()
	before := mirror.Status().Transactions
	for n := 1; n <= 20; n++ {
		m.deploy(n, "blog")
	}
	if got := mirror.Status(); got.Transactions > before+1 || got.LagEntries == 0 {
		t.Errorf("twenty deployments waited for the database: %+v", got)
	}
	resume()
	caught(t, mirror, m)
	agree(t, m, db.DSN())
	if got := mirror.Status(); got.Failures != 0 {
		t.Errorf("slow is not away: %+v", got)
	}
}

// A server with a full disk rejects rows. Mirroring resumes when space is available.
func TestAFullDatabase(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	db.Exec(t, `CREATE TABLE refused (n int); CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN RAISE EXCEPTION 'could not extend file: No space left on device' USING ERRCODE = '53100'; END $$;
		CREATE TRIGGER no_room BEFORE INSERT ON deployment_events FOR EACH ROW EXECUTE FUNCTION no_room()`)
	m.deploy(1, "blog")
	failed(t, mirror, errs.DiskFull)
	m.deploy(2, "blog")
	db.Exec(t, "DROP TRIGGER no_room ON deployment_events")
	caught(t, mirror, m)
	agree(t, m, db.DSN())
}

// If several nodes migrate concurrently, each migration runs once.
func TestMirrorsThatStartConcurrently(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	var mirrors []*Mirror
	for term := range uint64(4) {
		mirrors = append(mirrors, newMirror(t, m, db.DSN()))
		running(t, mirrors[term], term+1)
	}
	caught(t, mirrors[3], m)
	agree(t, m, db.DSN())
	if got := db.Exec(t, "SELECT count(*) FROM kontiki_schema_version WHERE version_id > 0"); got != strconv.Itoa(newest) {
		t.Errorf("%s migrations were made, of %d", got, newest)
	}
}

func TestTheFirstCopyHasTheHistoryThatWasRetained(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.ok(fsm.MirrorReport{}) // the mirror is configured, but unreachable
	m.deploy(1, "shop")
	m.ok(fsm.ProjectDelete{Name: "shop"})
	m.deploy(2, "shop")
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	_, history := agree(t, m, db.DSN())
	if events := db.Exec(t, "SELECT count(*) FROM deployment_events WHERE deployment = '"+nth(1)+"'"); len(history["deployments"]) != 1 || events == "0" {
		t.Errorf("the history has the deployments %v, and %s events of the deleted one", history["deployments"], events)
	}
	verified(t, mirror, Verification{})
}
