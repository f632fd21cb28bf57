package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// checkInherited returns an error if d has taken its settings from a deployment that was in progress and did not go live, and would
// carry out a risky part of it. Settings from a project file are not considered, because d reads its own.
func (s *State) checkInherited(d *Deployment) error {
	live := s.ActiveOf(s.Project(d.Project))
	if !s.Has(feature.QueueChecks) || live == nil || d.Preview || d.RollbackOf != "" || d.Rebuilds != "" {
		return nil
	}
	for heir := d; ; {
		base := s.Deployment(heir.Inherits)
		if base == nil || !base.Status.InVain() || base.ModifyIndex < heir.CreateIndex || base.Number >= heir.Number {
			return nil
		}
		what := ""
		if !base.hasEvent(eventReplacedInQueue) { // nobody has abandoned such a deployment's settings
			what = droppedProtection(live, base, d)
		}
		if what == "" && base.hasEvent(eventCancelledBy) {
			what = s.canceledChange(live, base, d)
		}
		if what != "" {
			return errs.New(errs.Conflict, "the settings were inherited from deployment #%d, which did not go live and %s", base.Number, what).
				WithHint("deploy or push again, to inherit from #%d", live.Number)
		}
		heir = base
	}
}

// droppedProtection describes the live access rules or volumes that both base and d lack, or returns "".
func droppedProtection(live, base, d *Deployment) string {
	lacks := func(key string, has func(Spec) bool) bool {
		return has(live.Spec) && live.SetBy[key] != SetByFile && !has(base.Spec) && !has(d.Spec)
	}
	open := !d.Spec.Edge.Access.Restricted() && !base.Spec.Edge.Access.Restricted()
	if open && (lacks("access.users", func(s Spec) bool { return len(s.Edge.Access.Users) > 0 }) ||
		lacks("access.networks", func(s Spec) bool { return len(s.Edge.Access.Networks) > 0 })) {
		return "lacks the live access rules"
	}
	for _, v := range live.Spec.Container.NamedVolumes() {
		if lacks("volumes", func(s Spec) bool {
			return slices.ContainsFunc(s.Container.Volumes, func(o Volume) bool { return o.Name == v.Name })
		}) {
			return "lacks the live volume " + v.Name
		}
	}
	return ""
}

// canceledChange describes a change to the live access rules or variables that d shares with base, or returns "".
func (s *State) canceledChange(live, base, d *Deployment) string {
	ofFile := func(key string) bool { return live.SetBy[key] == SetByFile || base.SetBy[key] == SetByFile }
	for _, key := range live.Spec.ChangedKeys(base.Spec) {
		if strings.HasPrefix(key, "access.") && !ofFile(key) && !slices.Contains(base.Spec.ChangedKeys(d.Spec), key) {
			return "changed the access rules"
		}
	}
	for _, name := range sortedKeys(base.Spec.Env) {
		value := base.Spec.Env[name]
		if !value.equal(live.Spec.Env[name]) && value.equal(d.Spec.Env[name]) && !value.equal(s.Project(d.Project).Env[name]) && !ofFile(EnvKey(name)) && !IsSourceFile(name) {
			return "may have changed the variable " + name
		}
	}
	return ""
}

// hasEvent reports whether the timeline has an event that takes arguments.
func (d *Deployment) hasEvent(code eventCode) bool {
	return slices.ContainsFunc(d.Events, func(e Event) bool { return strings.HasPrefix(e.Coded, code.with("")) })
}
