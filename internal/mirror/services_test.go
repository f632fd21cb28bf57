package mirror

import (
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/mirror/postgrestest"
)

func TestViewsAndHistoryCountADeploymentWithServicesOnce(t *testing.T) {
	db := postgrestest.Shared(t).Schema(t)
	m := newMachine(t)
	m.ok(fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeUpdate{ID: "n1", Engine: fsm.EngineDocker, Incarnation: member("n1").Incarnation})
	for _, version := range []string{"1", "2"} {
		m.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", version), fsmtest.Service("db", "1"))
	}
	mirror := newMirror(t, m, db.DSN())
	running(t, mirror, 1)
	caught(t, mirror, m)
	for query, want := range map[string]string{
		"SELECT project, number FROM v_active":                                    "shop|2",
		"SELECT worked FROM v_success_rate":                                       "2",
		"SELECT service, number, nodes[1], health FROM v_services ORDER BY 1":     "db|1|n1|healthy\nweb|2|n1|healthy",
		"SELECT count(*) FROM deployments WHERE service = 'web' AND parent <> ''": "2",
	} {
		if got := db.Exec(t, query); got != want {
			t.Errorf("%s returned\n%s\nwant\n%s", query, got, want)
		}
	}
	if past, err := mirror.History(t.Context(), HistoryQuery{Project: "shop"}); err != nil || len(past) != 2 {
		t.Errorf("the history has %d deployments, %v", len(past), err)
	}
}
