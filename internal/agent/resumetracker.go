package agent

import (
	"sync"

	"kontiki/fsm"
)

// settled tracks which projects the agent has finished resuming or switching, so that it does not report a problem that
// it is already fixing. It is safe for concurrent use.
type settled struct {
	mu       sync.Mutex
	began    bool
	resuming map[resumeKey]bool // what is still being resumed after startup
	followed map[string]string  // for each project, the deployment that its current symlink was switched to
}

// resumeKey identifies a replica of an active service, whichever workload runs it, or else one workload.
type resumeKey struct {
	project, service, workload string
	replica                    int
}

func resumeKeyOf(d *fsm.Deployment) resumeKey {
	if d.Status != fsm.StatusActive {
		return resumeKey{project: d.Project, workload: d.ID}
	}
	return resumeKey{project: d.Project, service: d.Service, replica: d.Replica}
}

// begin marks the agent as running and records the workloads that it resumes at startup.
func (s *settled) begin(workloads []*fsm.Deployment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began, s.resuming, s.followed = true, map[resumeKey]bool{}, map[string]string{}
	for _, d := range workloads {
		s.resuming[resumeKeyOf(d)] = true
	}
}

func (s *settled) running() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.began
}

func (s *settled) resumed(d *fsm.Deployment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.resuming, resumeKeyOf(d))
}

func (s *settled) follows(d *fsm.Deployment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.followed != nil {
		s.followed[d.Project] = d.ID
	}
}

// behind records that the project's current symlink has yet to be switched.
func (s *settled) behind(project string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.followed, project)
}

func (s *settled) on(d *fsm.Deployment) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switches := d.Status == fsm.StatusActive && !d.IsImage() && s.followed[d.Project] != d.ID
	return s.began && !switches && !s.resuming[resumeKeyOf(d)]
}

// resumes reports whether the project is still being resumed after startup.
func (s *settled) resumes(project string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.resuming {
		if key.project == project {
			return true
		}
	}
	return false
}

// Settled reports whether the deployment is live on this node and the agent is not starting or switching to it. If so,
// any change to its container or files was not made by the agent.
func (a *Agent) Settled(project, deployment string) bool {
	d := a.cfg.Replica.State().Deployment(deployment)
	return d != nil && d.Project == project && d.Live() && d.Serves(a.cfg.Node) && a.settled.on(d)
}
