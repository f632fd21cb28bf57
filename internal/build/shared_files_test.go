package build

import (
	"testing"

	"kontiki/fsm"
)

func TestCopiesOfEqualSharedFilesHaveTheirOwnTrashVolumes(t *testing.T) {
	shared := fsm.NewID()
	name := func() string {
		d := &fsm.Deployment{ID: fsm.NewID(), Project: "p"}
		d.Spec.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/site", Shared: shared}}}
		return d.SavedFoldersOf(shared)[0].Volume
	}
	if first := name(); first == name() {
		t.Errorf("both copies are saved as %q", first)
	}
}
