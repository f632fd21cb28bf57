package agent

import (
	"sync"

	"kontiki/fsm"
)

// settled tracks which projects the agent has finished resuming or switching, so that it does not report a problem that
// it is already fixing. It is safe for concurrent use.
type settled struct {
	mu    sync.Mutex
	began bool
	// resuming holds what is still being resumed after startup: project names, and the IDs of services, previews and
	// on-demand deployments.
	resuming map[string]bool
	followed map[string]string // for each project, the deployment that its current symlink was switched to
}

// begin marks the agent as running and records the projects and deployments that it resumes at startup.
func (s *settled) begin(what []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began, s.resuming, s.followed = true, map[string]bool{}, map[string]string{}
	for _, x := range what {
		s.resuming[x] = true
	}
}

func (s *settled) running() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.began
}

func (s *settled) resumed(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.resuming, what)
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
	if d.Status != fsm.StatusActive || d.IsChild() {
		return s.began && !s.resuming[d.ID]
	}
	return !s.resuming[d.Project] && s.followed[d.Project] == d.ID
}

// resumes reports whether the project is still being resumed after startup.
func (s *settled) resumes(project string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resuming[project]
}

// Settled reports whether the deployment is live on this node and the agent is not starting or switching to it. If so,
// any change to its container or files was not made by the agent.
func (a *Agent) Settled(project, deployment string) bool {
	d := a.cfg.Replica.State().Deployment(deployment)
	return d != nil && d.Project == project && d.Live() && d.Serves(a.cfg.Node) && a.settled.on(d)
}
