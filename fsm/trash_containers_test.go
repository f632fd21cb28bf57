package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestSurplusContainerDataSparesTheNewestAndTheLargest(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	for service, reason := range map[string]string{"web": fsm.TrashedWithContainer, "worker": fsm.TrashedWithContainer, "own": "deleted by a user"} {
		for i, size := range []int64{8, 900, 8, 8, 8, 1, 1} {
			name := fsm.ContainerDataVolume(service, fmt.Sprint(i))
			log.Must(t, fsm.TrashAdd{Project: "shop", Name: name, Node: "n1", Index: log.State().Index, Reason: reason})
			log.Must(t, fsm.TrashReport{ID: log.State().TrashEntryOf("shop", name, "n1", 0).ID, Event: fsm.TrashMeasured, Size: size})
		}
	}
	var got []string
	for _, e := range log.State().SurplusContainerData("n1") {
		got = append(got, e.Name)
	}
	if slices.Sort(got); !slices.Equal(got, []string{"container-web-3", "container-web-4", "container-worker-3", "container-worker-4"}) {
		t.Errorf("got %q", got)
	}
	if other := log.State().SurplusContainerData("n2"); len(other) > 0 {
		t.Errorf("another node purges %v", other)
	}
}

func TestContainerDataVolumeIsAValidName(t *testing.T) {
	for _, service := range []string{"", "Web_1.x", strings.Repeat("a-", 40)} {
		if err := fsm.CheckVolumeName(fsm.ContainerDataVolume(service, strings.Repeat("0f", 32))); err != nil {
			t.Error(err)
		}
	}
}

func TestScalingAServiceDoesNotMakeItsDataDisposable(t *testing.T) {
	for service, want := range map[string]bool{"": true, "web": false} {
		d := &fsm.Deployment{Project: "shop", Service: service}
		d.Spec.Container.ImageVolumes = fsm.ImageVolumesFresh
		if got := d.DataIsDisposable(); got != want {
			t.Errorf("service %q: got %t, want %t", service, got, want)
		}
	}
}

func TestEachServiceHasItsOwnNameForSavedData(t *testing.T) {
	seen := map[string]bool{}
	for _, service := range []string{"", "db-1", "db_1", "DB-1", "customer-portal-reporting-api", "customer-portal-reporting-db"} {
		name := fsm.ContainerDataVolume(service, "0123456789abcdef")
		if err := fsm.CheckVolumeName(name); err != nil || seen[name] {
			t.Errorf("service %q gets the name %s: %v", service, name, err)
		}
		seen[name] = true
	}
}
