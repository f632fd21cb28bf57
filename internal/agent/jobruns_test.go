package agent

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// jobEngine is an engine.Jobs whose containers run for a minute.
type jobEngine struct {
	mu         sync.Mutex
	containers []engine.JobContainer
	started    map[string]time.Time
	failure    string
	refusal    error // returned by StartJob
}

func (e *jobEngine) CreateJob(_ context.Context, _ *fsm.Deployment, run string, index uint64, _ []string, _ map[string]string) (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if i := slices.IndexFunc(e.containers, func(c engine.JobContainer) bool { return c.Run == run }); i >= 0 {
		return e.containers[i].ID, nil
	}
	e.containers = append(e.containers, engine.JobContainer{ID: fsm.NewID(), Run: run, Index: index})
	return e.containers[len(e.containers)-1].ID, nil
}

func (e *jobEngine) StartJob(_ context.Context, id string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !slices.ContainsFunc(e.containers, func(c engine.JobContainer) bool { return c.ID == id }) {
		return errs.New(errs.NotFound, "no such container")
	}
	if e.started[id].IsZero() && e.refusal == nil {
		e.started[id] = time.Now()
	}
	return e.refusal
}

func (e *jobEngine) WaitJob(ctx context.Context, id string, _ time.Duration) (string, error) {
	e.mu.Lock()
	exit := time.After(time.Minute - time.Since(e.started[id]))
	e.mu.Unlock()
	select {
	case <-exit:
		return e.failure, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (e *jobEngine) JobContainers(context.Context) ([]engine.JobContainer, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.containers), nil
}

func (e *jobEngine) RemoveJob(_ context.Context, id string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.containers = slices.DeleteFunc(e.containers, func(c engine.JobContainer) bool { return c.ID == id })
	return nil
}

// startJob deploys a project with a job, and requests a run. Its containers exit with the given failure.
func (s *stage) startJob(retries int, failure string) *jobEngine {
	e := &jobEngine{started: map[string]time.Time{}, failure: failure}
	s.stop()
	s.jobs = e
	s.start()
	s.must(fsm.ClusterLevel{Level: fsm.Level8})
	s.run(1, withEnv, func(spec *fsm.Spec) {
		spec.Jobs = []fsm.JobSpec{{Name: "report", Command: []string{"report"}, Retries: retries}}
	})
	s.must(fsm.JobStart{Project: "shop", Job: "report", ID: id(100)})
	return e
}

// wantRuns waits for the runs to finish. Each must have started one container, and none may be left.
func (s *stage) wantRuns(e *jobEngine, want ...fsm.JobRunStatus) {
	s.t.Helper()
	pass(5 * time.Minute)
	runs := s.f.State().Job("shop", "report").Runs
	e.mu.Lock()
	defer e.mu.Unlock()
	if !slices.EqualFunc(runs, want, func(r fsm.JobRun, status fsm.JobRunStatus) bool { return r.Status == status }) || len(e.started) != len(want) || len(e.containers) > 0 {
		s.t.Errorf("%d containers were started and %d are left, and the runs are %+v, want %v", len(e.started), len(e.containers), runs, want)
	}
}

func TestFaultAtEveryPointOfJobs(t *testing.T) {
	for _, name := range []string{"agent.job.claim.before", "agent.job.claim.after", "agent.job.started", "agent.job.report.before"} {
		failAt(t, name, func(s *stage) { s.wantRuns(s.startJob(1, ""), fsm.JobSucceeded) })
	}
}

func TestAFailedRunIsRetried(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.wantRuns(s.startJob(1, "cannot use hunter2"), fsm.JobFailed, fsm.JobFailed)
		if message := s.f.State().Job("shop", "report").Runs[0].Message; message == "" || message == "cannot use hunter2" {
			t.Errorf("the message is %q, want it with the secret masked", message)
		}
	})
}

func TestARunWhoseContainerIsGoneIsNotRepeated(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		e := s.startJob(0, "")
		s.stop()
		e.containers = nil
		s.start()
		s.wantRuns(e, fsm.JobUnknown)
	})
}

func TestARunFailsIfItsVolumesLeaveBeforeItStarts(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		e := s.startJob(0, "")
		s.stop()
		e.started, e.refusal = nil, errs.New(errs.Conflict, "the volume is stored on node n2")
		s.start()
		pass(5 * time.Minute)
		if runs := s.f.State().Job("shop", "report").Runs; len(runs) != 1 || runs[0].Status != fsm.JobFailed || len(e.containers) > 0 {
			t.Errorf("%d containers are left, and the runs are %+v", len(e.containers), runs)
		}
	})
}

func TestALostNodeReportsItsRunWhenItReturns(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		e := s.startJob(1, "")
		s.stop()
		update := fsm.JobUpdate{Project: "shop", Job: "report"}
		s.mustAtOnce(fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost}, update, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, update)
		s.start()
		pass(5 * time.Minute)
		if runs := s.f.State().Job("shop", "report").Runs; len(runs) != 2 || runs[0].Status != fsm.JobSucceeded || runs[1].Status != fsm.JobCancelled || len(e.started) != 1 {
			t.Errorf("%d containers were started, and the runs are %+v", len(e.started), runs)
		}
	})
}

func TestDeletingAProjectStopsItsJobs(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		e := s.startJob(0, "")
		if s.must(fsm.ProjectDelete{Name: "shop"}); len(e.started) != 1 || len(e.containers) > 0 {
			t.Errorf("%d containers were started and %d are left", len(e.started), len(e.containers))
		}
	})
}

func TestARunSessionFetchesAMissingImage(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withEnv)
		pass(time.Minute)
		w := s.want(1, fsm.StatusActive)
		s.disk.mu.Lock()
		clear(s.disk.images)
		s.disk.mu.Unlock()
		env, err := s.agent.PrepareRun(s.t.Context(), w)
		if here, _ := s.disk.Has(s.t.Context(), *w.Artifact.Image); err != nil || !here || len(env) == 0 {
			t.Errorf("image present: %t, %d variables, error %v", here, len(env), err)
		}
	})
}
