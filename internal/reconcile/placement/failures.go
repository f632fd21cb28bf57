package placement

import (
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// ManyAttempts is the number of attempts after which the leader stops waiting for a repair. With the nodes' backoff,
// that many attempts take at least half a minute.
const ManyAttempts = 8

// lastFailure returns the failure of the project's most recent deployment that has run, or the zero value.
func (s *Scheduler) lastFailure(project string) fsm.Failure {
	for d := range s.State.DeploymentsOf(project, 0) {
		if d.Began() == 0 || d.Status == fsm.StatusRunning {
			continue
		}
		if d.Failure != nil {
			return *d.Failure
		}
		break
	}
	return fsm.Failure{}
}

// FailedBuilder returns the node on which the project's most recent deployment failed to pull or build for a reason
// outside the user's code, or "". It returns "" for a project with data, because the builder decides the image's platform.
func (s *Scheduler) FailedBuilder(d *fsm.Deployment) string {
	f := s.lastFailure(d.Project)
	external := []errs.Code{errs.GitFailed, errs.ImageMissing, errs.Unavailable, errs.DockerError, errs.DockerTimeout, errs.Stuck}
	if f.Phase != fsm.PhasePullingSource && f.Phase != fsm.PhaseBuilding || !slices.Contains(external, f.Code) ||
		d.MayHaveData() || slices.ContainsFunc(s.State.ActiveWorkloads(s.State.Project(d.Project)), (*fsm.Deployment).MayHaveData) {
		return ""
	}
	return f.Node
}

// failedEngines returns the nodes whose engine failed to run the project's most recent deployment, or keeps failing to
// repair the service that the group replaces. It returns none if moving the group could leave data behind.
func (s *Scheduler) failedEngines(group []*fsm.Deployment) (nodes []string) {
	w, live := group[0], s.State.ActiveFor(group[0])
	if slices.ContainsFunc(group, fixed) || live != nil && live.IsImage() && fixed(live) {
		return nil
	}
	if f := s.lastFailure(w.Project); isEngineError(f.Code) && f.Phase.Order() > fsm.PhaseBuilding.Order() {
		nodes = append(nodes, f.Node)
	}
	if live == nil {
		return nodes
	}
	if live.ID != w.ID { // a live workload is never placed on a node that is repairing it
		nodes = append(nodes, s.failingRepairs(live)...)
	}
	return slices.DeleteFunc(nodes, func(n string) bool { return s.Hosts[n].Databases[live.ID] != "" })
}

// fixed reports whether a failure is no reason to move the workload, because it is a site or could leave data behind.
func fixed(w *fsm.Deployment) bool { return !w.IsImage() || !movable(w) || w.MayHaveData() }

// CannotStart reports whether the node keeps failing to start its replica of the workload, and another node may take over.
// It waits for a pending scan of the container, but not for a failed one, because the node's storage may be broken.
func (s *Scheduler) CannotStart(w *fsm.Deployment, node string) bool {
	h := s.Hosts[node]
	return !fixed(w) && h.Databases[w.ID] == "" && h.Unscanned[w.ID] != inventory.ScanPending && slices.Contains(s.failingRepairs(w), node)
}

// failingRepairs returns the nodes on which a place or restart repair of the workload keeps failing with an engine error or a full disk.
func (s *Scheduler) failingRepairs(w *fsm.Deployment) (nodes []string) {
	for _, n := range s.Nodes {
		for r := range s.State.PendingRepairs(n.ID) {
			code, _, _ := strings.Cut(r.Message, ": ") // nodes prefix the message with the error's code
			starts := r.Kind == fsm.RepairPlace || r.Kind == fsm.RepairRestart
			if starts && r.Deployment == w.ID && r.Attempt > ManyAttempts && (isEngineError(errs.Code(code)) || errs.Code(code) == errs.DiskFull) {
				nodes = append(nodes, n.ID)
			}
		}
	}
	return nodes
}

func isEngineError(code errs.Code) bool {
	return code == errs.DockerError || code == errs.DockerTimeout
}
