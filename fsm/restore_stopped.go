package fsm

import (
	"maps"
	"slices"
)

// awaitedStarts maps each service that a restore or move has stopped, and that is still stopped, to the ID of the deployment that was to start it.
// That deployment does not exist if the data was on a removed node.
func (s *State) awaitedStarts(p *Project) map[string]string {
	r := p.Restore
	if r == nil {
		return nil
	}
	ids := map[string]string{}
	maps.Copy(ids, r.LeftStopped)
	if s.Deployment(r.ID) != nil {
		for _, name := range r.Services {
			ids[name] = r.ID
		}
	}
	maps.DeleteFunc(ids, func(name, id string) bool {
		start := s.Deployment(id)
		return start != nil && start.Status.Terminal() && !start.Status.InVain() ||
			!slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool { return w.Service == name && w.Stopped }) ||
			s.ActiveOf(p).ServiceConfig(name).ZeroReplicas && (start == nil || !start.ServiceConfig(name).ZeroReplicas)
	})
	return ids
}

// StoppedByRestore returns the live workloads that stay stopped, because the deployment that follows a restore has failed, was canceled or
// was not possible. A later deployment leaves them stopped too, unless the whole project is.
func (s *State) StoppedByRestore(p *Project) (out []*Deployment) {
	ids := s.awaitedStarts(p)
	if len(ids) == 0 {
		return nil
	}
	for _, w := range s.ActiveWorkloads(p) {
		if start := s.Deployment(ids[w.Service]); w.Stopped && ids[w.Service] != "" && (start == nil || start.Status.InVain()) {
			out = append(out, w)
		}
	}
	return out
}

// FailedStart returns the deployment that was to start a workload of StoppedByRestore, or nil.
func (s *State) FailedStart(w *Deployment) *Deployment {
	return s.Deployment(s.awaitedStarts(s.Project(w.Project))[w.Service])
}

// carryStopped returns the LeftStopped of a restore that is about to be stored.
func (s *State) carryStopped(p *Project, r Restore) map[string]string {
	if p.Restore == nil || p.Restore.ID != r.ID {
		return withoutServices(s.awaitedStarts(p), func(name string) bool { return slices.Contains(r.Services, name) })
	}
	ids := p.Restore.LeftStopped
	if r.Error == nodeRemoved && r.Preview == 0 {
		for _, name := range r.Services {
			ids = merge(ids, map[string]string{name: r.ID})
		}
	}
	return ids
}

func withoutServices(ids map[string]string, named func(string) bool) map[string]string {
	ids = maps.Clone(ids)
	if maps.DeleteFunc(ids, func(name, _ string) bool { return named(name) }); len(ids) == 0 {
		return nil
	}
	return ids
}
