package volumes

import (
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAMoveWarnsIfAJobLeavesTheHostPathOfAService(t *testing.T) {
	l, db, dump := fsmtest.NewReplicated(t, 2), fsmtest.Service("db", "v1"), fsmtest.Job("dump", "dumps")
	l.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	dump.Spec.Container.Compose.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}
	db.Image, db.Spec.Container.Compose = &fsm.Image{Reference: "postgres:17"}, &fsm.Compose{Mounts: dump.Spec.Container.Compose.Mounts}
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), db, dump)
	s := l.State()
	for from, want := range map[string][]string{"n1": {"dump mounts the data of service db, which stays on node n1"}, "n2": nil} {
		if got := separations(s, s.Project("shop"), &fsm.Restore{From: from, Volumes: []string{"dumps"}}); !slices.Equal(got, want) {
			t.Errorf("from %s, the warnings are %q", from, got)
		}
	}
}
