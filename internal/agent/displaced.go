package agent

import (
	"context"
	"slices"

	"kontiki/fsm"
)

// sweepDisplaced restarts live containers that exit before their replacement has stopped them, for example while it fetches its
// image or waits for its turn. The leader does not repair them, because it cannot tell how far the step has got.
func (a *Agent) sweepDisplaced(ctx context.Context, s *fsm.State) {
	for w := range s.DeploymentsIn(fsm.StatusRunning) {
		if !w.Spec.Exclusive() { // it displaces nothing, and the check below reads all running deployments
			continue
		}
		if d := s.ActiveFor(w); d != nil && a.awaitsReplacement(s, d) {
			a.keepRunning(ctx, d, a.exitedUntouched)
		}
	}
}

// awaitsReplacement reports whether the live workload d is displaced on this node only by a workload of its own service, which
// shares its start lock, and whether the state shows nothing else that may have used d's data.
func (a *Agent) awaitsReplacement(s *fsm.State, d *fsm.Deployment) (found bool) {
	if d = s.Deployment(d.ID); d == nil || !d.Live() || !d.Serves(a.cfg.Node) || d.Health.Finished() {
		return false
	}
	for w := range s.DeploymentsIn(fsm.StatusRunning) {
		if !a.startsBeside(w, d) {
			continue
		}
		switch displaces := s.Excludes(w, d); {
		case displaces && w.Service == d.Service && w.Phase == fsm.PhaseCopyingFiles && !w.Serves(a.cfg.Node) &&
			w.Tasks.Node == "" && w.Tasks.Done == 0 && w.Replicated() == d.Replicated() && s.GroupOf(w) == s.GroupOf(d):
			found = true
		case displaces || w.Spec.SharesVolume(d.Spec) || sharesMount(w, d):
			return false
		}
	}
	return found
}

// sharesMount reports whether two workloads may write to the same host path or driver volume.
func sharesMount(w, d *fsm.Deployment) bool {
	writes := func(m fsm.Mount) bool { return m.Type != fsm.MountTmpfs && !m.ReadOnly }
	return slices.ContainsFunc(w.Spec.Container.Options().Mounts, writes) && slices.ContainsFunc(d.Spec.Container.Options().Mounts, writes)
}

// exitedUntouched reports whether the container of the displaced workload d has exited, and its replacement has not used the data.
// stopOthers removes the container before the replacement or its tasks start, so its existence proves that, even after a reboot.
// The result stays valid only while the caller holds d's start lock.
func (a *Agent) exitedUntouched(ctx context.Context, d *fsm.Deployment) (bool, error) {
	if !a.awaitsReplacement(a.cfg.Replica.State(), d) {
		return false, nil
	}
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
	if err != nil {
		return false, err
	}
	s := a.cfg.Replica.State()
	for _, c := range all {
		if w := s.Deployment(c.Deployment); c.Deployment != d.ID && (w == nil || s.Excludes(w, d)) {
			return false, nil
		}
	}
	c := best(all, d.Project, d.ID, "")
	return c != nil && c.State == "exited" && !c.Finished, nil
}
