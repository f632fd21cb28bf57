package reconcile

import (
	"fmt"
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestSharedFolderIsWholeAgainAfterANodeFailure(t *testing.T) {
	for _, volume := range []bool{false, true} {
		for _, neighbors := range []int{0, 9} { // the load decides which replica is retired
			t.Run(fmt.Sprint("volume ", volume, " neighbors ", neighbors), func(t *testing.T) {
				f, shared := newFleet(t, fsm.LevelNewest, 3), fsm.NewID()
				services := []fsm.Service{fsmtest.Service("app", "1"), fsmtest.Service("web", "1", fsm.Route{})}
				for i := range services {
					services[i].Spec.Container.Compose = &fsm.Compose{Files: f.digest("files"),
						Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/www", Shared: shared}}}
				}
				if services[1].Spec.Replicas = 2; volume {
					services[0].Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
				}
				f.services("shop", services...)
				for i := range neighbors {
					f.container(fmt.Sprint("other", i), false)
				}
				f.settle()
				home := f.nodesOf("shop")
				f.silent[home[0]] = f.f.State().Settings().NodeLost.Std()
				f.settle()
				f.silent[home[0]] = 0
				f.settle()
				if now := f.nodesOf("shop"); !slices.Equal(now, home) {
					t.Errorf("the services ran on %v, and now run on %v", home, now)
				}
			})
		}
	}
}
