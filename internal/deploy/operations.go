package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// changeList collects the changes of a plan that concern services.
type changeList []api.PlanChange

func (l *changeList) add(action api.PlanAction, warning bool, service, format string, args ...any) {
	*l = append(*l, api.PlanChange{Action: action, Kind: api.ChangeService, Name: service, Warning: warning, Message: fmt.Sprintf(format, args...)})
}

// Operation lists the changes that an operation, such as a restart or scale, makes to the live deployment. next is the
// deployment that the operation creates. fromFile holds the keys of the settings that a single-container project takes
// from its project file.
func Operation(s *fsm.State, next *fsm.Deployment, fromFile []string) []api.PlanChange {
	var l changeList
	live := s.Deployment(next.RollbackOf)
	var replaced []string
	for _, m := range fsm.StartOrder(live.AllServices()) {
		w, u := s.Workload(live, m.Name), next.Update(m.Name)
		follows := slices.ContainsFunc(m.DependsOn, func(dep fsm.Dependency) bool { return dep.Restart && slices.Contains(replaced, dep.Service) })
		if m.Attached && w.Stopped && u == nil {
			l.add(api.PlanUpdate, true, m.Name, "the database %s stays stopped; to start it, run kontiki start %s %[1]s", m.Name, w.Project)
		}
		if m.OneShot || u == nil && (!follows || w.Stopped) {
			continue
		}
		if u == nil {
			u = &fsm.ServiceUpdate{Name: m.Name}
		}
		keys, spec := s.EditedKeys(live, *u), u.Over(w.Spec)
		l.settings(w, spec, keys)
		scales := u.Replicas != nil && *u.Replicas != s.ReplicasOf(live, m.Name)
		if scales {
			l.scale(w, s.ReplicasOf(live, m.Name), *u.Replicas)
		}
		replaces := w.Stopped || follows || len(keys) > 0 || w.Service == "" || next.Operation == fsm.OperationRestart
		if replaces {
			if w.Service == "" { // use the full new spec, because the replica count determines whether image volumes are kept
				spec = next.Keeping().Spec
			}
			replaced = append(replaced, m.Name)
			l.replace(w, withHandover(s, spec, *cmp.Or(u.Replicas, new(s.ReplicasOf(live, m.Name)))))
		}
		l.keptFolders(s, w, replaces, scales && *u.Replicas < s.ReplicasOf(live, m.Name))
		switch {
		case m.Attached:
		case w.Service != "":
			l.overwrittenByCompose(s, m, keys, scales)
		default:
			l.overwrittenByFile(keys, scales, fromFile)
		}
	}
	return l
}

// withHandover returns spec as an operation runs it: a single replica takes over the live container's writable source folders.
func withHandover(s *fsm.State, spec fsm.Spec, replicas fsm.Replicas) fsm.Spec {
	if s.Has(feature.SourceFolders) && len(spec.WritableFolders()) > 0 && replicas == 1 {
		spec.Container.Compose = new(*spec.Container.Compose)
		spec.Container.Compose.Handover = true
	}
	return spec
}

func (l *changeList) settings(w *fsm.Deployment, spec fsm.Spec, keys []string) {
	if len(keys) == 0 {
		return
	}
	for _, c := range Diff(w.Spec, spec) {
		if c.Name == "port" && c.Kind == api.ChangeSetting {
			c.Message = fmt.Sprintf("change port to %d", spec.Container.Port)
		}
		c.Message = w.Qualify(c.Message)
		*l = append(*l, c)
	}
}

const separateVolumes = "each replica has its own volumes: a new replica starts with empty volumes, and a removed replica's data stays on its node"

const replicasEndFailover = "automatic failover does not apply to the volumes of a service that has several replicas"

func (l *changeList) scale(w *fsm.Deployment, from, to fsm.Replicas) {
	l.add(api.PlanUpdate, false, w.Service, "scale %s from %s to %s", w.DisplayName(), replicaCount(from), replicaCount(to))
	if w.Service == "" && w.HasVolumes() {
		l.add(api.PlanUpdate, true, "", "%s", separateVolumes)
		if w.Spec.Failover.Enabled() && containers(to) != 1 {
			l.add(api.PlanUpdate, true, "", "%s", replicasEndFailover)
		}
	}
}

func replicaCount(n fsm.Replicas) string {
	switch n {
	case fsm.ReplicasAll:
		return "one replica per node"
	case 1:
		return "1 replica"
	}
	return fmt.Sprintf("%d replicas", n)
}

func (l *changeList) replace(w *fsm.Deployment, spec fsm.Spec) {
	switch {
	case w.Stopped:
		l.add(api.PlanAdd, false, w.Service, "start %s", w.DisplayName())
	case !w.IsImage():
	case w.Replicated():
		l.add(api.PlanUpdate, false, w.Service, "replace the members of %s one at a time, with a switchover", w.DisplayName())
	case spec.Exclusive():
		l.add(api.PlanUpdate, true, w.Service, "stop and then start %s; this causes downtime, because the old and new containers cannot use the same volumes at once", w.DisplayName())
	case w.OverlapRequested && slices.ContainsFunc(spec.Container.Volumes, func(v fsm.Volume) bool { return !v.ReadOnly }):
		l.add(api.PlanUpdate, false, w.Service, "replace the containers of %s without downtime; the old and new containers share its volumes, as start-first, overlap or several replicas allow", w.DisplayName())
	default:
		l.add(api.PlanUpdate, false, w.Service, "replace the containers of %s without downtime", w.DisplayName())
	}
}

func (l *changeList) overwrittenByCompose(s *fsm.State, m fsm.Member, keys []string, scales bool) {
	if scales && (m.ScaledFrom > 1 || m.ScaledFrom == 0 && len(m.Replicas) > 0) {
		keys = append(keys, "replicas")
	}
	by := "push or deployment"
	if !s.Has(feature.ServiceEdits) {
		by = "push, deployment or `kontiki env apply`"
	}
	if len(keys) > 0 {
		l.overwritten(true, "the next %s resets %s of service %s to the value in the compose file; update the file to keep this change", by, strings.Join(keys, ", "), m.Name)
	}
}

func (l *changeList) overwrittenByFile(keys []string, scales bool, fromFile []string) {
	inFile := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !slices.Contains(fromFile, key) })
	others := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(fromFile, key) })
	if scales && slices.Contains(fromFile, "replicas") {
		inFile = append(inFile, "replicas")
	}
	if len(inFile) > 0 {
		l.overwritten(true, "the next push or deployment resets %s to the value in kontiki.yaml; update the file to keep this change", strings.Join(inFile, ", "))
	}
	if len(others) > 0 {
		l.overwritten(false, "the next `kontiki deploy` resets %s; pass --inherit live to keep this change. A git push keeps the change, unless kontiki.yaml overrides it", strings.Join(others, ", "))
	}
}

func (l *changeList) overwritten(warning bool, format string, args ...any) {
	*l = append(*l, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeOverwrite, Warning: warning, Message: fmt.Sprintf(format, args...)})
}

// earlierOperations lists what a deployment or rollback does to services that were stopped, scaled or edited.
func earlierOperations(s *fsm.State, live, next *fsm.Deployment) []api.PlanChange {
	var l changeList
	p := s.Project(live.Project)
	if p.Stopped() {
		l.add(api.PlanAdd, true, "", "start project %s, which is stopped", p.Name)
	}
	for _, m := range live.Members {
		w := s.Workload(live, m.Name)
		if m.OneShot {
			continue
		}
		if w.Stopped && !p.Stopped() && (!hasNamedServices(next) || m.Name == "" || s.Workload(next, m.Name) != nil) {
			l.add(api.PlanUpdate, false, m.Name, "keep service %s stopped", cmp.Or(m.Name, "web"))
		}
		if w.Edited() && (s.KeepsEdits(next) || m.Attached) {
			l.add(api.PlanUpdate, false, m.Name, "keep the edited settings of service %s", m.Name)
		} else if w.Edited() && next.RollbackOf == "" {
			l.add(api.PlanRemove, true, m.Name, "reset the edited settings of service %s to the values in the compose file", m.Name)
		}
		l.earlierScale(s, next, m, w)
	}
	return l
}

// earlierScale says what next does to the replica count of the live service m, which w runs, if it was scaled.
func (l *changeList) earlierScale(s *fsm.State, next *fsm.Deployment, m fsm.Member, w *fsm.Deployment) {
	count, alone := replicaCount(fsm.Replicas(1+len(m.Replicas))), w.Spec
	alone.Container.Overlap = false
	switch target := s.Workload(next, m.Name); {
	case m.ScaledFrom == 0 || hasNamedServices(next) && target == nil:
	case m.Name != "" && next.RollbackOf != "" && !hasNamedServices(next):
		l.add(api.PlanUpdate, true, m.Name, "replace service %s (now %s) with a single-container deployment, which has its own replica count", m.Name, count)
	case m.ScaledFrom > 1 && next.RollbackOf == "" && !s.KeepsEdits(next):
		l.add(api.PlanUpdate, true, m.Name, "reset service %s (now %s) to the replica count in the compose file", m.Name, count)
	case hasNamedServices(next) && !s.RollbackKeepsScale(next, m.Name):
		l.add(api.PlanUpdate, true, m.Name, "reset service %s (now %s) to its replica count in deployment #%d, whose settings do not allow scaling it", m.Name, count, target.Number)
	case !hasNamedServices(next) && m.ScaledFrom == 1 && len(m.Replicas) > 0 && alone.Exclusive():
		// Earlier versions allowed overlap without a request, and only the build shows whether the file has one.
		l.add(api.PlanUpdate, !w.OverlapRequested, m.Name, "keep service %s at %s if the compose file sets deploy.update_config.order to start-first; "+
			"otherwise reset it to the file's replica count, because its replicas share volumes", m.Name, count)
	default:
		l.add(api.PlanUpdate, false, m.Name, "keep service %s at %s", m.Name, count)
	}
}
