package agent

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
)

// stage is a real state machine with the agent of node n1 over fakes, in virtual time. Commands are applied at once.
type stage struct {
	fenced atomic.Bool
	jobs   engine.Jobs // nil unless the test runs jobs
	t      *testing.T
	f      *fsmtest.Log
	disk   *disk
	log    journal

	reports atomic.Int64 // proposals of the agent that took effect

	agent     *Agent
	stop      func()
	without   bool   // the node has no engine
	checksDir string // Config.ChecksDir
	// snapshot is Apps.Snapshot.
	snapshot func(context.Context, *fsm.Deployment) ([]uint64, error)
	// adjustApps changes the dependencies of the next agent. It may be nil.
	adjustApps func(*Apps)
}

// journal collects the agent's log.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *journal) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(b)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.String()
}

// onStage runs a test in a synctest bubble, on a cluster of n1 and n2, with n1's agent running.
func onStage(t *testing.T, adjust func(*fsm.Settings), test func(*stage)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		settings := fsm.DefaultSettings()
		settings.Queue = "all"
		if adjust != nil {
			adjust(&settings)
		}
		s := &stage{t: t, disk: newDisk(t), f: fsmtest.New(t, settings, fsm.Node{ID: "n1", ClusterAddr: "n1", Engine: fsm.EngineDocker},
			fsm.Node{ID: "n2", ClusterAddr: "n2", Engine: fsm.EngineDocker})}
		s.start()
		defer func() { s.stop() }()
		test(s)
	})
}

// start starts an agent on the existing disk. The previous agent must have been stopped.
func (s *stage) start() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	apps := s.disk.apps()
	apps.Jobs, apps.Snapshot = s.jobs, s.snapshot
	if s.adjustApps != nil {
		s.adjustApps(&apps)
	}
	if s.without {
		apps.Images, apps.Containers, apps.Output = engine.None{}, engine.None{}, engine.None{}
	}
	s.agent = New(Config{Fenced: s.fenced.Load, Node: "n1", Replica: s.f, Proposer: s, Blobs: store{s.disk}, Sites: s.disk, SiteServers: s.disk, Prober: s.disk, Logs: s.disk, Inspector: s.disk,
		Apps: apps, ChecksDir: s.checksDir,
		Logger: slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	a := s.agent
	go func() { defer close(done); a.Run(ctx) }()
	s.stop = func() { cancel(); <-done }
}

// Propose implements Proposer.
func (s *stage) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	r, err := s.f.Propose(ctx, cmd)
	if err == nil {
		s.reports.Add(1)
	}
	return r, err
}

// must applies a command and waits until the agent is idle.
func (s *stage) must(b fsm.Body) {
	s.t.Helper()
	s.f.Must(s.t, b)
	synctest.Wait()
}

// mustAtOnce is like must, but applies the commands in one log entry.
func (s *stage) mustAtOnce(bodies ...fsm.Body) {
	s.t.Helper()
	var cmds []fsm.Command
	for _, b := range bodies {
		cmds = append(cmds, fsm.NewCommand(b, "test"))
	}
	for i, r := range s.f.Append(cmds...) {
		if r.Err != nil {
			s.t.Fatalf("%s %+v: %v", bodies[i].Kind(), bodies[i], r.Err)
		}
	}
	synctest.Wait()
}

func pass(d time.Duration) {
	synctest.Sleep(d)
}

func id(n int) string { return fmt.Sprintf("01ARZ3NDEKTSV4RRFFQ69G%04d", n) }

// queue queues deployment n of the project; its archive is on n1.
func (s *stage) queue(n int, project string) {
	s.t.Helper()
	digest := digestOf([]byte(id(n)))
	s.disk.set(func() { s.disk.remote[digest] = true })
	s.must(fsm.DeploymentCreate{ID: id(n), Project: project, Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 10, Format: "tar"}})
}

// deploy queues and starts a deployment that n1 builds and is the target of.
func (s *stage) deploy(n int, project string) {
	s.t.Helper()
	s.queue(n, project)
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
}

func (s *stage) get(n int) *fsm.Deployment {
	s.t.Helper()
	d := s.f.State().Deployment(id(n))
	if d == nil {
		s.t.Fatalf("there is no deployment %d", n)
	}
	return d
}

func (s *stage) want(n int, status fsm.Status) *fsm.Deployment {
	s.t.Helper()
	d := s.get(n)
	if d.Status != status {
		s.t.Fatalf("deployment %d is %s in %s, want %s; steps %+v\n%s", n, d.Status, d.Phase, status, d.Steps, s.log.String())
	}
	return d
}

// failed returns the failure of n1's current step.
func (s *stage) failed(n int, code errs.Code) *fsm.Failure {
	s.t.Helper()
	d := s.get(n)
	step := d.Step(d.Phase, "n1")
	if step == nil || step.State != fsm.StepFailed || step.Failure == nil {
		s.t.Fatalf("deployment %d is %s in %s, step %+v, not failed\n%s", n, d.Status, d.Phase, step, s.log.String())
	}
	if step.Failure.Code != code {
		s.t.Fatalf("the step failed with %s, want %s: %+v", step.Failure.Code, code, step.Failure)
	}
	return step.Failure
}

// retry orders another attempt of n1's current step, as a leader would.
func (s *stage) retry(n int) {
	s.t.Helper()
	d := s.get(n)
	step := d.Step(d.Phase, "n1")
	s.must(fsm.DeploymentRetry{ID: d.ID, Phase: d.Phase, Node: "n1", Attempt: step.Attempt, Reason: "again"})
}

// order orders a repair on n1 and returns it once the agent is idle.
func (s *stage) order(b fsm.RepairOrder) *fsm.Repair {
	s.t.Helper()
	b.Node = "n1"
	s.must(b)
	for r := range s.f.State().Repairs() {
		if r.Kind == b.Repair && r.Deployment == b.Deployment && r.Project == b.Project && r.Digest == b.Digest {
			return r
		}
	}
	s.t.Fatalf("the order %+v is nowhere", b)
	return nil
}

func (s *stage) repair(id string) *fsm.Repair { return s.f.State().Repair(id) }

func (s *stage) wantDisk(want ...string) {
	s.t.Helper()
	if got := s.disk.has(); got != strings.Join(want, "\n") {
		s.t.Fatalf("on the disk is\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}
