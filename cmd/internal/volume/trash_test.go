package volume

import (
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestStaleCopiesAreNamedIfTheyAreAllThatIsLeft(t *testing.T) {
	entry := func(name, reason string, project uint64) api.TrashEntry {
		return api.TrashEntry{Name: name, Reason: reason, ProjectIndex: project, ProjectDeleted: project < 3}
	}
	got := onlyStale([]api.TrashEntry{
		entry("db", fsm.TrashedWithProject, 1),
		entry("db", fsm.TrashedStale+"standby", 2),
		entry("files", fsm.TrashedWithProject, 2),
		entry("files", fsm.TrashedStale+"moved", 2),
		entry("cache", fsm.TrashedStale+"moved", 3),
	})
	if len(got) != 1 || got[0].Name != "db" || got[0].ProjectIndex != 2 {
		t.Errorf("got %+v, want the standby's copy", got)
	}
}
