package fsm

import (
	"fmt"
	"slices"

	"kontiki/errs"
)

// A task is a container that runs to completion before a deployment goes live: a release command or a one-shot service.
// Tasks are usually database migrations, which must never run twice at once, so a node must hold the deployment's task
// lock to run a task. Only that node releases the lock, because no other node can tell when the container has exited.
// The lock does not expire, but it is released when the node is removed from the cluster.

// TaskProgress records a deployment's tasks.
type TaskProgress struct {
	Node string `json:"node,omitempty"` // the node that holds the task lock
	Done int    `json:"done,omitempty"` // number of tasks that have succeeded
	// Imported is set for a restored deployment whose original had no tasks left to run.
	Imported bool `json:"-" cbor:"imported,omitempty" level:"9,optional"`
}

// PreviewTasks sets how a preview runs a service's tasks. A preview gets the project's variables, which may point to a
// production database. By default, a preview's tasks are therefore isolated: they can reach only the preview's own services.
type PreviewTasks string

// The values of PreviewTasks other than the default, "".
const (
	PreviewTasksSkip         PreviewTasks = "skip"         // the tasks do not run
	PreviewTasksUnrestricted PreviewTasks = "unrestricted" // the tasks have the service's usual network access
)

func (d *Deployment) previewTasks() PreviewTasks {
	if c := d.Spec.Container.Compose; c != nil {
		return c.PreviewTasks
	}
	return ""
}

// TasksIsolated reports whether d is a service of a preview that has unfinished tasks and uses the default isolation. Those
// tasks must not reach anything outside the preview.
func (s *State) TasksIsolated(d *Deployment) bool {
	return d.Preview && d.previewTasks() == "" && d.Tasks.Done < s.TaskCount(d)
}

// RunsTasks reports whether the deployment runs the tasks in its spec. A rollback skips them. A preview of a
// single-container project also skips them, because its variables point to the production database; its tasks run when
// it is promoted.
func (s *State) RunsTasks(d *Deployment) bool {
	return d.Reverts == "" && !d.Tasks.Imported && (!d.Preview || d.IsChild() && d.previewTasks() != PreviewTasksSkip) && (d.RollbackOf == "" || d.TasksPending || s.Promotes(d))
}

// TaskCount returns the number of tasks that must succeed before the deployment's containers start: its release commands,
// followed by the service itself if it is a one-shot service.
func (s *State) TaskCount(d *Deployment) int {
	switch {
	case !d.IsImage() || !s.RunsTasks(d):
		return 0
	case d.IsJob():
		return 0
	case d.OneShot:
		return len(d.Spec.Container.Release) + 1
	}
	return len(d.Spec.Container.Release)
}

// TaskBlocker returns the deployment whose task lock prevents the node from running the tasks of d, or nil. The result is d
// itself if another node holds the lock of d. Otherwise it is an earlier deployment of the project whose task may still be
// running.
func (s *State) TaskBlocker(d *Deployment, node string) *Deployment {
	for w := range s.WorkloadsOf(d.Project) {
		if s.holdsTaskLock(w) && (w.Number != d.Number || w.ID == d.ID && w.Tasks.Node != node) {
			return w
		}
	}
	return nil
}

// holdsTaskLock reports whether a member of the cluster holds the task lock of d.
func (s *State) holdsTaskLock(d *Deployment) bool {
	return d.Tasks.Node != "" && s.Node(d.Tasks.Node) != nil
}

// TaskName describes the deployment's nth task for messages.
func (d *Deployment) TaskName(n int) string {
	switch {
	case d.Service == "":
		return "release command"
	case n < len(d.Spec.Container.Release):
		return fmt.Sprintf("pre_start step %d of service %s", n+1, d.Service)
	}
	return "one-shot service " + d.Service
}

// TaskLockError returns the error for a task that cannot start because d holds a task lock.
func (d *Deployment) TaskLockError() *errs.Error {
	return errs.New(errs.Conflict, "the %s of deployment #%d may still be running on node %s; only one migration can run at a time", d.TaskName(d.Tasks.Done), d.Number, d.Tasks.Node).
		WithHint("%s", TaskLockHint(d.Tasks.Node))
}

// TaskLockHint explains how to release a task lock that an unreachable node holds.
func TaskLockHint(node string) string {
	return "restart node " + node + ". If it is permanently down, make sure that it is powered off and run `kontiki peers remove " + node +
		"`. Then check that the interrupted migration left the data consistent, and deploy again"
}

// CheckTaskLock returns an error if a lost node holds the task lock of another deployment of d's project. d can then run
// no task until an operator intervenes.
func (s *State) CheckTaskLock(d *Deployment) *errs.Error {
	for w := range s.WorkloadsOf(d.Project) {
		if w.Number != d.Number && s.holdsTaskLock(w) && s.Node(w.Tasks.Node).State == NodeLost {
			return w.TaskLockError()
		}
	}
	return nil
}

// explainTaskLock adds an event to a reassigned deployment that must wait for a task on its former node. For a service, the
// event is added to the parent, because users follow the parent's timeline.
func (t *tx) explainTaskLock(d *Deployment) {
	if !t.state().holdsTaskLock(d) || slices.Contains(d.Targets, d.Tasks.Node) {
		return
	}
	err := d.TaskLockError()
	if !d.IsChild() {
		t.event(d, "", eventTaskLocked, err.Message, err.Hint)
		return
	}
	parent := t.state().Deployment(d.Parent).clone()
	t.event(parent, "", eventTaskLocked, err.Message, err.Hint)
	put(t, tableDeployments, parent, &parent.Indexes)
}

// TaskReport acquires, keeps or releases a deployment's task lock, and records how many tasks have succeeded.
type TaskReport struct {
	Deployment string `cbor:"deployment"`
	Node       string `cbor:"node"`
	Done       int    `cbor:"done"`
	// Running is true before the node starts the next task, and false once no task is running.
	Running bool `cbor:"running,omitempty"`
}

// Kind implements Body.
func (TaskReport) Kind() Kind { return "task.report" }

func init() {
	registerAt(Level8, false, applyTaskReport, func(b TaskReport) string { return b.Deployment })
}

func applyTaskReport(t *tx, _ Command, b TaskReport) (any, error) {
	s := t.state()
	d := s.Deployment(b.Deployment)
	if d == nil {
		return nil, notFound("deployment", b.Deployment)
	}
	holder := b.Node != "" && d.Tasks.Node == b.Node
	current := b.Done == d.Tasks.Done || holder && b.Done == d.Tasks.Done+1
	assigned := d.Status == StatusRunning && slices.Contains(d.Targets, b.Node) && b.Done < s.TaskCount(d)
	if !current || b.Running && (!assigned || s.TaskBlocker(d, b.Node) != nil) || !b.Running && !holder {
		return nil, errs.New(errs.StaleReport, "node %q is not currently allowed to run task %d of deployment %s", clip(b.Node), b.Done+1, d.ID)
	}
	c := d.clone()
	c.Tasks = TaskProgress{Done: b.Done}
	if b.Running {
		c.Tasks.Node = b.Node
	}
	put(t, tableDeployments, c, &c.Indexes)
	return nil, nil
}

// RestartingDependency returns an unchanged service with volumes that the workload d depends on, and that is being started again,
// as after a failed deployment that had replaced it. It returns "" if there is none.
func (s *State) RestartingDependency(d *Deployment) string {
	parent := s.Deployment(d.Parent)
	if parent == nil || parent.Member(d.Service) == nil {
		return ""
	}
	for _, dep := range parent.Member(d.Service).DependsOn {
		w := s.Workload(parent, dep.Service)
		if w == nil || !w.Live() || !w.HasVolumes() || w.Replicated() {
			continue
		}
		for _, i := range w.Instances {
			for r := range s.PendingRepairs(i.Node) {
				if r.Kind == RepairPlace && r.Deployment == w.ID {
					return dep.Service
				}
			}
		}
	}
	return ""
}
