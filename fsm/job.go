package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/internal/base/feature"
)

// Job is a job of a project's live deployment, with its recent runs; from Level8 on.
type Job struct {
	Project string  `json:"project"`
	Spec    JobSpec `json:"spec"`
	// Deployment is the ID of the deployment whose image, variables and volumes the next run uses. It is "" if the job
	// was removed from the live deployment. A removed job stays in the state until its last run has finished.
	Deployment string `json:"deployment,omitempty"`
	// Cursor is the time up to which the schedules have been processed, by the leader's clock. It is 0 until the leader
	// has seen the schedules, and while the job or the project is stopped.
	Cursor Time     `json:"cursor,omitzero"`
	Runs   []JobRun `json:"runs,omitempty"` // oldest first
	// LastSuccess is the time at which the last successful run finished. It outlives that run's record.
	LastSuccess Time `json:"last_success,omitzero"`
	// Stopped is set from a ProjectStop that names the job until a ProjectStart; from Level9 on.
	Stopped bool `json:"stopped,omitempty"`
	Indexes
}

// JobRun is one run of a job. A retry is a new run.
type JobRun struct {
	ID     string       `json:"id"`
	Number uint64       `json:"number"` // sequence number within the job, from 1
	Status JobRunStatus `json:"status"`
	// ScheduledAt is the time at which the run was due. It is 0 for a run that Actor requested.
	ScheduledAt Time   `json:"scheduled_at,omitzero"`
	Actor       string `json:"actor,omitempty"`
	Attempt     int    `json:"attempt"`            // from 1
	RetryOf     uint64 `json:"retry_of,omitempty"` // number of the previous attempt
	// Count is set if this record merges consecutive missed or skipped runs. It is their number, and ScheduledAt is the
	// due time of the last one.
	Count      int    `json:"count,omitempty"`
	Deployment string `json:"deployment,omitempty"` // ID of the workload
	Node       string `json:"node,omitempty"`
	Container  string `json:"container,omitempty"`
	// Timeout is the job's timeout when the run was started.
	Timeout    Millis `json:"timeout,omitempty"`
	Cancelling bool   `json:"cancelling,omitempty"` // the node is stopping the container
	// NodeLost is set if the run's status is JobUnknown because its node was lost, so its container may still be
	// running. If the node returns before the job's next run starts, it reports the actual result.
	NodeLost   bool   `json:"node_lost,omitempty"`
	Message    string `json:"message,omitempty"` // why the run did not succeed
	CreatedAt  Time   `json:"created_at"`
	StartedAt  Time   `json:"started_at,omitzero"`
	FinishedAt Time   `json:"finished_at,omitzero"`
}

// JobRunStatus is the status of a run.
type JobRunStatus string

// The values of JobRunStatus.
const (
	JobPending   JobRunStatus = "pending" // waiting for an earlier run, a node or a retry delay
	JobRunning   JobRunStatus = "running"
	JobSucceeded JobRunStatus = "succeeded"
	JobFailed    JobRunStatus = "failed"  // it could not start, exited with an error or timed out
	JobUnknown   JobRunStatus = "unknown" // its node or its container was lost
	JobCancelled JobRunStatus = "cancelled"
	JobSkipped   JobRunStatus = "skipped" // an earlier run had not finished
	JobMissed    JobRunStatus = "missed"  // the cluster had no leader
)

// Finished reports whether the run is neither pending nor running.
func (r JobRun) Finished() bool { return r.Status != JobPending && r.Status != JobRunning }

// Open reports whether the run still needs action from its node: it is unfinished, or the node was lost and has yet to
// report the result.
func (r JobRun) Open() bool { return !r.Finished() || r.NodeLost }

// Limits per job.
const (
	KeepJobRuns   = 20 // finished runs
	maxQueuedRuns = 10 // unfinished runs
)

// Key returns "<project>/<job>", the name of the job in alerts and in the audit log.
func (j *Job) Key() string { return jobKey(j.Project, j.Spec.Name) }

func jobKey(project, name string) string { return project + "/" + name }

// Run returns the run with the given ID, or nil. j may be nil.
func (j *Job) Run(id string) *JobRun {
	return j.find(func(r JobRun) bool { return r.ID == id })
}

// RunNumber returns the run with the given number, or nil.
func (j *Job) RunNumber(n uint64) *JobRun {
	return j.find(func(r JobRun) bool { return r.Number == n })
}

// Unfinished returns the run that is running or else the first pending one, or nil.
func (j *Job) Unfinished() *JobRun {
	return j.find(func(r JobRun) bool { return !r.Finished() })
}

// Retry returns the run that repeats r, or nil.
func (j *Job) Retry(r *JobRun) *JobRun {
	return j.find(func(o JobRun) bool { return o.RetryOf == r.Number })
}

func (j *Job) find(is func(JobRun) bool) *JobRun {
	if j == nil {
		return nil
	}
	if i := slices.IndexFunc(j.Runs, is); i >= 0 {
		return &j.Runs[i]
	}
	return nil
}

func (j *Job) clone() *Job {
	c := *j
	c.Runs = slices.Clone(j.Runs)
	return &c
}

// Job returns a project's job, or nil.
func (s *State) Job(project, name string) *Job {
	return get[Job](s, tableJobs, byID, jobKey(project, name))
}

// Jobs iterates over the jobs of all projects.
func (s *State) Jobs() func(yield func(*Job) bool) { return all[Job](s, tableJobs) }

// HasJobs reports whether any project has a job.
func (s *State) HasJobs() bool { return get[Job](s, tableJobs, byID+"_prefix", []byte(nil)) != nil }

// JobsOf iterates over a project's jobs by name.
func (s *State) JobsOf(project string) func(yield func(*Job) bool) {
	return walk[Job](s.txn.Get(tableJobs, byID+"_prefix", []byte(jobKey(project, ""))))
}

// JobsOn iterates over the jobs that have an open run on a node.
func (s *State) JobsOn(node string) func(yield func(*Job) bool) {
	return walk[Job](s.txn.Get(tableJobs, byNode, node))
}

// JobOfRun returns the job that has a run with the given ID, or nil.
func (s *State) JobOfRun(id string) *Job { return get[Job](s, tableJobs, byRun, id) }

// JobRun returns the run with the given ID, or nil.
func (s *State) JobRun(id string) *JobRun { return s.JobOfRun(id).Run(id) }

func jobNodeKeys(j *Job) (keys [][]byte) {
	for _, r := range j.Runs {
		if r.Open() && r.Node != "" {
			keys = append(keys, key(r.Node))
		}
	}
	return keys
}

func jobRunKeys(j *Job) (keys [][]byte) {
	for _, r := range j.Runs {
		keys = append(keys, key(r.ID))
	}
	return keys
}

// JobUsing returns a job with a run that may still need the image of d or of one of its services, or nil.
func (s *State) JobUsing(d *Deployment) *Job {
	for j := range s.JobsOf(d.Project) {
		if slices.ContainsFunc(j.Runs, func(r JobRun) bool {
			w := s.Deployment(r.Deployment)
			return r.Open() && s.Node(r.Node) != nil && w != nil && d.Includes(w)
		}) {
			return j
		}
	}
	return nil
}

// jobsMounting returns the jobs of the live deployment whose runs mount a volume on the node. An empty node means any node.
func (s *State) jobsMounting(project, volume, node string) []*Job {
	if !s.Has(feature.JobVolumes) {
		return nil
	}
	return slices.DeleteFunc(collect(s.JobsOf(project)), func(j *Job) bool {
		w := s.Deployment(j.Deployment)
		return w == nil || !w.mounts(volume) || node != "" && !slices.Contains(s.VolumeNodes(w), node)
	})
}

// JobEnabled reports whether a job may start runs: the live deployment has it, and neither it nor the project is stopped.
// A restore that stops the project leaves the job enabled, and its runs wait; see JobNode.
func (s *State) JobEnabled(j *Job) bool {
	p := s.Project(j.Project)
	return j.Deployment != "" && !j.Stopped && p != nil && (!p.Stopped() || s.StoppedForRestore(p))
}

// StoppedForRestore reports whether the project is stopped only until a restore has started its services again. p may be nil.
func (s *State) StoppedForRestore(p *Project) bool {
	if p == nil || !p.Stopped() || p.Restore == nil || !s.Has(feature.JobsAwaitRestore) {
		return false
	}
	r, start := p.Restore, s.Deployment(p.Restore.ID)
	return r.Move == nil && len(r.Services) > 0 && (r.Active() || start != nil && !start.Status.Terminal())
}

// awaitsBackupData reports whether data from a backup or snapshot has yet to be written to a volume of w. p may be nil.
func (s *State) awaitsBackupData(p *Project, w *Deployment) bool {
	return p != nil && s.Has(feature.JobsAwaitRestore) && slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool {
		restored := func(o VolumeRecord) bool { return o.Name == r.Name && o.Missing == "" } // on another replica's node
		return w.mounts(r.Name) && (p.Restoring(r) || p.AwaitsRecovery(r)) && !slices.ContainsFunc(p.Volumes, restored)
	})
}

// splitJobs separates the names of a project's jobs from other names. A name that also selects a service means the service.
func (s *State) splitJobs(project string, names []string) (services, jobs []string) {
	live := s.ActiveOf(s.Project(project))
	for _, name := range names {
		if live != nil && s.Has(feature.StoppedJobs) && s.Job(project, name) != nil {
			if _, err := live.resolveService(name); err != nil {
				jobs = append(jobs, name)
				continue
			}
		}
		services = append(services, name)
	}
	return services, jobs
}

// setJobsStopped stops or starts the selected jobs of a project, and returns how many changed.
func (t *tx) setJobsStopped(project string, stopped bool, selected func(name string) bool) (changed int) {
	for _, j := range collect(t.state().JobsOf(project)) {
		if j.Stopped != stopped && selected(j.Spec.Name) {
			j = j.clone()
			j.Stopped, changed = stopped, changed+1
			t.cancelPending(j, "the job was stopped")
			t.storeJob(j)
		}
	}
	return changed
}

// JobNode returns the node for the job's next run, or "" if no node can run it now. A job with volumes, or with a service's
// host path or driver volume, runs where its data is. Any other job prefers the current node, and then the nodes that already have
// its image. From Level9 on, only the leader chooses another node; see JobUpdate. A node in engineDown is chosen only if no other
// node can run the job.
func (s *State) JobNode(j *Job, current string, engineDown ...string) (fallback string) {
	w := s.Deployment(j.Deployment)
	if p := s.Project(j.Project); w == nil || s.StoppedForRestore(p) || s.awaitsBackupData(p, w) || s.CheckReplayed(w) != nil || s.JobWaitsFor(j) != "" {
		return ""
	}
	usual := slices.DeleteFunc(slices.Concat(w.nodes(), w.Targets), func(id string) bool { return !s.staying(id) })
	data := s.OriginalNodes(w, s.VolumeNodes(w))
	if len(data) == 0 {
		data = s.MountedDataNodes(w, nil)
	}
	if len(data) == 0 && w.HasVolumes() && !(w.IsJob() && s.Has(feature.JobVolumes)) { // the claim records a Compose job's volumes
		data = usual
	}
	candidates := slices.Concat([]string{current}, usual)
	for n := range s.Nodes() {
		if len(data) > 0 || !s.Has(feature.LeaderPlacement) {
			candidates = append(candidates, n.ID)
		}
	}
	for _, id := range candidates {
		n := s.Node(id)
		if n == nil || n.State != NodeReady || !n.HasDocker() || !n.Runs(w) || w.Scheduling.Unmet(n) != "" || s.CheckRestore(w, id) != nil {
			continue
		}
		if slices.Contains(data, id) || len(data) == 0 && n.TakesWork() {
			if !slices.Contains(engineDown, id) {
				return id
			}
			fallback = cmp.Or(fallback, id)
		}
	}
	return fallback
}

// JobWaitsFor describes why a job's code or variables do not match the data yet, or returns "".
func (s *State) JobWaitsFor(j *Job) string {
	w, p := s.Deployment(j.Deployment), s.Project(j.Project)
	if w == nil || p == nil || !s.Has(feature.JobsAwaitTasks) {
		return ""
	}
	if s.CheckOneOff(w) != nil {
		return "the variables that were restored from the trash have not been applied"
	}
	for next := range s.DeploymentsIn(StatusRunning) {
		if next.Project == j.Project && next.Phase.Order() >= PhaseCopyingFiles.Order() && s.TaskCount(next) > 0 && s.Excludes(next, w) {
			return fmt.Sprintf("deployment #%d is migrating its volumes", s.Owner(next).Number)
		}
	}
	hasImage := func(o *Deployment) bool {
		return o.IsImage() && w.IsImage() && o.Artifact.Image.ID == w.Artifact.Image.ID
	}
	migrating := slices.DeleteFunc(slices.Clone(s.ActiveWorkloads(p)), func(o *Deployment) bool { return !hasImage(o) || s.TaskCount(o) == 0 })
	if len(migrating) > 0 && !slices.ContainsFunc(migrating, func(o *Deployment) bool { return !o.Stopped || hasImage(s.LastStarted(o)) }) {
		return "the release commands of its image have not run, because their service is stopped"
	}
	return ""
}

// JobNeedsUpdate reports whether a JobUpdate would change the job.
func (s *State) JobNeedsUpdate(j *Job, engineDown []string) bool {
	switch r := j.Unfinished(); {
	case !s.JobEnabled(j) && (j.Cursor != 0 || j.find(func(r JobRun) bool { return r.Status == JobPending }) != nil):
		return true
	case r == nil:
		return false
	case r.Status == JobRunning:
		return s.lost(r.Node)
	default:
		return s.JobNode(j, r.Node, engineDown...) != r.Node
	}
}

func (s *State) lost(node string) bool {
	n := s.Node(node)
	return n == nil || n.State == NodeLost
}

// syncJobs replaces the project's jobs with those of d, which has just gone live. Runs that have started are not affected.
// The preview of a pull request has no jobs.
func (t *tx) syncJobs(d *Deployment) {
	if IsPreviewName(d.Project) {
		return
	}
	s := t.state()
	var jobs []*Job
	for j := range s.JobsOf(d.Project) {
		j = j.clone()
		j.Deployment, jobs = "", append(jobs, j)
	}
	for _, w := range s.Workloads(d) {
		if !w.IsImage() {
			continue
		}
		for _, spec := range w.Spec.Jobs {
			i := slices.IndexFunc(jobs, func(j *Job) bool { return j.Spec.Name == spec.Name })
			if i < 0 {
				i, jobs = len(jobs), append(jobs, &Job{Project: d.Project})
			}
			if !slices.EqualFunc(jobs[i].Spec.Schedules, spec.Schedules, func(a, b JobSchedule) bool { return a.String() == b.String() }) {
				jobs[i].Cursor = 0
			}
			jobs[i].Spec, jobs[i].Deployment = spec, w.ID
		}
	}
	for _, j := range jobs {
		t.storeJob(j)
	}
}

// storeJob assigns the job's next run to a node, prunes its history and saves it. j must be a copy.
func (t *tx) storeJob(j *Job) {
	s := t.state()
	if !s.JobEnabled(j) {
		j.Cursor = 0
		t.cancelPending(j, "the job was removed or its project was stopped")
	}
	if r := j.Unfinished(); r != nil && r.Status == JobPending {
		r.Deployment, r.Node = j.Deployment, s.JobNode(j, r.Node)
	} else if r == nil && j.Deployment == "" {
		erase(t, tableJobs, j)
		return
	}
	excess := -KeepJobRuns
	for _, r := range j.Runs {
		if r.Finished() {
			excess++
		}
	}
	for ; excess > 0; excess-- {
		i := slices.IndexFunc(j.Runs, JobRun.Finished)
		j.Runs = slices.Delete(j.Runs, i, i+1)
	}
	put(t, tableJobs, j, &j.Indexes)
}

func (t *tx) cancelPending(j *Job, reason string) {
	for i := range j.Runs {
		if r := &j.Runs[i]; r.Status == JobPending {
			t.endRun(r, JobCancelled, reason)
		}
	}
}

// addRun appends a run. Consecutive skipped or missed runs share one record, so that they do not displace the history.
func (t *tx) addRun(j *Job, r JobRun) {
	r.Number, r.CreatedAt, r.Attempt = 1, t.now, max(r.Attempt, 1)
	if r.Finished() {
		r.FinishedAt = t.now
	}
	if len(j.Runs) > 0 {
		last := &j.Runs[len(j.Runs)-1]
		if r.Number = last.Number + 1; r.Count > 0 && last.Status == r.Status {
			last.Count, last.ScheduledAt, last.FinishedAt = last.Count+r.Count, r.ScheduledAt, t.now
			return
		}
	}
	j.Runs = append(j.Runs, r)
}

func (t *tx) endRun(r *JobRun, status JobRunStatus, message string) {
	if r.Status == JobPending && status == JobCancelled {
		r.Node = ""
	}
	r.Status, r.Message, r.FinishedAt, r.NodeLost, r.Cancelling = status, strings.TrimSpace(message), t.now, false, false
}

// retry adds another attempt for a run that did not succeed, if the job allows it.
func (t *tx) retry(j *Job, r JobRun) {
	if r.Attempt <= j.Spec.Retries && !r.Cancelling && t.state().JobEnabled(j) {
		t.addRun(j, JobRun{ID: ChildID(r.ID, "retry"), Status: JobPending, ScheduledAt: r.ScheduledAt, Actor: r.Actor, Attempt: r.Attempt + 1, RetryOf: r.Number})
	}
}

// accepts reports whether the job can take another run.
func (j *Job) accepts(queue bool) bool {
	unfinished := 0
	for _, r := range j.Runs {
		if !r.Finished() {
			unfinished++
		}
	}
	return unfinished == 0 || queue && unfinished < maxQueuedRuns
}
