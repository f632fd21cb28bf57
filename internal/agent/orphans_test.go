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

// wantZombies looks at everything.
func (s *stage) wantZombies(want ...inventory.Zombie) {
	s.t.Helper()
	got := s.look(inventory.Query{}).Zombies
	if diff := gocmp.Diff(want, got); diff != "" {
		s.t.Fatalf("the strays are not what they should be:\n%s", diff)
	}
}

// litter puts one zombie of each kind beside what is needed, and gives them.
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

// What has had no place in the state for half a minute is reported, and removed by an order. What has one is neither.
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
		s.wantZombies(append(append([]inventory.Zombie{}, all[:4]...), all[5])...) // counted anew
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

// While something of its project is under way, or ordered, nothing is a zombie, and what was ordered to be removed stays.
func TestZombiesWaitForWork(t *testing.T) {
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
		s.stop() // the step lets go of the project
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

// A container that is to run, by the time its removal is carried out, stays, and so does the only server of a project.
func TestNeededThingsAreNotRemoved(t *testing.T) {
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

// An empty state accounts for nothing, and nothing is a zombie for it; an engine that fails has said nothing of any.
func TestNoZombiesOfAnEmptyStateOrAnEngineThatFails(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.litter()
		for range 3 {
			s.wantZombies()
			pass(time.Hour)
		}
		s.run(1)
		s.wantZombies()
		pass(time.Minute)
		s.disk.failing("Containers.Remains", 2, errs.New(errs.DockerTimeout, "no answer"))
		s.disk.set(func() { delete(s.disk.releases, "blog/"+id(8)) })
		if r := s.look(inventory.Query{}); len(r.Zombies) != 0 || r.Engine == "" || len(r.Holdings) != 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

// A deep look finds what a quick one cannot, says of blobs which are damaged or gone, and a repair puts either right.
func TestDeepLook(t *testing.T) {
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
