package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
)

// The current link follows the newest live release, however long a switch takes and whatever goes live in the meantime.
func TestSwitchFollowsTheNewest(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		end := make(chan struct{})
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Sites.EnsureCurrent" {
				<-end
			}
			return nil
		})
		s.deploy(1, "blog")
		s.deploy(2, "blog")
		s.deploy(3, "blog")
		s.want(3, fsm.StatusActive)
		close(end)
		synctest.Wait()
		if got := peek(s.disk, s.disk.current, "blog"); got != id(3) {
			t.Errorf("current is %s", got)
		}
	})
}

// If two projects go live in one log entry while an earlier switch of the first is still running, both are switched.
func TestSwitchesOfOneEntry(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		end := make(chan struct{})
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Sites.EnsureCurrent" {
				<-end
			}
			return nil
		})
		s.deploy(1, "blog")
		for i, project := range []string{"blog", "shop"} {
			s.queue(2+i, project)
			s.must(fsm.DeploymentStart{ID: id(2 + i), Builder: "n1", Targets: []string{"n1", "n2"}})
		}
		for s.get(2).Status == fsm.StatusRunning {
			s.mustAtOnce(s.reportOfN2(2), s.reportOfN2(3))
		}
		if at := s.want(2, fsm.StatusActive).ModifyIndex; at != s.want(3, fsm.StatusActive).ModifyIndex {
			t.Fatal("they did not become active in one entry")
		}
		close(end)
		synctest.Wait()
		s.wantInventory(whole(2, "blog"), whole(3, "shop"))
	})
}

// reportOfN2 returns n2's report for its current step.
func (s *stage) reportOfN2(n int) fsm.StepReport {
	d := s.get(n)
	return fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: 1, Node: "n2", Instance: &fsm.Instance{Node: "n2"}}
}

// A failing switch of a project that has since been redeployed does not block other projects. It is reported to the
// leader regardless of other state changes.
func TestFailedSwitchBlocksNothing(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Sites.EnsureCurrent" {
				s.disk.set(func() {
					maps.DeleteFunc(s.disk.releases, func(r string, _ bool) bool { return strings.HasPrefix(r, "blog/") })
				})
			}
			return nil
		})
		s.deploy(1, "blog")
		s.deploy(2, "blog")
		pass(time.Minute)
		s.deploy(3, "shop")
		gone := whole(2, "blog")
		gone.Release, gone.Current = false, false
		s.wantInventory(gone, whole(3, "shop"))
	})
}

func TestSwitchRetriesUntilItWorks(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.failing("Sites.EnsureCurrent", 5, errs.New(errs.DiskFull, "no room"))
		s.deploy(1, "blog")
		s.want(1, fsm.StatusActive)
		pass(time.Minute)
		s.wantDisk(served(1, "blog")...)
	})
}

// A release that is lost before the current link points to it is reported. Otherwise the leader would never find out,
// because the switch waits for the release and the inventory waits for the switch.
func TestWaitingSwitchIsNotifiedOfItsRelease(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		var hints atomic.Int32
		s.agent.cfg.Hint = func(string, string) { hints.Add(1) }
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Sites.EnsureCurrent" {
				return errs.New(errs.NotFound, "release %s is not here", id(1))
			}
			return nil
		})
		s.deploy(1, "blog")
		s.want(1, fsm.StatusActive)
		s.wantInventory() // the agent is still switching
		s.disk.set(func() { delete(s.disk.releases, "blog/"+id(1)) })
		pass(2 * time.Second)
		gone := whole(1, "blog")
		gone.Release, gone.Current = false, false
		s.wantInventory(gone)
		if hints.Load() == 0 {
			t.Error("nobody is told")
		}
		s.disk.on(nil)
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1), Object: fsm.ObjectRelease}))
		s.wantInventory(whole(1, "blog"))
	})
}

// A failing switch ends when the agent stops or the switch is no longer needed.
func TestObsoleteSwitchStops(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.failing("Sites.EnsureCurrent", 1<<30, errors.New("no"))
		s.deploy(1, "blog")
		s.stop()
		s.start()
		pass(time.Second)
		s.must(fsm.ProjectDelete{Name: "blog"})
		pass(time.Minute)
		tries := s.disk.count("Sites.EnsureCurrent")
		pass(time.Hour)
		if now := s.disk.count("Sites.EnsureCurrent"); now != tries {
			t.Errorf("%d tries more", now-tries)
		}
		s.wantDisk()
	})
}

// A restarted agent points the current link at the release that went live while it was down.
func TestSwitchAfterARestart(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.deploy(2, "blog")
		s.stop()
		s.disk.set(func() { s.disk.current["blog"] = id(1) })
		s.start()
		synctest.Wait()
		s.wantDisk("current blog="+id(2), "release blog/"+id(1), "release blog/"+id(2), "server blog", "webroot blog")
	})
}

// A finished job does not block the next job with the same key, even if the state does not change again.
func TestFinishedJobsFreeTheirSlots(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.stop()
		s.disk.set(func() { s.disk.current["blog"] = "older" })
		a := New(Config{Node: "n1", Replica: s.f, Proposer: s, Sites: s.disk, Logger: slog.New(slog.DiscardHandler)})
		over := &job{cancel: func() {}, ended: make(chan struct{})}
		close(over.ended)
		a.jobs[jobKey{kind: "switch", id: "blog"}] = over
		a.sweep(context.Background(), s.f.State())
		synctest.Wait()
		a.drain()
		if got := peek(s.disk, s.disk.current, "blog"); got != id(1) {
			t.Errorf("current is %s", got)
		}
		s.start()
	})
}

// At most Jobs jobs run at a time. The others wait and send heartbeats, and stopping the agent ends them too.
func TestJobsAreLimited(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Blobs.Ensure"))
		for n := range 40 {
			s.deploy(n, "site-"+strings.Repeat("x", n+1))
		}
		if n := s.disk.count("Blobs.Ensure"); n != 32 {
			t.Errorf("%d jobs run at a time", n)
		}
		began := fsm.Now()
		pass(time.Minute)
		for n := range 40 {
			if s.get(n).PhaseUpdatedAt <= began {
				t.Errorf("deployment %d shows no sign of life", n)
			}
		}
		s.stop()
		s.disk.on(nil)
		s.start()
		synctest.Wait()
		for n := range 40 {
			s.want(n, fsm.StatusActive)
		}
	})
}

var pointForm = regexp.MustCompile(`fault\.Point\("(agent\.[a-z_.]+)"\)`)

// points lists the fault points in this package's source.
func points(t *testing.T) []string {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range pointForm.FindAllSubmatch(b, -1) {
			names = append(names, string(m[1]))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// An error at any fault point is a transient failure: the next attempt succeeds, and no partial work is left.
func TestFaultAtEveryPoint(t *testing.T) {
	names := points(t)
	if len(names) != 20+22+8+4+2+2 {
		t.Errorf("the source has the %d points %v", len(names), names)
	}
	for _, name := range []string{"agent.stray.before", "agent.stray.after"} { // no system test reaches these
		if !slices.Contains(names, name) {
			t.Errorf("there is no point %s", name)
		}
	}
	for _, name := range names {
		if !ofApps.MatchString(name) {
			failAt(t, name, faulty)
		}
	}
}

// ofApps matches the fault points that only images, builds and repositories reach.
var ofApps = regexp.MustCompile(`^agent\.(app|build|clone|container|database|declare|fetch|folder|job|load|pull|restart|retire|save|task)\.`)

// Like TestFaultAtEveryPoint, for the points that only images, builds and repositories reach.
func TestFaultAtEveryPointOfApps(t *testing.T) {
	testtier.Slow(t)
	for _, name := range []string{"agent.app.remove.before", "agent.app.remove.after", "agent.build.before", "agent.build.after",
		"agent.clone.before", "agent.clone.after", "agent.container.before", "agent.container.after",
		"agent.container.stop.before", "agent.container.stop.after", "agent.fetch.before", "agent.fetch.after",
		"agent.load.before", "agent.load.after", "agent.pull.before", "agent.pull.after",
		"agent.restart.before", "agent.restart.after", "agent.retire.before", "agent.retire.after", "agent.save.before", "agent.save.after"} {
		failAt(t, name, faultyApps)
	}
}

// failAt runs play with an error injected at the fault point, and checks that the point is reached.
func failAt(t *testing.T, name string, play func(*stage)) {
	t.Run(name, func(t *testing.T) {
		onStage(t, nil, func(s *stage) {
			dir := t.TempDir()
			if err := fault.Arm(name+"=error", dir); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = fault.Arm("", "") }() // disarming cannot fail
			play(s)
			if _, err := os.Stat(filepath.Join(dir, name+".fired")); err != nil {
				t.Errorf("the fault did not fire: %v", err)
			}
		})
	})
}

// through runs a deployment until it is live, ordering retries as a leader would.
func (s *stage) through(n int) {
	s.t.Helper()
	for s.get(n).Status == fsm.StatusRunning {
		if f := s.failed(n, errs.Internal); !f.Transient || !strings.Contains(f.Message, "injected fault") {
			s.t.Fatalf("failure %+v", f)
		}
		s.retry(n)
	}
	s.want(n, fsm.StatusActive)
}

// faultyApps deploys a repository with a volume twice, then an image, and causes images to be fetched again and
// removed.
func faultyApps(s *stage) {
	s.disk.set(func() { s.disk.found.Kind = fsm.ArtifactImage })
	for n := 1; n <= 2; n++ {
		s.create(n, "shop", ofGit(), appSpec(withVolume))
		s.through(n)
	}
	lose := func(n int) {
		pass(5 * time.Second)
		s.wantRunning(n)
		s.disk.set(func() { clear(s.disk.images); clear(s.disk.names); clear(s.disk.containers) })
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(n)})
		pass(5 * time.Second)
		s.wantDone(r)
		s.wantRunning(n)
	}
	lose(2) // to be loaded
	s.run(3, withVolume)
	s.through(3)
	lose(3) // to be pulled
	s.disk.set(func() { s.disk.containers["shop/"+id(3)].Unhealthy = true })
	unhealthy := s.order(fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(3)})
	pass(5 * time.Second)
	s.wantDone(unhealthy)
	s.wantRunning(3)
	for n := 1; n <= 2; n++ {
		s.must(fsm.DeploymentCollect{ID: id(n), Reason: "it is old"})
	}
	pass(5 * time.Second)
	_, ref := s.version(3, false)
	s.wantDisk("container shop/"+id(3), "image "+ref.ID)
	if len(open(s)) > 0 || s.disk.overlapped["shop"] {
		s.t.Errorf("open: %v, overlapped %v", open(s), s.disk.overlapped)
	}
}

// faulty deploys twice and removes the first release and an unknown one, ordering retries as a leader would.
func faulty(s *stage) {
	for n := 1; n <= 2; n++ {
		s.deploy(n, "blog")
		s.through(n)
	}
	pass(time.Second)
	r := s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(1)})
	pass(time.Second)
	s.wantDone(r)
	s.disk.set(func() { s.disk.releases["blog/"+id(9)] = true })
	r = s.order(fsm.RepairOrder{Repair: fsm.RepairRemove, Project: "blog", Deployment: id(9), Object: "release:" + id(9)})
	pass(time.Second)
	s.wantDone(r)
	s.wantDisk(served(2, "blog")...)
}
