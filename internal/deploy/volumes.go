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

// ServiceVolumes compares the volumes of the live deployment's services and jobs with those in after, as Diff does for a
// single container. If the new images are unknown, the services in services are assumed to keep their image volumes.
// live may be nil.
func ServiceVolumes(s *fsm.State, live *fsm.Deployment, after []fsm.VolumeUse, services []string) (changes []api.PlanChange) {
	if live == nil {
		return nil
	}
	before := s.VolumeUses(live)
	mounts := func(uses []fsm.VolumeUse, name string) bool {
		return slices.ContainsFunc(uses, func(u fsm.VolumeUse) bool { return u.Name == name })
	}
	after = slices.DeleteFunc(slices.Clone(after), func(u fsm.VolumeUse) bool { return u.IfExists && !mounts(before, u.Name) })
	var users []string
	for _, u := range slices.Concat(before, after) {
		if m := live.Member(u.Service); u.Service != "" && (m == nil || !m.Attached) { // Diff covers a single container, and a deployment keeps attached databases
			users = append(users, u.Service)
		}
	}
	slices.Sort(users)
	for _, service := range slices.Compact(users) {
		old, kind := volumesOf(before, service, "")
		next, kind := volumesOf(after, service, kind)
		var d diff
		d.volumes(old.NamedVolumes(), next.NamedVolumes())
		for _, v := range old.ImageData() {
			if !slices.Contains(services, service) && !slices.ContainsFunc(next.Volumes, func(n fsm.Volume) bool { return n.Name == v.Name }) {
				d.changes = append(d.changes, LeftData([]string{v.Path})...)
			}
		}
		for _, c := range d.changes {
			c.Message = string(kind) + " " + service + ": " + c.Message
			changes = append(changes, c)
		}
	}
	added := slices.DeleteFunc(slices.Clone(after), func(u fsm.VolumeUse) bool { return mounts(before, u.Name) })
	return slices.Concat(changes, returningVolumes(s, s.Project(live.Project), added), lostSupervision(s, live, after))
}

// UnusedVolumes warns about the volumes of a live single container that spec still lists, but that none of the services in after mounts.
// Diff reports those that spec no longer lists. live may be nil.
func UnusedVolumes(s *fsm.State, live *fsm.Deployment, spec fsm.Spec, after []fsm.VolumeUse) []api.PlanChange {
	old, _ := volumesOf(s.VolumeUses(live), "", "")
	var d diff
	d.volumes(slices.DeleteFunc(old.NamedVolumes(), func(v fsm.Volume) bool {
		return !slices.ContainsFunc(spec.Container.Volumes, func(o fsm.Volume) bool { return o.Name == v.Name }) ||
			slices.ContainsFunc(after, func(u fsm.VolumeUse) bool { return u.Name == v.Name })
	}), nil)
	return d.changes
}

// volumesOf returns a container with the volumes that a service uses, and the service's kind, or fallback if it uses none.
func volumesOf(uses []fsm.VolumeUse, service string, fallback fsm.VolumeUserKind) (c fsm.Container, kind fsm.VolumeUserKind) {
	kind = fallback
	for _, u := range uses {
		if u.Service == service {
			c.Volumes, kind = append(c.Volumes, u.Volume), u.Kind
		}
	}
	return c, kind
}

// returningVolumes warns about those of a deployment's added volumes that an earlier one has written to.
func returningVolumes(s *fsm.State, p *fsm.Project, added []fsm.VolumeUse) (changes []api.PlanChange) {
	for _, u := range added {
		last := s.FormerUser(p, u.Name)
		if last == nil || u.ReadOnly || last.Attached != "" || last.DataIsDisposable() || p.VolumeWriters[u.Name].Restored ||
			slices.ContainsFunc(changes, func(c api.PlanChange) bool { return c.Name == u.Name }) {
			continue
		}
		message := fmt.Sprintf("return to volume %s, which #%d used last", u.Name, last.Number)
		if last.RunsDatabase() {
			message += ". Services that reconnect write to this former database, which lacks anything that they have since written to another" + keptURLs(s, p.Name)
		}
		changes = append(changes, api.PlanChange{Action: api.PlanAdd, Kind: api.ChangeVolume, Name: u.Name, Warning: true, Message: message})
	}
	return changes
}

// deletedVolumes warns about the volumes that a redeployment would create again.
func deletedVolumes(s *fsm.State, next *fsm.Deployment) (changes []api.PlanChange) {
	_, deleted := s.EarlierVolumes(next)
	for _, name := range deleted {
		if last, _ := s.DeletedData(next.Project, name, false); last == nil {
			changes = append(changes, api.PlanChange{Action: api.PlanAdd, Kind: api.ChangeVolume, Name: name, Warning: true, Message: "volume " + name + " has been deleted, and starts empty"})
		}
	}
	if target := s.Deployment(cmp.Or(next.RollbackOf, next.Reverts, next.Rebuilds)); target != nil {
		changes = append(changes, EmptyVolumes(s, next.Project, s.VolumeUses(target), false)...)
	}
	return changes
}

// EmptyVolumes warns if a new deployment with the given volumes starts without earlier data that is in the trash.
func EmptyVolumes(s *fsm.State, project string, uses []fsm.VolumeUse, clusterWide bool) []api.PlanChange {
	text, restore := s.DescribeDeletedData(project, uses, clusterWide)
	if text == "" {
		return nil
	}
	return []api.PlanChange{{Action: api.PlanAdd, Kind: api.ChangeVolume, Warning: true, Message: text + "; to use it, first run: " + restore}}
}

// keptURLs says which variables still point to the project's attached databases.
func keptURLs(s *fsm.State, project string) (text string) {
	for _, db := range s.AttachedDatabases(project) {
		text += fmt.Sprintf("; services that use %s for %s keep it", db.Variable(), db.Service)
	}
	return text
}

// unfinishedDatabases warns about the volumes that a database has written only in deployments in which it never became healthy. Its
// image skips the initialization if there is any data. A supervised database repeats it, and an attached one requires --reuse-volume.
func unfinishedDatabases(s *fsm.State, p *fsm.Project) (changes []api.PlanChange) {
	if p.NextNumber > fsm.KeepDeployments+1 { // the deployments in which it was healthy may have been pruned
		return nil
	}
	for _, r := range p.Volumes {
		var failed *fsm.Deployment
		for w := range s.WorkloadsOf(p.Name) {
			if !slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == r.Name }) || w.Status == fsm.StatusQueued {
				continue
			}
			if step := w.Step(fsm.PhaseHealthCheck, r.Node); !w.Status.InVain() || step != nil && step.State == fsm.StepDone {
				failed = nil
				break
			}
			if w.RunsDatabase() && w.DatabaseEngine() != fsm.EngineRedis && !w.Supervised() && w.Attached == "" {
				failed = w
			}
		}
		restored := r.Base > 0 || r.Epoch > 0 || r.RestoredAt != 0 || p.Restore != nil && slices.Contains(p.Restore.Volumes, r.Name)
		if failed != nil && r.Missing == "" && !restored {
			changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeVolume, Name: r.Name, Warning: true,
				Message: fmt.Sprintf("volume %s may hold a partly initialized database from deployment #%d, whose init scripts do not run again; to start over, first run kontiki volume delete %s %[1]s",
					r.Name, failed.Number, p.Name)})
		}
	}
	return changes
}

// replacedFolders warns about the writable source folders of the live services that next replaces or removes.
func replacedFolders(s *fsm.State, next *fsm.Deployment, replaced []string) []api.PlanChange {
	var l changeList
	for _, old := range s.ActiveWorkloads(s.Project(next.Project)) {
		for _, m := range old.Spec.Container.Options().Mounts {
			switch {
			case m.Shared == "" || old.Replica > 0 || !slices.Contains(old.Spec.WritableFolders(), m.Target):
			case !hasNamedServices(next):
				l.add(api.PlanRemove, true, old.Service, "service %s: if %s has changed in the source, the changes to its shared copy at %s are %s", old.Service, m.Source, m.Target, folderFate(s, old))
			case !slices.ContainsFunc(s.Workloads(next), func(w *fsm.Deployment) bool { return w.UsesFiles(m.Shared) }):
				l.add(api.PlanRemove, true, old.Service, "service %s: the changes to the shared copy of %s at %s are %s", old.Service, m.Source, m.Target, folderFate(s, old))
			}
		}
		folders := ownFolders(old)
		switch w := s.Workload(next, old.Service); {
		case folders == "" || old.Replica > 0:
		case !hasNamedServices(next):
			l.add(api.PlanRemove, true, old.Service, "if service %s is replaced or removed, its changes to %s are %s", old.Service, folders, folderFate(s, old))
		case w == nil || w.OneShot || slices.Contains(replaced, old.Service):
			l.add(api.PlanRemove, true, old.Service, "service %s: its changes to %s are %s", old.Service, folders, folderFate(s, old))
		}
	}
	for i := range l {
		l[i].Kind = api.ChangeVolume
	}
	return l
}

// ownFolders lists the writable source folders that w does not share with other services.
func ownFolders(w *fsm.Deployment) string {
	return strings.Join(slices.DeleteFunc(w.Spec.WritableFolders(), func(target string) bool {
		return slices.ContainsFunc(w.Spec.Container.Options().Mounts, func(m fsm.Mount) bool { return m.Target == target && m.Shared != "" })
	}), ", ")
}

// folderFate says what happens to the changes that w made to its source folders when nothing uses them any more.
func folderFate(s *fsm.State, w *fsm.Deployment) string {
	if !s.Has(feature.SourceFolders) || w.Preview || fsm.IsPreviewName(w.Project) {
		return "discarded"
	}
	return "moved to the trash"
}

// keptFolders says what an operation that replaces or removes replicas of w's service does with their writable source folders.
func (l *changeList) keptFolders(s *fsm.State, w *fsm.Deployment, replaces, removes bool) {
	folders := strings.Join(w.Spec.WritableFolders(), ", ")
	switch {
	case folders == "":
		return
	case replaces && !s.Has(feature.SourceFolders):
		l.add(api.PlanRemove, true, w.Service, "service %s: its changes to %s are discarded", w.Service, folders)
		return
	case replaces:
		l.add(api.PlanUpdate, false, w.Service, "service %s: its changes to %s are kept if it stays on its node, and otherwise %s", w.Service, folders, folderFate(s, w))
	}
	if folders = ownFolders(w); removes && folders != "" {
		l.add(api.PlanRemove, true, w.Service, "service %s: the changes that the removed replicas made to %s are %s", w.Service, folders, folderFate(s, w))
	}
}
