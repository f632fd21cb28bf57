package agent

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// wantZombies checks the orphans in a full inventory.
func (s *stage) wantZombies(want ...inventory.Zombie) {
	s.t.Helper()
	got := s.look(inventory.Query{}).Zombies
	if diff := gocmp.Diff(want, got); diff != "" {
		s.t.Fatalf("the strays are not what they should be:\n%s", diff)
	}
}

// litter creates one orphan of each kind and returns them.
func (s *stage) litter() []inventory.Zombie {
	all := []inventory.Zombie{
		{Kind: inventory.ZombieBuild, ID: "b1", Project: "gone"},
		{Kind: inventory.ZombieContainer, ID: "c9", Project: "shop", Deployment: id(9)},
		{Kind: inventory.ZombieContainer, ID: "twin", Project: "shop", Deployment: id(1)},
		{Kind: inventory.ZombieImage, ID: "sha256:" + strings.Repeat("9", 64), Project: "shop"},
		{Kind: inventory.ZombieRelease, ID: id(8), Project: "blog", Deployment: id(8)},
		{Kind: inventory.ZombieServer, ID: "s9", Project: "gone"},
	}
	s.disk.set(func() {
		s.disk.remains = []inventory.Zombie{all[0], all[1], all[2], all[3], all[5]}
		s.disk.doubles = []inventory.ContainerState{{Project: "shop", Deployment: id(1), Container: "twin", Name: "twin", State: "running", Running: true}}
		s.disk.releases["blog/"+id(8)] = true
	})
	return all
}

// A resource that the state has not accounted for in 30 seconds is reported as an orphan and removed by an order. Other
// resources are left alone.
func TestZombies(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		var hints atomic.Int32
		s.agent.cfg.Hint = func(project, _ string) {
			if project == "" {
				hints.Add(1)
			}
		}
		s.run(1)
		s.deploy(2, "blog")
		pass(time.Minute)
		s.wantZombies()
		all := s.litter()
		s.wantZombies()
		pass(orphanAge - time.Second)
		s.wantZombies()
		pass(3 * time.Second)
		if hints.Load() == 0 {
			t.Error("the leader is not asked to look again")
		}
		s.wantZombies(all...)
		s.disk.set(func() { delete(s.disk.releases, "blog/"+id(8)) })
		s.wantZombies(append(append([]inventory.Zombie{}, all[:4]...), all[5])...)
		s.disk.set(func() { s.disk.releases["blog/"+id(8)] = true })
		s.wantZombies(append(append([]inventory.Zombie{}, all[:4]...), all[5])...) // the grace period restarts
		for _, x := range all {
			err := s.agent.removeOrphan(context.Background(), &fsm.Repair{ID: "r", Project: x.Project, Deployment: x.Deployment, Object: objectOf(x)}, &fsm.RepairReport{})
			if err != nil {
				t.Errorf("%s: %v", objectOf(x), err)
			}
		}
		pass(time.Minute)
		s.wantZombies()
		s.wantRunning(1)
		s.wantInventory(whole(2, "blog"), whole(1, "shop"))
	})
}

// Nothing is an orphan while its project has work in progress or pending, and removals that were already ordered do not
// delete it.
func TestOrphanRemovalsWaitForRunningWork(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.deploy(2, "blog")
		all := s.litter()
		s.wantZombies()
		s.disk.on(hanging("Prober.Probe"))
		s.deploy(3, "blog")
		pass(time.Minute)
		s.wantZombies(append(append([]inventory.Zombie{}, all[:4]...), all[5])...)
		report := fsm.RepairReport{}
		r := &fsm.Repair{ID: "r", Project: "blog", Deployment: id(8), Object: "release:" + id(8)}
		done := make(chan error, 1)
		go func() { done <- s.agent.removeOrphan(context.Background(), r, &report) }()
		pass(time.Second)
		s.stop() // the step releases the project's lock
		if err := <-done; err != nil || !strings.Contains(report.Message, "is in progress") {
			t.Errorf("%v, %+v", err, report)
		}
		if !peek(s.disk, s.disk.releases, "blog/"+id(8)) {
			t.Error("it was removed")
		}
		s.disk.on(nil)
		s.start()
	})
}

// A container that is needed by the time its removal runs is kept, and so is a project's only server.
func TestNeededObjectsAreNotRemoved(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.deploy(2, "blog")
		pass(time.Second)
		for _, x := range []inventory.Zombie{
			{Kind: inventory.ZombieContainer, ID: "c-" + id(1), Project: "shop", Deployment: id(1)},
			{Kind: inventory.ZombieServer, ID: "server-blog", Project: "blog"},
			{Kind: inventory.ZombieRelease, ID: id(2), Project: "blog", Deployment: id(2)},
			{Kind: inventory.ZombieImage, ID: s.get(1).Artifact.Image.ID, Project: "shop"},
		} {
			report := fsm.RepairReport{}
			err := s.agent.removeOrphan(context.Background(), &fsm.Repair{ID: "r", Project: x.Project, Deployment: x.Deployment, Object: objectOf(x)}, &report)
			if err != nil || !strings.HasPrefix(report.Message, "not removed: ") {
				t.Errorf("%s: %v, %q", objectOf(x), err, report.Message)
			}
		}
		s.wantRunning(1)
		s.wantInventory(whole(2, "blog"), whole(1, "shop"))
	})
}

// No orphans are reported if the state is empty or the engine fails.
func TestNoOrphansWithAnEmptyStateOrFailingEngine(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.litter()
		for range 3 {
			s.wantZombies()
			pass(time.Hour)
		}
		s.run(1)
		s.wantZombies()
		pass(time.Minute)
		s.disk.failing("Containers.ListOwned", 2, errs.New(errs.DockerTimeout, "no answer"))
		s.disk.set(func() { delete(s.disk.releases, "blog/"+id(8)) })
		if r := s.look(inventory.Query{}); len(r.Zombies) != 0 || r.Engine == "" || len(r.Holdings) != 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

// A deep check finds changes that a quick one misses and reports corrupt or missing blobs. A repair fixes both.
func TestDeepInventory(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		d := s.get(1)
		if r := s.look(inventory.Query{Deep: true}); !r.Deep || len(r.Damaged) != 0 || !r.Holdings[0].Release {
			t.Errorf("the report is %+v", r)
		}
		s.disk.set(func() {
			s.disk.altered[d.ID] = "deep"
			s.disk.damaged[d.Artifact.Content] = true
			s.disk.remote[d.Artifact.Content] = true
		})
		if r := s.look(inventory.Query{Projects: []string{"blog"}}); r.Deep || !r.Holdings[0].Release {
			t.Errorf("a quick look gives %+v", r)
		}
		r := s.look(inventory.Query{Deep: true})
		if !r.Deep || len(r.Damaged) != 1 || r.Damaged[0] != d.Artifact.Content || r.Holdings[0].Release {
			t.Errorf("the report is %+v", r)
		}
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: d.ID, Object: fsm.ObjectDeep}))
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Digest: d.Artifact.Content, Object: fsm.ObjectDamaged}))
		if r := s.look(inventory.Query{Deep: true}); !r.Deep || len(r.Damaged) != 0 || !r.Holdings[0].Release {
			t.Errorf("after the repairs it is %+v", r)
		}
		s.disk.set(func() { s.disk.altered[d.ID] = "quick" })
		if r := s.look(inventory.Query{Projects: []string{"blog"}}); r.Holdings[0].Release {
			t.Errorf("a close look gives %+v", r)
		}
	})
}

func TestADuplicateIsTheOrphanWhateverItsName(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		pass(time.Minute)
		duplicate := inventory.Zombie{Kind: inventory.ZombieContainer, ID: "copy", Project: "shop", Deployment: id(1)}
		s.disk.set(func() {
			s.disk.remains = []inventory.Zombie{duplicate}
			s.disk.doubles = []inventory.ContainerState{{Project: "shop", Deployment: id(1), Container: "copy", Name: "-copy", State: "running", Running: true}}
		})
		s.wantZombies()
		pass(orphanAge + time.Second)
		s.wantZombies(duplicate)
	})
}
