package fsm

import (
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// checkInherited returns an error if d has taken its settings from a deployment that was in progress and did not go live, and therefore
// lacks the live access rules or volumes. Settings from a project file are not considered, because d reads its own.
func (s *State) checkInherited(d *Deployment) error {
	base, live := s.Deployment(d.Inherits), s.ActiveOf(s.Project(d.Project))
	if !s.Has(feature.AbandonedSettings) || base == nil || live == nil || d.Preview || d.RollbackOf != "" || !base.Status.InVain() || base.ModifyIndex < d.CreateIndex {
		return nil
	}
	lacks := func(key string, has func(Spec) bool) bool {
		return has(live.Spec) && live.SetBy[key] != SetByFile && !has(base.Spec) && !has(d.Spec)
	}
	open := !d.Spec.Edge.Access.Restricted() && !base.Spec.Edge.Access.Restricted()
	what := ""
	switch {
	case open && lacks("access.users", func(s Spec) bool { return len(s.Edge.Access.Users) > 0 }),
		open && lacks("access.networks", func(s Spec) bool { return len(s.Edge.Access.Networks) > 0 }):
		what = "access rules"
	case slices.ContainsFunc(live.Spec.Container.NamedVolumes(), func(v Volume) bool {
		return lacks("volumes", func(s Spec) bool {
			return slices.ContainsFunc(s.Container.Volumes, func(o Volume) bool { return o.Name == v.Name })
		})
	}):
		what = "volumes"
	default:
		return nil
	}
	return errs.New(errs.Conflict, "the settings were inherited from deployment #%d, which did not go live and lacks the %s of the live deployment", base.Number, what).
		WithHint("deploy or push again, to inherit from #%d", live.Number)
}
