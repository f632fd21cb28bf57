package reconcile

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

// With thirty projects waiting to build, no node exceeds its build limit, and every project is served in request order.
func TestQueueIsFairAndBuildersLimited(t *testing.T) {
	onStage(t, func(s *fsm.Settings) { s.Builds, s.Queue = 2, "all" }, func(s *stage) {
		for i := range 30 {
			s.queue(fmt.Sprintf("d%d", i), fmt.Sprintf("site-%d", i))
		}
		for i := range 30 {
			load := map[string]int{}
			for d := range s.f.State().DeploymentsIn(fsm.StatusRunning) {
				load[d.Builder]++
			}
			for n, builds := range load {
				if builds > 2 {
					t.Fatalf("%s builds %d at a time", n, builds)
				}
			}
			s.wantStatus(fmt.Sprintf("d%d", i), fsm.StatusRunning)
			s.set(func() { s.until(fmt.Sprintf("d%d", i), fsm.PhaseActive) })
			synctest.Wait()
		}
	})
}

// A project with a backlog gets one turn per round. A project that joins mid-round waits for at most one start by each
// of the others, and so does one whose queued deployments replace each other.
func TestBacklogDoesNotBlockOtherProjects(t *testing.T) {
	onStage(t, func(s *fsm.Settings) { s.Builds, s.Queue = 1, "all" }, func(s *stage) {
		s.hush("n2", time.Minute)
		s.hush("n3", time.Minute)
		pass(time.Second)
		n := 0
		ask := func(project string) (name string) {
			n++
			name = fmt.Sprintf("d%d", n)
			s.queue(name, project)
			pass(time.Second)
			return name
		}
		for i := range 60 {
			ask(fmt.Sprintf("busy-%d", i/10))
		}
		build := func() (project string) { // what is being built
			var name string
			for d := range s.f.State().DeploymentsIn(fsm.StatusRunning) {
				if name != "" {
					t.Fatal("two are being built")
				}
				name, project = s.named[d.ID], d.Project
			}
			s.set(func() { s.until(name, fsm.PhaseActive) })
			pass(time.Second)
			return project
		}
		for range 3 {
			build()
		}
		ask("newcomer")
		latest := s.f.State().Settings()
		latest.Queue = "latest"
		s.do(fsm.SettingsPut{From: s.f.State().Cluster().ModifyIndex, Settings: latest})
		ask("restless")
		waited := map[string]int{}
		for i := range 20 {
			if project := build(); waited[project] == 0 {
				waited[project] = i + 1
			}
			if waited["restless"] == 0 {
				ask("restless")
			}
		}
		for _, project := range []string{"newcomer", "restless", "busy-0", "busy-5"} {
			if w := waited[project]; w == 0 || w > 9 { // the running build, the six projects, and earlier requests
				t.Errorf("%s is served after %d others", project, w)
			}
		}
	})
}

// Queue order follows the log, not the clocks of the receiving nodes or of earlier leaders.
func TestQueueOrderDespiteClocks(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1")
	at := func(skew time.Duration, b fsm.Body) {
		t.Helper()
		cmd := fsm.NewCommand(b, "test")
		cmd.Time += fsm.Time(skew.Milliseconds())
		if r := w.f.Append(cmd)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	ask := func(name, project string, skew time.Duration) {
		t.Helper()
		b := w.creation(name, project, fsm.ReplicasAll)
		b.Source, b.Nodes = fsm.Source{Type: fsm.SourceUpload, Digest: w.digest(name + ".tar"), Size: 10, Format: "tar"}, []string{"n1"}
		at(skew, b)
	}
	turns := func(want ...string) {
		t.Helper()
		var got []string
		for _, d := range (&planner{s: w.f.State()}).nextQueued() {
			got = append(got, w.named[d.ID])
		}
		if !slices.Equal(got, want) {
			t.Errorf("the turns are %v, want %v", got, want)
		}
	}
	ask("d1", "first", 0)
	at(time.Hour, fsm.DeploymentStart{ID: w.id("d1"), Builder: "n1", Targets: []string{"n1"}}) // by a leader whose clock is ahead
	w.until("d1", fsm.PhaseActive)
	ask("d2", "second", time.Hour)
	ask("d3", "first", 0)
	ask("d4", "third", -time.Hour)
	turns("d2", "d3", "d4")
	ask("d5", "second", -2*time.Hour) // replaces d2
	ask("d6", "second", 3*time.Hour)
	turns("d6", "d3", "d4")
}
