package reconcile

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

// stage runs a loop on a real state machine in virtual time. Proposals are applied immediately.
type stage struct {
	*world
	mu     sync.Mutex
	silent map[string]time.Duration
	voters []string
	log    strings.Builder
	says   answers // the nodes' inventories
	hints  chan inventory.Hint
	loop   *Loop
	stop   func()
}

// Propose implements Proposer. It blocks while set runs.
func (s *stage) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.f.Propose(ctx, cmd)
}

func (s *stage) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *stage) silence() map[string]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]time.Duration{}
	maps.Copy(out, s.silent)
	return out
}

func (s *stage) voting() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.voters
}

// do applies a command from outside the loop.
func (s *stage) do(b fsm.Body) {
	s.t.Helper()
	s.set(func() { s.must(b) })
}

// run starts a loop for a term. The previous loop must have been stopped.
func (s *stage) run(term uint64) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	s.hints = make(chan inventory.Hint)
	l := NewLoop(Config{Node: "n1", Term: term, Replica: s.f, Proposer: s, Silence: s.silence, Voters: s.voting, Inventory: s.inventory,
		Hints: s.hints, Logger: slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	s.loop = l
	go func() { defer close(done); l.Run(ctx) }()
	s.stop = func() { cancel(); <-done }
}

// onStage runs a test in a synctest bubble, with a leader's loop in term 1 on a cluster of n1, n2 and n3.
func onStage(t *testing.T, adjust func(*fsm.Settings), test func(*stage)) {
	synctest.Test(t, func(t *testing.T) {
		settings := fsm.DefaultSettings()
		if adjust != nil {
			adjust(&settings)
		}
		s := &stage{world: newWorld(t, settings, "n1", "n2", "n3"), silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0},
			says: answers{asked: map[string]int{}}}
		s.run(1)
		defer func() { s.stop() }()
		test(s)
	})
}

// pass advances virtual time and waits until all resulting work is done.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

func (s *stage) queue(name, project string) {
	s.t.Helper()
	s.set(func() { s.create(name, project, fsm.ReplicasAll, "n1") })
	synctest.Wait()
}

func (s *stage) wantStatus(name string, status fsm.Status) *fsm.Deployment {
	s.t.Helper()
	d := s.deployment(name)
	if d.Status != status {
		s.t.Fatalf("%s is %s in %s, want %s; %v", name, d.Status, d.Phase, status, d.Failure)
	}
	return d
}

func (s *stage) wantAttempt(name string, want int) {
	s.t.Helper()
	if d := s.wantStatus(name, fsm.StatusRunning); d.Attempt != want {
		s.t.Fatalf("%s is in attempt %d, want %d", name, d.Attempt, want)
	}
}

func (s *stage) fails(name, node string, transient bool) {
	s.t.Helper()
	s.set(func() {
		if err := s.report(name, node, &fsm.Failure{Code: errs.Unavailable, Message: "no", Transient: transient}); err != nil {
			s.t.Fatal(err)
		}
	})
	synctest.Wait()
}

// A deployment whose node is silent is retried each time the "stuck" timeout passes, and fails after the last attempt.
func TestStuckRetriedThenFailed(t *testing.T) {
	testtier.Slow(t)
	onStage(t, func(s *fsm.Settings) { s.MaxAttempts = 3 }, func(s *stage) {
		s.queue("d1", "blog")
		pass(4 * time.Minute)
		s.wantAttempt("d1", 1)
		pass(2 * time.Minute)
		s.wantAttempt("d1", 2)
		pass(5 * time.Minute)
		s.wantAttempt("d1", 3)
		pass(5 * time.Minute)
		d := s.wantStatus("d1", fsm.StatusFailed)
		if d.Failure == nil || d.Failure.Code != errs.Stuck || d.Failure.Node != d.Builder || d.Failure.Hint == "" {
			t.Errorf("failure %+v", d.Failure)
		}
	})
}

// Heartbeats keep a deployment from counting as stuck, but the phase deadline still applies.
func TestHeartbeatsAndDeadline(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.queue("d1", "blog")
		for minute := range 13 {
			d := s.wantStatus("d1", fsm.StatusRunning)
			s.do(fsm.StepProgress{Deployment: d.ID, Phase: d.Phase, Attempt: 1, Node: d.Builder, Percent: minute})
			pass(time.Minute)
		}
		s.wantAttempt("d1", 1)
		s.do(fsm.StepProgress{Deployment: s.id("d1"), Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1"})
		pass(3 * time.Minute) // 10 min of deadline and 5 of grace
		if d := s.wantStatus("d1", fsm.StatusFailed); d.Failure.Code != errs.Deadline {
			t.Errorf("failure %+v", d.Failure)
		}
	})
}

// The delay between attempts doubles: 500 ms, 1 s, 2 s.
func TestBackOffDoubles(t *testing.T) {
	onStage(t, func(s *fsm.Settings) { s.MaxAttempts = 4 }, func(s *stage) {
		s.queue("d1", "blog")
		for attempt, wait := range []time.Duration{500, 1000, 2000} {
			s.wantAttempt("d1", attempt+1)
			s.fails("d1", "n1", true)
			pass((wait - 50) * time.Millisecond)
			s.wantAttempt("d1", attempt+1)
			pass(300 * time.Millisecond) // a tick later at most
		}
		s.wantAttempt("d1", 4)
		s.fails("d1", "n1", true)
		s.wantStatus("d1", fsm.StatusFailed)
	})
}

// A permanent error fails the deployment at once, and the project's next deployment starts.
func TestFinalFailureStartsTheNext(t *testing.T) {
	onStage(t, func(s *fsm.Settings) { s.Queue = "all" }, func(s *stage) {
		s.queue("d1", "blog")
		s.queue("d2", "blog")
		s.wantStatus("d2", fsm.StatusQueued)
		s.fails("d1", "n1", false)
		s.wantStatus("d1", fsm.StatusFailed)
		s.wantStatus("d2", fsm.StatusRunning)
	})
}

func (s *stage) wantNode(id string, state fsm.NodeState) {
	s.t.Helper()
	pass(250 * time.Millisecond) // one tick
	if got := s.f.State().Node(id); got.State != state {
		s.t.Fatalf("%s is %s (%s), want %s", id, got.State, got.Reason, state)
	}
}

func (s *stage) hush(id string, d time.Duration) { s.set(func() { s.silent[id] = d }) }

func TestAwayLostReady(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		for _, step := range []struct {
			silent time.Duration
			want   fsm.NodeState
		}{{time.Second, fsm.NodeReady}, {4 * time.Second, fsm.NodeAway}, {time.Minute, fsm.NodeLost}, {time.Second, fsm.NodeLost}, {0, fsm.NodeReady}} {
			s.hush("n2", step.silent)
			s.wantNode("n2", step.want)
		}
	})
}

// A lost builder is replaced within a tick, and its later reports are rejected.
func TestLostBuilderHandsOver(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.queue("d1", "blog")
		first := s.wantStatus("d1", fsm.StatusRunning).Builder
		s.hush(first, 5*time.Second)
		pass(250 * time.Millisecond)
		d := s.wantStatus("d1", fsm.StatusRunning)
		if d.Builder == first || d.Attempt != 2 {
			t.Fatalf("builder %s, attempt %d", d.Builder, d.Attempt)
		}
		s.set(func() {
			if err := s.report("d1", first, nil); errs.CodeOf(err) != errs.StaleReport {
				t.Errorf("the first builder's report: %v", err)
			}
			s.until("d1", fsm.PhaseCopyingFiles)
		})
	})
}

// If all targets are lost, the deployment waits and continues on the first one that returns. The others remove their
// partial work before they receive the release.
func TestAllTargetsLostAndOneBack(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.queue("d1", "blog")
		s.set(func() { s.until("d1", fsm.PhaseCopyingFiles) })
		for _, n := range []string{"n1", "n2", "n3"} {
			s.hush(n, 5*time.Second)
		}
		pass(time.Minute)
		s.wantAttempt("d1", 1)
		s.hush("n3", 0)
		pass(time.Second)
		if d := s.wantStatus("d1", fsm.StatusRunning); !slices.Equal(d.Targets, []string{"n3"}) {
			t.Fatalf("targets %v", d.Targets)
		}
		s.set(func() { s.until("d1", fsm.PhaseActive) })
		s.wantStatus("d1", fsm.StatusActive)
		s.hush("n1", 0)
		pass(time.Second)
		for _, want := range []fsm.RepairKind{fsm.RepairCleanup, fsm.RepairPlace} {
			open := orders(s.f.State(), "n1")
			if len(open) != 1 || open[0].Kind != want {
				t.Fatalf("n1 is back and gets %+v, want %s", open, want)
			}
			s.do(fsm.RepairReport{ID: open[0].ID, Node: "n1", Attempt: 1, Instance: fsm.Instance{Node: "n1"}})
			pass(time.Second)
		}
	})
}

func orders(s *fsm.State, node string) (open []*fsm.Repair) {
	for r := range s.PendingRepairs(node) {
		open = append(open, r)
	}
	return open
}

// A new leader restarts its timers and ignores what its predecessor observed. Commands that the predecessor commits
// late are rejected.
func TestNewLeaderRestartsItsTimers(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.queue("d1", "blog")
		pass(4 * time.Minute)
		s.stop()
		s.f.Lead(2)
		s.run(2)
		pass(4 * time.Minute) // eight in all, four of them under this leader
		s.wantAttempt("d1", 1)
		pass(2 * time.Minute)
		s.wantAttempt("d1", 2)
	})
}

func TestCommandsOfAnOldTermAreRejected(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.f.Lead(2) // another node is the leader, and this loop does not know yet
		s.queue("d1", "blog")
		pass(time.Second)
		s.wantStatus("d1", fsm.StatusQueued)
		s.hush("n2", time.Minute)
		s.wantNode("n2", fsm.NodeReady)
		s.stop()
		s.run(2)
		s.wantNode("n2", fsm.NodeLost)
		s.wantStatus("d1", fsm.StatusRunning)
	})
}

// A decision that could not be committed is logged and made again.
func TestFailedProposalsAreRetried(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.f.Interrupt(func(fsm.Command) error { return errs.New(errs.NoLeader, "cut off") }, nil)
		s.queue("d1", "blog")
		pass(time.Second)
		s.wantStatus("d1", fsm.StatusQueued)
		s.f.Interrupt(nil, nil)
		pass(time.Second)
		s.wantStatus("d1", fsm.StatusRunning)
		s.stop()
		if !strings.Contains(s.log.String(), "the cluster rejected an automatic change from the reconciliation loop") {
			t.Error("nothing is logged")
		}
		s.stop = func() {}
	})
}

func TestPollsContinueWhileEveryPassFails(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.f.Interrupt(func(fsm.Command) error { return errs.New(errs.Conflict, "refused") }, nil)
		s.queue("d1", "blog")
		polls := func() (n int) {
			pass(5 * time.Minute)
			s.set(func() { n = s.says.asked["n2"] })
			return n
		}
		if before, after := polls(), polls(); after == before {
			t.Errorf("the node was polled only %d times", after)
		}
	})
}

// An error before a commit leaves the pass without effect, and an error after it changes nothing.
func TestFaultPoints(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		if err := fault.Arm("reconcile.commit.before=error,reconcile.commit.after=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = fault.Arm("", "") }() // disarming cannot fail
		s.queue("d1", "blog")
		s.wantStatus("d1", fsm.StatusQueued)
		pass(time.Second)
		s.wantStatus("d1", fsm.StatusRunning)
	})
}
