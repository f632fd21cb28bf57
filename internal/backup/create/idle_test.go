package create

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/base/iofunc"
)

// slowVolumes returns the same archive for every project. It calls opening and reading only for the project "app".
type slowVolumes struct {
	Volumes
	archive []byte
	opening func(progress func())
	reading func(offset int)
}

func (v slowVolumes) Open(_ context.Context, _, project string, progress func()) (io.ReadCloser, func() []string, error) {
	r, names := bytes.NewReader(v.archive), func() []string { return []string{"data"} }
	if project != "app" {
		return io.NopCloser(r), names, nil
	}
	v.opening(progress)
	return io.NopCloser(iofunc.Reader(func(b []byte) (int, error) {
		v.reading(len(v.archive) - r.Len())
		return r.Read(b[:min(len(b), 512)])
	})), names, nil
}

// backUpSlowly backs up the projects "app" and "shop". It fails the test if the leader would reassign the backup for lack of progress.
func backUpSlowly(t *testing.T, v slowVolumes) (projects, missing []string) {
	log := fsmtest.NewReplicated(t, 1)
	log.DeployImage(t, "app", "n1", withVolume("data", 1))
	log.DeployImage(t, "shop", "n1", withVolume("data", 1))
	hold := newHold(t)
	defer hold.Release()
	v.archive = packed(t, "file", "data")
	var mu sync.Mutex
	last := time.Now()
	progress := func() {
		mu.Lock()
		defer mu.Unlock()
		if silent := time.Since(last); silent > keepaliveInterval {
			t.Errorf("no progress was reported for %s", silent)
		}
		last = time.Now()
	}
	var c backup.Content
	if err := AddVolumes(t.Context(), v, log.State(), hold, &c, false, progress); err != nil {
		t.Fatal(err)
	}
	for _, d := range c.Data {
		projects = append(projects, d.Project)
	}
	return projects, c.DataMissing
}

func TestAHungVolumeIsMissingAndTheOthersAreBackedUp(t *testing.T) {
	for name, hangsAt := range map[string]int{"open": -1, "first read": 0, "later read": 1024} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hung, began := make(chan struct{}), time.Now()
				defer close(hung)
				reach := func(offset int) {
					if offset == hangsAt {
						<-hung // like a hung mount, it ignores the context
					}
				}
				projects, missing := backUpSlowly(t, slowVolumes{opening: func(func()) { reach(-1) }, reading: reach})
				want := []string{"project app on node n1: timed out after 30 minutes without progress (check the node's disks and Docker engine)"}
				if !slices.Equal(projects, []string{"shop"}) || !slices.Equal(missing, want) || time.Since(began) != volumeIdleTimeout {
					t.Errorf("after %s, the backup has %q and lacks %q", time.Since(began), projects, missing)
				}
			})
		})
	}
}

func TestASlowVolumeHasNoTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wait := func(int) { <-time.After(volumeIdleTimeout - time.Second) }
		projects, missing := backUpSlowly(t, slowVolumes{reading: wait, opening: func(progress func()) {
			for i := range 100 {
				wait(i)
				progress()
			}
		}})
		if !slices.Equal(projects, []string{"app", "shop"}) || missing != nil {
			t.Errorf("the backup has %q and lacks %q", projects, missing)
		}
	})
}
