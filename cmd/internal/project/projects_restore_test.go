package project

import (
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestOnlyTrashFromAfterTheBackupMayBeNewer(t *testing.T) {
	trash := api.Trash{Items: []api.TrashEntry{
		{ID: "replaced", Name: "data", DeletedAt: 100},
		{ID: "first deletion", Name: "data", DeletedAt: 150, Reason: fsm.TrashedWithProject, UndoesDeletion: true},
		{ID: "stale", Name: "data", DeletedAt: 300, Reason: fsm.TrashedStale},
		{ID: "last deletion", Name: "data", DeletedAt: 300, Reason: fsm.TrashedWithProject, UndoesDeletion: true},
	}}
	if got, earlier := newerInTrash(trash, fsm.Project{Volumes: []fsm.VolumeRecord{{Name: "data"}}}, 200); len(got) != 1 || got[0].ID != "last deletion" || earlier != 2 {
		t.Errorf("got %+v, and %d earlier entries", got, earlier)
	}
}
