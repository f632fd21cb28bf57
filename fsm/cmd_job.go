package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
)

// JobRef names a job in a command.
type JobRef struct {
	Project string `cbor:"project"`
	Job     string `cbor:"job"`
}

func (b JobRef) key() string { return jobKey(b.Project, b.Job) }

// JobTrigger records the leader's decision to run or skip a job's scheduled times in the interval (From, To]. It
// advances Job.Cursor to To and adds the run in one log entry, and is rejected unless From equals Job.Cursor. Every
// scheduled time is therefore handled exactly once.
type JobTrigger struct {
	JobRef
	From Time `cbor:"from"`
	To   Time `cbor:"to"`
	// ID is a new ID for the run records that the command adds.
	ID string `cbor:"id"`
	// Missed is the number of scheduled times that get no run, and MissedAt is the last of them.
	Missed   int  `cbor:"missed,omitempty"`
	MissedAt Time `cbor:"missed_at,omitempty"`
	// Run adds a run that is due at To. If an earlier run is unfinished, the new run waits if Queue is set and is
	// skipped otherwise.
	Run   bool `cbor:"run,omitempty"`
	Queue bool `cbor:"queue,omitempty"`
}

// Kind implements Body.
func (JobTrigger) Kind() Kind { return "job.trigger" }

// JobStart starts a run on request.
type JobStart struct {
	JobRef
	ID string `cbor:"id"`
}

// Kind implements Body.
func (JobStart) Kind() Kind { return "job.start" }

// JobCancel cancels a pending run, or orders the node to stop one that may be running. The run is not retried.
type JobCancel struct {
	JobRef
	Number uint64 `cbor:"number"`
}

// Kind implements Body.
func (JobCancel) Kind() Kind { return "job.cancel" }

// JobUpdate updates a job's unfinished runs after a change to their nodes or project, such as a lost node or a stopped
// project; see State.JobNeedsUpdate.
type JobUpdate struct {
	JobRef
	// EngineDown lists the nodes whose Docker engine is down, as observed by the leader.
	EngineDown []string `cbor:"engine_down,omitempty"`
	// Node is the leader's choice for a pending run that cannot start on its usual nodes. It is ignored if the run cannot start there.
	Node string `cbor:"node,omitempty" level:"9"`
}

// Kind implements Body.
func (JobUpdate) Kind() Kind { return "job.update" }

// JobClaim is a node's request for permission to start the container that it has created for a run. Until the claim is
// committed, the run can move to another node. Afterwards, only the claimed container may execute the run.
type JobClaim struct {
	JobRef
	ID         string `cbor:"id"`
	Node       string `cbor:"node"`
	Deployment string `cbor:"deployment"`
	Container  string `cbor:"container"`
}

// Kind implements Body.
func (JobClaim) Kind() Kind { return "job.claim" }

// JobReport is a node's report of a run's result.
type JobReport struct {
	JobRef
	ID   string `cbor:"id"`
	Node string `cbor:"node"`
	// Container is the ID of the container named in JobClaim, or "" if the run failed before it was claimed.
	Container string       `cbor:"container,omitempty"`
	Status    JobRunStatus `cbor:"status"`
	Message   string       `cbor:"message,omitempty"`
}

// Kind implements Body.
func (JobReport) Kind() Kind { return "job.report" }

// JobsReset is part of a restore or a recovery, after which the state may lack runs that took place. It restarts all
// schedules from the current time and ends the unfinished runs, so that nothing is repeated.
type JobsReset struct{}

// Kind implements Body.
func (JobsReset) Kind() Kind { return "job.reset" }

func init() {
	registerAt(Level8, false, applyJobTrigger, JobTrigger.key)
	registerAt(Level8, true, applyJobStart, JobStart.key)
	registerAt(Level8, true, applyJobCancel, JobCancel.key)
	registerAt(Level8, false, applyJobUpdate, JobUpdate.key)
	registerAt(Level8, false, applyJobClaim, JobClaim.key)
	registerAt(Level8, false, applyJobReport, JobReport.key)
	registerAt(Level8, false, applyJobsReset, func(JobsReset) string { return "" })
}

// FindJob returns a project's job, or a NotFound error.
func (s *State) FindJob(project, name string) (*Job, error) {
	if s.Project(project) == nil {
		return nil, notFound("project", project)
	}
	j := s.Job(project, name)
	if j == nil {
		return nil, NotFound("job", name).WithHint("list the project's jobs with: kontiki jobs %s", project)
	}
	return j, nil
}

// FindRun returns the run with the given number, or a NotFound error.
func (j *Job) FindRun(number uint64) (*JobRun, error) {
	if r := j.RunNumber(number); r != nil {
		return r, nil
	}
	return nil, errs.New(errs.NotFound, "run %d of job %s not found", number, j.Spec.Name).
		WithHint("list the last %d runs with: kontiki jobs history %s %s", KeepJobRuns, j.Project, j.Spec.Name)
}

// editJob applies edit to a copy of a job, and stores the copy unless edit fails.
func (t *tx) editJob(ref JobRef, edit func(j *Job) error) error {
	j, err := t.state().FindJob(ref.Project, ref.Job)
	if err != nil {
		return err
	}
	j = j.clone()
	if err := edit(j); err != nil {
		return err
	}
	t.storeJob(j)
	return nil
}

func (s *State) checkRunID(id string) error {
	if !ValidID(id) || s.JobRun(id) != nil || s.Deployment(id) != nil {
		return errs.New(errs.BadCommand, "the run ID %q is invalid or in use", clip(id))
	}
	return nil
}

func applyJobTrigger(t *tx, _ Command, b JobTrigger) (any, error) {
	return nil, t.editJob(b.JobRef, func(j *Job) error {
		if j.Cursor != b.From || !t.state().JobEnabled(j) {
			return errs.New(errs.StaleReport, "the schedule of job %s has changed since this run was planned", j.Key())
		}
		if err := t.state().checkRunID(b.ID); err != nil {
			return err
		}
		if j.Cursor = b.To; b.Missed > 0 {
			t.addRun(j, JobRun{ID: ChildID(b.ID, "missed"), Status: JobMissed, ScheduledAt: b.MissedAt, Count: b.Missed, Message: "the cluster was unavailable"})
		}
		switch {
		case !b.Run:
		case j.accepts(b.Queue):
			t.addRun(j, JobRun{ID: b.ID, Status: JobPending, ScheduledAt: b.To})
		default:
			t.addRun(j, JobRun{ID: b.ID, Status: JobSkipped, ScheduledAt: b.To, Count: 1, Message: "an earlier run had not finished"})
		}
		return nil
	})
}

// applyJobStart returns the new JobRun.
func applyJobStart(t *tx, cmd Command, b JobStart) (any, error) {
	err := t.editJob(b.JobRef, func(j *Job) error {
		queue := slices.ContainsFunc(j.Spec.Schedules, func(s JobSchedule) bool { return s.Concurrency == ConcurrencyQueue })
		switch {
		case j.Deployment == "":
			return errs.New(errs.Conflict, "job %s is not defined in the live deployment", b.Job)
		case j.Stopped:
			return stoppedError("job "+b.Job, b.Project+" "+b.Job)
		case !t.state().JobEnabled(j):
			return errs.New(errs.Conflict, "project %s is stopped", b.Project).WithHint("start the project first: kontiki start %s", b.Project)
		case j.Spec.NoManual:
			return errs.New(errs.Conflict, "job %s cannot be started manually", b.Job).WithHint("remove manual: false from the job's triggers, and redeploy")
		case !j.accepts(queue):
			return errs.New(errs.Conflict, "run %d of job %s has not finished", j.Unfinished().Number, b.Job).
				WithHint("wait for the run to finish, or cancel it with: kontiki jobs cancel %s %s", b.Project, b.Job)
		}
		t.addRun(j, JobRun{ID: b.ID, Status: JobPending, Actor: cmd.Actor})
		return t.state().checkRunID(b.ID)
	})
	if err != nil {
		return nil, err
	}
	return t.state().Job(b.Project, b.Job).Run(b.ID), nil
}

func applyJobCancel(t *tx, _ Command, b JobCancel) (any, error) {
	return nil, t.editJob(b.JobRef, func(j *Job) error {
		r, err := j.FindRun(b.Number)
		switch {
		case err != nil:
			return err
		case !r.Open():
			return errs.New(errs.Conflict, "run %d of job %s has already finished: %s", r.Number, b.Job, r.Status)
		case r.Status == JobPending:
			t.endRun(r, JobCancelled, "")
		default:
			r.Cancelling = true
			// If the run's node was lost, a retry may already be queued. Cancel it too.
			if retry := j.Retry(r); retry != nil && retry.Status == JobPending {
				t.endRun(retry, JobCancelled, "the previous attempt was cancelled")
			}
		}
		return nil
	})
}

func applyJobUpdate(t *tx, _ Command, b JobUpdate) (any, error) {
	return nil, t.editJob(b.JobRef, func(j *Job) error {
		switch r := j.Unfinished(); {
		case r == nil:
		case r.Status == JobPending:
			r.Node = t.state().JobNode(j, cmp.Or(b.Node, r.Node), b.EngineDown...)
		case t.state().lost(r.Node):
			was := *r
			t.endRun(r, JobUnknown, "node "+r.Node+" was lost")
			r.NodeLost, r.Cancelling = true, was.Cancelling
			t.retry(j, was)
		}
		return nil
	})
}

func applyJobClaim(t *tx, _ Command, b JobClaim) (any, error) {
	return nil, t.editJob(b.JobRef, func(j *Job) error {
		r := j.Run(b.ID)
		switch {
		case b.Container == "" || len(b.Container) > 128 || !Printable(b.Container):
			return errs.New(errs.BadCommand, "invalid container ID %q", clip(b.Container))
		case r == nil || r.Finished() || b.Node == "" || r.Node != b.Node || r.Deployment != b.Deployment || r.Status == JobRunning && r.Container != b.Container:
			return errs.New(errs.StaleReport, "node %q cannot start run %s", clip(b.Node), clip(b.ID))
		case r.Status == JobRunning:
			return nil
		case t.state().JobNode(j, r.Node) != r.Node: // the job can no longer run there, e.g. its volumes are being restored
			return errs.New(errs.StaleReport, "node %s can no longer start run %s", r.Node, r.ID)
		}
		r.Status, r.Container, r.StartedAt, r.Timeout = JobRunning, b.Container, t.now, j.Spec.Timeout
		// Give up on earlier runs whose node was lost. If such a node returns, it stops the container instead of
		// reporting a result.
		for i := range j.Runs {
			j.Runs[i].NodeLost = false
		}
		if w := t.state().Deployment(r.Deployment); w != nil && w.IsJob() {
			t.recordVolumes(w, r.Node)
		}
		return nil
	})
}

func applyJobReport(t *tx, _ Command, b JobReport) (any, error) {
	return nil, t.editJob(b.JobRef, func(j *Job) error {
		r := j.Run(b.ID)
		switch {
		case !slices.Contains([]JobRunStatus{JobSucceeded, JobFailed, JobUnknown, JobCancelled}, b.Status):
			return errs.New(errs.BadCommand, "%q is not a valid result for a job run", clip(string(b.Status)))
		case r == nil || !r.Open() || b.Node == "" || r.Node != b.Node || r.Container != b.Container:
			return errs.New(errs.StaleReport, "run %s is not in progress on node %q", clip(b.ID), clip(b.Node))
		}
		was := *r
		t.endRun(r, b.Status, errs.ClipTo(b.Message, maxReason))
		switch retry := j.Retry(r); {
		case b.Status == JobSucceeded:
			if j.LastSuccess = t.now; retry != nil && retry.Status == JobPending {
				t.endRun(retry, JobCancelled, "the previous attempt succeeded")
			}
		case b.Status != JobCancelled && !was.NodeLost:
			t.retry(j, was)
		}
		return nil
	})
}

func applyJobsReset(t *tx, _ Command, _ JobsReset) (any, error) {
	for _, j := range collect(t.state().Jobs()) {
		j = j.clone()
		j.Cursor = 0
		t.cancelPending(j, "the cluster was restored or recovered")
		if r := j.Unfinished(); r != nil {
			t.endRun(r, JobUnknown, "the cluster was restored or recovered")
			r.NodeLost = true
		}
		t.storeJob(j)
	}
	return nil, nil
}
