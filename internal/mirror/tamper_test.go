package mirror

import (
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// verified runs a full verification and checks the result.
func verified(t testing.TB, m *Mirror, want Verification) {
	t.Helper()
	got, err := m.Verify(t.Context())
	if err != nil || got != want {
		t.Fatalf("it has found %+v, %v, want %+v", got, err, want)
	}
}

// reword rewrites the messages of events as a version with other wording would have written them.
const reword = "UPDATE deployment_events SET message = upper(message); UPDATE deployment_events e SET checksum = " + eventSum

// Any manual change to a row is detected and repaired.
func TestRowsThatAreChangedByHandAreSetRight(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	m.deploy(2, "shop")
	m.ok(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n3", Project: "blog", Deployment: nth(1), Reason: "a new node"})
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	verified(t, mirror, Verification{})
	for _, c := range []struct {
		sql  string
		want Verification
	}{
		{"UPDATE deployments SET phase_progress = 7 WHERE project = 'blog'", Verification{Differing: 1}},
		{"UPDATE deployments SET document = document || '{\"actor\":\"mallory\"}'", Verification{Differing: 2}},
		{"UPDATE deployments SET gone_index = 3 WHERE project = 'blog'", Verification{Differing: 1}},
		{"UPDATE projects SET metadata = jsonb_set(metadata, '{health,well}', '\"unhealthy\"')", Verification{Differing: 2}},
		{"DELETE FROM projects WHERE name = 'shop'", Verification{Missing: 1}},
		{"DELETE FROM deployments WHERE project = 'shop'", Verification{Missing: 1}},
		{"UPDATE nodes SET id = 'n9' WHERE id = 'n2'", Verification{Missing: 1, Foreign: 1}},
		{"UPDATE repairs SET reason = ''", Verification{Differing: 1}},
		{"UPDATE deployment_events SET message = 'x' WHERE (deployment, index, ordinal) = (SELECT deployment, index, ordinal FROM deployment_events ORDER BY 1, 2, 3 LIMIT 1)", Verification{Differing: 1}},
		{"DELETE FROM deployment_events WHERE deployment = (SELECT max(deployment) FROM deployment_events) AND phase = 'queued'", Verification{Missing: 1}},
		{"INSERT INTO deployment_events SELECT deployment, index, 77, term, at, phase, progress, attempt, node, message, checksum FROM deployment_events ORDER BY 1, 2, 3 LIMIT 1", Verification{Foreign: 1}},
		{reword, Verification{}},
		{"UPDATE audit SET actor = 'nobody' WHERE index = 1", Verification{Differing: 1}},
		{"DELETE FROM audit WHERE index = 1", Verification{Missing: 1}},
		{"INSERT INTO audit VALUES (1, 5, now(), 'x', 'y', NULL, NULL, '')", Verification{Foreign: 1}},
		{"INSERT INTO deployment_events SELECT '" + nth(99) + "', index, ordinal, term, at, phase, progress, attempt, node, message, checksum FROM deployment_events WHERE deployment = '" + nth(1) + "' AND phase = 'queued'", Verification{Foreign: 1}},
		{"INSERT INTO audit SELECT 1000000, ordinal, at, actor, action, object, refused, checksum FROM audit WHERE index = 1", Verification{Foreign: 1}},
		{"INSERT INTO audit SELECT 0, ordinal, at, actor, action, object, refused, checksum FROM audit WHERE index = 1", Verification{Foreign: 1}},
		{"TRUNCATE nodes", Verification{Missing: 3}},
		{"INSERT INTO projects SELECT 'forged', domains, metadata, env_names, NULL, 1, now(), now(), 1, 1, NULL, NULL FROM projects LIMIT 1", Verification{Foreign: 1}},
	} {
		db.Exec(t, c.sql)
		verified(t, mirror, c.want)
		agree(t, m, db.DSN())
	}
	verified(t, mirror, Verification{})
	if got := mirror.Status().Verified; got.Passes < 15 || got.Repaired() == 0 || got.Rows == 0 || got.At.IsZero() {
		t.Errorf("the status says %+v", got)
	}
}

// Background verification detects manual changes within a bounded time.
func TestTamperingIsDetectedAutomatically(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	mirror := newMirror(t, m, db.DSN(), often)
	running(t, mirror, 1)
	caught(t, mirror, m)
	db.Exec(t, "UPDATE deployments SET status = 'failed'; DELETE FROM deployment_events WHERE ordinal = 0; DELETE FROM nodes")
	before := mirror.Status().Verified.Passes
	until(t, "two passes are over", func() bool { return mirror.Status().Verified.Passes >= before+2 })
	if got := mirror.Status().Verified; got.Missing < 4 || got.Differing == 0 {
		t.Errorf("it has found %+v", got)
	}
	agree(t, m, db.DSN())
}

// Verification resumes after a broken connection. If it restarted, frequent disconnects would keep it from ever
// finishing.
func TestPassResumesInTheNextSession(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	mirror := newMirror(t, m, db.DSN()) // the second part is not due for minutes
	const point = "mirror.compare.before"
	dir, fired := armed(t, point+"=hold")
	stop := running(t, mirror, 1)
	until(t, "the first pass has begun", func() bool { return fired(point) })
	release(t, dir, point)
	caught(t, mirror, m)
	broken := time.Now()
	db.Exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '"+(&session{m: mirror, term: 1}).name()+"'")
	m.deploy(2, "blog")
	until(t, "the connection has broken", func() bool { return mirror.Status().Failures == 1 })
	caught(t, mirror, m)
	stop()
	if mirror.pass.began.After(broken) || mirror.pass.before < len(steps) {
		t.Errorf("the connection broke at %v, the pass is %+v", broken, mirror.pass)
	}
}

// Events that predate their deployment may belong to an earlier one with the same ID, so they are reported like other
// history.
func TestEventsOfBeforeADeploymentAreReported(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	db.Exec(t, "INSERT INTO deployment_events SELECT deployment, 1, 0, term, at, phase, progress, attempt, node, message, checksum FROM deployment_events WHERE phase = 'queued'")
	verified(t, mirror, Verification{Altered: 1})
	agree(t, m, db.DSN())
}

// History that the cluster no longer has cannot be restored. Changes to it are reported and left in place.
func TestHistoryThatIsChangedByHandIsReported(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	m.deploy(1, "blog")
	m.deploy(2, "blog")
	caught(t, mirror, m)
	m.ok(fsm.ProjectDelete{Name: "blog"})
	m.deploy(3, "shop")
	caught(t, mirror, m)
	verified(t, mirror, Verification{})
	db.Exec(t, "UPDATE deployments SET status = 'failed' WHERE id = '"+nth(1)+"'; UPDATE projects SET gone_index = 1 WHERE name = 'blog'")
	verified(t, mirror, Verification{Altered: 2})
	db.Exec(t, "UPDATE deployment_events SET message = 'x' WHERE deployment = '"+nth(2)+"' AND phase = 'active'")
	verified(t, mirror, Verification{Altered: 3})
	if got := mirror.Status().Verified; got.Altered != 3 || got.Repaired() != 0 {
		t.Errorf("the status says %+v", got)
	}
	if got := db.Exec(t, "SELECT status FROM deployments WHERE id = '"+nth(1)+"'"); got != "failed" {
		t.Errorf("history was set to %s", got)
	}
	agree(t, m, db.DSN())
}

// Foreign rows that conflict with new ones are replaced.
func TestConflictingRows(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	at := number(m.State().Index + 1)
	db.Exec(t, `INSERT INTO projects SELECT 'shop', domains, metadata, env_names, NULL, 1, now(), now(), 1, 1, NULL, NULL FROM projects;
		INSERT INTO deployment_events VALUES ('`+nth(2)+`', `+at+`, 0, 1, now(), 'queued', 0, 0, NULL, 'forged', '');
		INSERT INTO audit VALUES (`+at+`, 0, now(), 'x', 'y', NULL, NULL, '')`)
	m.deploy(2, "shop")
	caught(t, mirror, m)
	agree(t, m, db.DSN())
	if got := mirror.Status(); got.Failures != 0 {
		t.Errorf("the status is %+v", got)
	}
}

// A timeline that the cluster truncates in the middle stays complete in the mirror, and manual changes to it are
// detected.
func TestALongTimeline(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	id := m.begin(1, "blog")
	total := func() string { return db.Exec(t, "SELECT count(*) FROM deployment_events") }
	caught(t, mirror, m)
	for attempt := 1; m.State().Deployment(id).WholeTimeline() || attempt < 150; attempt++ {
		key := fsm.StepKey{Deployment: id, Phase: fsm.PhasePullingSource, Attempt: attempt, Node: "n1"}
		m.ok(fsm.StepReport{StepKey: key, Failure: &fsm.Failure{Code: errs.Unavailable, Message: "not yet\x00", Transient: true}},
			fsm.DeploymentRetry{ID: id, Phase: key.Phase, Node: "n1", Attempt: attempt, Reason: "again"})
		if attempt%20 == 0 {
			caught(t, mirror, m)
		}
	}
	caught(t, mirror, m)
	before := total()
	if kept := len(m.State().Deployment(id).Events); before <= number(kept) && len(before) == len(number(kept)) {
		t.Fatalf("the mirror has %s events, the state %d", before, kept)
	}
	db.Exec(t, reword)
	verified(t, mirror, Verification{})
	db.Exec(t, "UPDATE deployment_events SET message = 'x' WHERE index = (SELECT max(index) FROM deployment_events)")
	got, err := mirror.Verify(t.Context())
	if err != nil || got.Differing == 0 || got.Altered != 0 {
		t.Errorf("of the end it has found %+v, %v", got, err)
	}
	db.Exec(t, "DELETE FROM deployment_events WHERE index = (SELECT max(index) FROM deployment_events)")
	if got, err = mirror.Verify(t.Context()); err != nil || got.Missing == 0 {
		t.Errorf("of the end it has found %+v, %v", got, err)
	}
	if got := total(); got != before {
		t.Errorf("there were %s events, there are %s", before, got)
	}
	if _, err := mirror.Rebuild(t.Context()); err != nil || total() != before {
		t.Errorf("written anew there are %s events of %s, %v", total(), before, err)
	}
	middle := m.State().Deployment(id).Events[50].Index
	db.Exec(t, "UPDATE deployment_events SET node = 'n7' WHERE index = (SELECT min(index) FROM deployment_events e WHERE index > "+number(middle)+
		" AND NOT index = ANY('{"+strings.Join(indexesOf(m.State().Deployment(id)), ",")+"}'::bigint[]))")
	if got, err = mirror.Verify(t.Context()); err != nil || got.Altered == 0 || got.Repaired() != 0 {
		t.Errorf("of the middle it has found %+v, %v", got, err)
	}
}

func indexesOf(d *fsm.Deployment) (out []string) {
	for _, e := range d.Events {
		out = append(out, number(e.Index))
	}
	return out
}
