package agent

import (
	"sync"

	"kontiki/fsm"
)

// settled knows which projects the agent has come to the end with, so that nobody is told of something wrong that the
// agent is just putting right. It is safe for concurrent use.
type settled struct {
	mu       sync.Mutex
	began    bool
	resuming map[string]bool   // projects, and IDs of what serves its own host only, that are made sure of after the start
	followed map[string]string // project → deployment that current was made to name
}

// begin says that the agent runs, and what it makes sure of first.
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

// behind says that current is to be made to name what is placed here now.
func (s *settled) behind(project string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.followed, project)
}

func (s *settled) on(d *fsm.Deployment) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Status != fsm.StatusActive {
		return s.began && !s.resuming[d.ID]
	}
	return !s.resuming[d.Project] && s.followed[d.Project] == d.ID
}

// resumes reports whether the project is being made sure of after the start.
func (s *settled) resumes(project string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resuming[project]
}

// Settled reports whether the deployment is live and serves here, and the agent is not bringing that about just now: what happens
// to it then is not the agent's own doing.
func (a *Agent) Settled(project, deployment string) bool {
	d := a.cfg.Replica.State().Deployment(deployment)
	return d != nil && d.Project == project && d.Live() && d.Serves(a.cfg.Node) && a.settled.on(d)
}
