package mirror

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// Rebuild overwrites existing rows, and keeps history that the cluster no longer has.
func TestRebuild(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	m.deploy(1, "blog")
	caught(t, mirror, m)
	m.ok(fsm.ProjectDelete{Name: "blog"})
	m.deploy(2, "shop")
	caught(t, mirror, m)
	life := mirror.Status().Life
	db.Exec(t, "UPDATE deployments SET status = 'failed' WHERE gone_index IS NULL; DELETE FROM audit; DELETE FROM nodes; INSERT INTO deployment_events SELECT deployment, index, 9, term, at, phase, progress, attempt, node, message, checksum FROM deployment_events WHERE deployment = '"+nth(2)+"'")
	got, err := mirror.Rebuild(t.Context())
	if err != nil || got.Applied != m.State().Index || got.Rows == 0 {
		t.Fatalf("%+v, %v", got, err)
	}
	applied, history := agree(t, m, db.DSN())
	if applied != got.Applied || len(history["deployments"]) != 1 || mirror.Status().Life != life {
		t.Errorf("at index %d of life %s there is the history %v", applied, mirror.Status().Life, history["deployments"])
	}
	verified(t, mirror, Verification{})
}

// A cluster restored from a backup is behind its mirror in index and term. Nothing is written until an operator
// confirms.
func TestAMirrorThatIsAheadWaitsForAnOperator(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	restored := &machine{t: t, Log: m.Until(m.Applied()), n: 500}
	m.Lead(7)
	m.deploy(2, "blog")
	m.deploy(3, "shop")
	mirror := newMirror(t, m, db.DSN())
	stop := running(t, mirror, 7)
	caught(t, mirror, m)
	stop()
	for _, term := range []uint64{2, 8} { // both behind in index, the first in term too
		behind := newMirror(t, restored, db.DSN())
		stop := running(t, behind, term)
		failed(t, behind, errs.MirrorAhead)
		if e := behind.Status().LastError; !strings.Contains(e.Hint, "kontiki mirror rebuild") {
			t.Errorf("the hint is %q", e.Hint)
		}
		if _, err := behind.Verify(t.Context()); errs.CodeOf(err) != errs.MirrorAhead {
			t.Errorf("to compare gives %v", err)
		}
		stop()
	}
	life := db.Exec(t, "SELECT life FROM mirror_state")
	behind := newMirror(t, restored, db.DSN())
	running(t, behind, 2)
	failed(t, behind, errs.MirrorAhead)
	if _, err := behind.Rebuild(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, history := agree(t, restored, db.DSN())
	if len(history["deployments"]) != 2 || behind.Status().Life == life {
		t.Errorf("of what is lost there are %v, in life %s", history["deployments"], behind.Status().Life)
	}
	restored.deploy(4, "wiki")
	caught(t, behind, restored)
	agree(t, restored, db.DSN())
}

// History is paginated, includes what the cluster no longer has, and can be read on followers.
func TestHistory(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	reader := newMirror(t, m, db.DSN())
	if _, err := reader.History(t.Context(), HistoryQuery{}); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("without a mirror there is %v", err)
	}
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	for n := 1; n <= 5; n++ {
		m.deploy(n, []string{"blog", "shop"}[n%2])
	}
	m.fail(m.begin(6, "blog"))
	caught(t, mirror, m)
	want, brief := map[string]string{}, map[string]string{}
	for d := range m.State().Deployments("") {
		want[d.ID] = canonical(t, document(d))
		c := *d
		c.Events = nil
		brief[d.ID] = canonical(t, document(&c))
	}
	m.ok(fsm.ProjectDelete{Name: "blog"})
	caught(t, mirror, m)
	for _, c := range []struct {
		q    HistoryQuery
		want string
	}{
		{HistoryQuery{}, "6 5 4 3 2 1"}, {HistoryQuery{Limit: 2}, "6 5"}, {HistoryQuery{Before: nth(3)}, "2 1"},
		{HistoryQuery{Project: "blog"}, "6 4 2"}, {HistoryQuery{Project: "blog", Before: nth(4), Limit: 7}, "2"}, {HistoryQuery{Project: "none"}, ""},
		{HistoryQuery{ID: nth(4)}, "4"},
	} {
		got, err := reader.History(t.Context(), c.q)
		if err != nil {
			t.Fatal(err)
		}
		var ids []string
		for i := range got {
			ids = append(ids, strings.TrimLeft(got[i].ID[18:], "0"))
			was := brief[got[i].ID]
			if c.q.ID != "" {
				was = want[got[i].ID] // with its timeline
			}
			if d := canonical(t, document(&got[i])); d != was {
				t.Errorf("there is %s, there was %s", d, was)
			}
		}
		if strings.Join(ids, " ") != c.want {
			t.Errorf("%+v gives %v, want %s", c.q, ids, c.want)
		}
	}
	reader.Close()
	if _, err := reader.History(t.Context(), HistoryQuery{}); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("after it was closed there is %v", err)
	}
}

// No encrypted values or token data reach the database.
func TestSecretsStayOut(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.ok(fsm.ProjectCreate{Name: "blog"}, fsm.ProjectEnv{Project: "blog", Set: map[string]fsm.Sealed{"PASSWORD": {Key: "k1", Box: []byte("SEALEDBOX")}}},
		fsm.TokenCreate{Token: fsm.Token{ID: "t2", Name: "ci", Role: "admin", Hash: []byte("TOKENHASH")}},
		fsm.CredentialSet{Name: "git", Type: fsm.CredentialGit, Server: "git.example.org", Username: "robot", Secret: fsm.Sealed{Key: "k1", Box: []byte("SEALEDBOX")}})
	b := creation(1, "blog")
	b.Spec.Env = map[string]fsm.Sealed{"TOKEN": {Key: "k1", Box: []byte("SEALEDBOX")}}
	m.ok(b)
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	var all strings.Builder
	for _, table := range ownedTables {
		all.WriteString(db.Exec(t, "SELECT to_jsonb(t) FROM "+table+" t"))
	}
	text := all.String()
	if !strings.Contains(text, "PASSWORD") || !strings.Contains(text, "TOKEN") {
		t.Error("not even the names are there")
	}
	for _, secret := range []string{"SEALEDBOX", "TOKENHASH"} {
		for _, form := range []string{secret, fmt.Sprintf("%x", secret), "U0VBTEVEQk9Y", "VE9LRU5IQVNI"} {
			if strings.Contains(text, form) {
				t.Errorf("the database has %q", form)
			}
		}
	}
}

func TestRebuildDeletesTheAuditRecordsThatARestoreLost(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	restored := &machine{t: t, Log: m.Until(m.Applied()), n: 500}
	for n := 2; n < 6; n++ {
		m.deploy(n, "shop")
	}
	mirror := newMirror(t, m, db.DSN())
	stop := running(t, mirror, 1)
	caught(t, mirror, m)
	stop()
	for range 3 { // entries without audit records, at indexes that the lost history has too
		restored.ok(fsm.MirrorReport{})
	}
	behind := newMirror(t, restored, db.DSN())
	running(t, behind, 1)
	failed(t, behind, errs.MirrorAhead)
	if _, err := behind.Rebuild(t.Context()); err != nil {
		t.Fatal(err)
	}
	verified(t, behind, Verification{})
}
