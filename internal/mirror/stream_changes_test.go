package mirror

import (
	"testing"

	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

func TestTheMirrorFollowsTheState(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	agree(t, m, db.DSN())
	m.deploy(2, "shop")
	m.fail(m.begin(3, "blog"))
	m.ok(fsm.ProjectUpdate{Name: "blog", Metadata: map[string]string{"team": `a "b" {c}\ and a tab`}})
	m.ok(fsm.ProjectEnv{Project: "blog", Set: map[string]fsm.Sealed{"PASSWORD": {Key: "k1", Box: []byte("sealed")}}})
	caught(t, mirror, m)
	agree(t, m, db.DSN())
	m.ok(fsm.ProjectDelete{Name: "shop"})
	caught(t, mirror, m)
	_, history := agree(t, m, db.DSN())
	if len(history["projects"]) != 1 || len(history["deployments"]) != 1 {
		t.Errorf("of what is gone there are %v", history)
	}
	if got := mirror.Status(); got.LagEntries != 0 || got.Rows == 0 || got.LastError != nil {
		t.Errorf("the status is %+v", got)
	}
}
