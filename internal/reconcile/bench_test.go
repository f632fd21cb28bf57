//go:build bench

package reconcile

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"syscall"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

const (
	planTarget = 100 * time.Millisecond // for a plan over 10,000 projects
	passTarget = 50 * time.Millisecond  // of CPU, for a pass over 1,000 projects and 5,000 deployments with nothing to do
)

// crowd returns a cluster of three nodes with the given number of projects, and of successful deployments per project.
func crowd(t *testing.T, projects, each int) *world {
	settings := fsm.DefaultSettings()
	settings.Keep = each
	nodes := []string{"n1", "n2", "n3"}
	w := newWorld(t, settings, nodes...)
	for round := range each {
		var creates, starts, holds []fsm.Body
		for i := range projects {
			name := fmt.Sprintf("d%d", 10_000+round*projects+i)
			b := w.creation(name, fmt.Sprintf("site-%05d", i), fsm.ReplicasAll)
			b.Source = fsm.Source{Type: fsm.SourceUpload, Digest: w.digest(name + ".tar"), Size: 10, Format: "tar"}
			b.Nodes = nodes
			creates = append(creates, b)
			starts = append(starts, fsm.DeploymentStart{ID: b.ID, Builder: "n1", Targets: nodes})
			holds = append(holds, fsm.BlobHeld{Digest: w.digest(name + ".manifest"), Size: 1, Node: "n2"})
		}
		w.batch(creates)
		w.batch(starts)
		for reports := w.reports(); len(reports) > 0; reports = w.reports() {
			w.batch(reports)
		}
		w.batch(holds)
	}
	return w
}

// reports returns a report for every pending step.
func (w *world) reports() (out []fsm.Body) {
	for d := range w.f.State().DeploymentsIn(fsm.StatusRunning) {
		for _, x := range d.Steps {
			if x.Phase == d.Phase && x.State == fsm.StepPending {
				r := fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: x.Attempt, Node: x.Node}
				w.fill(w.named[d.ID], d, &r)
				out = append(out, r)
			}
		}
	}
	return out
}

// batch applies commands, many per entry.
func (w *world) batch(bodies []fsm.Body) {
	for some := range slices.Chunk(bodies, 1000) {
		var cmds []fsm.Command
		for _, b := range some {
			cmds = append(cmds, fsm.NewCommand(b, "test"))
		}
		for _, r := range w.f.Append(cmds...) {
			if r.Err != nil {
				w.t.Fatal(r.Err)
			}
		}
	}
}

// all returns each node's inventory with nothing missing.
func (w *world) all() map[string]inventory.Report {
	out := map[string]inventory.Report{}
	for _, n := range []string{"n1", "n2", "n3"} {
		r := inventory.Report{Disk: inventory.Disk{Free: 50 << 30, Total: 100 << 30}}
		for d := range w.f.State().DeploymentsIn(fsm.StatusActive) {
			r.Holdings = append(r.Holdings, inventory.Holding{Project: d.Project, Deployment: d.ID, Release: true, Current: true, Webroot: true, Server: true})
		}
		out[n] = r
	}
	return out
}

func cpu(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// measure returns the median wall and CPU time of several rounds.
func measure(t *testing.T, round func()) (wall, used time.Duration) {
	t.Helper()
	var walls, cpus []time.Duration
	for range 15 {
		began, spent := time.Now(), cpu(t)
		round()
		walls, cpus = append(walls, time.Since(began)), append(cpus, cpu(t)-spent)
	}
	slices.Sort(walls)
	slices.Sort(cpus)
	return walls[len(walls)/2], cpus[len(cpus)/2]
}

func TestBenchPlan(t *testing.T) {
	w := crowd(t, 10_000, 1)
	o := Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}, Inventories: w.all()}
	wall, used := measure(t, func() {
		if bodies := Plan(w.f.State(), o); len(bodies) > 0 {
			t.Fatalf("there is something to do: %d commands, such as %+v", len(bodies), bodies[0])
		}
	})
	t.Logf("a plan over 10,000 projects on three nodes, with all their reports: %s, %s of CPU; target %s", wall, used, planTarget)
	if used > planTarget { // on a busy machine, wall time mostly measures other processes
		t.Errorf("that is more than %s", planTarget)
	}
}

// This measures planning a full queue, with busy builders and projects that have earlier deployments.
func TestBenchPlanQueue(t *testing.T) {
	w := crowd(t, 10_000, 1)
	settings := w.f.State().Settings()
	settings.Builds = 1
	w.must(fsm.SettingsPut{From: w.f.State().Cluster().ModifyIndex, Settings: settings})
	var creates []fsm.Body
	for i := range 10_000 {
		name := fmt.Sprintf("d%d", 20_000+i)
		b := w.creation(name, fmt.Sprintf("site-%05d", i), fsm.ReplicasAll)
		b.Source = fsm.Source{Type: fsm.SourceUpload, Digest: w.digest(name + ".tar"), Size: 10, Format: "tar"}
		b.Nodes = []string{"n1", "n2", "n3"}
		creates = append(creates, b)
	}
	w.batch(creates)
	o := Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}, Scope: map[string]bool{}}
	for _, b := range Plan(w.f.State(), o) {
		w.must(b)
	}
	wall, used := measure(t, func() {
		if bodies := Plan(w.f.State(), o); len(bodies) > 0 {
			t.Fatalf("there is something to do: %d commands, such as %+v", len(bodies), bodies[0])
		}
	})
	t.Logf("a plan with 9,997 projects waiting for a builder: %s, %s of CPU; target %s", wall, used, planTarget)
	if used > planTarget {
		t.Errorf("that is more than %s", planTarget)
	}
}

func TestBenchPass(t *testing.T) {
	w := crowd(t, 1000, 5)
	reports := w.all()
	silence := map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}
	l := NewLoop(Config{Node: "n1", Term: 1, Replica: w.f, Silence: func() map[string]time.Duration { return silence },
		Logger: slog.New(slog.DiscardHandler), Full: time.Nanosecond})
	ctx := context.Background()
	l.deep = time.Now()
	if !l.Pass(ctx) {
		t.Fatal("the first pass commits nothing")
	}
	_, used := measure(t, func() {
		for n, r := range reports {
			l.mergeReport(n, r, time.Now())
		}
		if !l.Pass(ctx) { // there is no proposer, so any command would panic
			t.Fatal("the pass is not over")
		}
	})
	t.Logf("a pass over 1,000 projects and 5,000 deployments on three nodes, with nothing to do: %s of CPU; target %s", used, passTarget)
	if used > passTarget {
		t.Errorf("that is more than %s", passTarget)
	}
}

// The cost of a pass over changed projects does not grow with the total number of projects.
func TestBenchScopedPass(t *testing.T) {
	w := crowd(t, 1000, 1)
	o := Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}, Scope: map[string]bool{"site-00007": true}}
	wall, used := measure(t, func() {
		for range 100 {
			Plan(w.f.State(), o)
		}
	})
	t.Logf("a plan over one project of 1,000: %s, %s of CPU; target 1ms", wall/100, used/100)
	if used/100 > time.Millisecond {
		t.Error("that is more than 1ms")
	}
}
