package dashboard

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestAVolumeWithOnlyASnapshotIsRestoredWithAStandbysCopy(t *testing.T) {
	entry := func(name, node, reason string) api.TrashEntry {
		e := api.TrashEntry{ID: name + "@" + node, Name: name, Node: node, Reason: reason, Missing: node == "n1", UndoesDeletion: name == "files" || node == "n2"}
		if e.Missing {
			e.Snapshot = &fsm.VolumeSnapshot{}
		}
		return e
	}
	trash := trashList{api.Trash{Items: []api.TrashEntry{entry("db", "n1", fsm.TrashedWithProject), entry("db", "n2", fsm.TrashedStandby),
		entry("db", "n3", fsm.TrashedStandby), entry("files", "n1", fsm.TrashedWithProject)}}}
	for i, want := range []string{"files@n1", "files@n1", "files@n1", "db@n2"} {
		selected := slices.DeleteFunc(trash.Others(trash.Items[i]).Items, func(c trashChoice) bool { return !c.Selected })
		if len(selected) != 1 || selected[0].ID != want {
			t.Errorf("the form of %s selects %+v, want %s", trash.Items[i].ID, selected, want)
		}
	}
	if got := trash.Substitute(trash.Items[0]); got == nil || got.Node != "n2" {
		t.Errorf("the primary's entry points to %+v", got)
	}
	if got := trash.Others(trash.Items[1]).Items; len(got) != 1 {
		t.Errorf("a standby's form offers %+v, want only the other volume", got)
	}
}
