package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
)

// AddCommand returns the command that starts a database from kontiki db add on its volume again, or "" for other data.
func (w VolumeWriter) AddCommand(project, volume string) string {
	name, ok := strings.CutSuffix(volume, "-data")
	if !ok || w.Engine == "" || w.Declared {
		return ""
	}
	command := "kontiki db add " + project + " " + string(w.Engine) + " --name " + name + " --reuse-volume"
	if w.Replicated {
		command += " --replicated"
	}
	return command
}

// restoredWriter returns the database that wrote a volume which no service uses, if that volume was restored or is being restored.
func (s *State) restoredWriter(p *Project, r VolumeRecord) VolumeWriter {
	w := p.VolumeWriters[r.Name]
	if v := s.VolumeSnapshot(p.Name, p.RecoverySnapshot(r)); v != nil {
		w = v.WrittenBy[r.Name]
	} else if !w.Restored {
		return VolumeWriter{}
	}
	if s.VolumeInUse(p.Name, r.Name) {
		return VolumeWriter{}
	}
	return w
}

// unstartedDatabase returns the first such database from kontiki db add that matches, with the command that starts it.
func (s *State) unstartedDatabase(p *Project, matches func(volume, variable string) bool) (volume, variable, command string) {
	for _, r := range p.Volumes {
		if w := s.restoredWriter(p, r); w.Variable != "" && matches(r.Name, w.Variable) {
			return r.Name, w.Variable, w.AddCommand(p.Name, r.Name)
		}
	}
	return "", "", ""
}

// restoredAddCommand returns the command that starts one of the project's restored databases, or "".
func (s *State) restoredAddCommand(p *Project) string {
	_, _, command := s.unstartedDatabase(p, func(_, _ string) bool { return true })
	return command
}

// CheckRestoredDatabases returns an error if w's deployment lacks the variable of such a database, because many applications then create
// an empty one of their own. A compose file does not count as setting the variable, since it may pass on an empty one. It also refuses
// to serve a database whose archived commits have not been recovered, because that recovery would discard the new ones.
func (s *State) CheckRestoredDatabases(w *Deployment) error {
	p, owner := s.Project(w.Project), s.Owner(w)
	if p == nil || owner == nil || owner.Preview || w.Attached != "" {
		return nil
	}
	newCode := owner.Operation == "" && (owner.RollbackOf == "" && owner.Rebuilds == "" || s.Promotes(owner))
	if err := s.CheckReplayed(w); err != nil || !newCode {
		return err
	}
	volume, variable, command := s.unstartedDatabase(p, func(volume, variable string) bool {
		_, set := owner.Spec.Env[variable]
		return !set && !s.mountedBy(owner, volume) && !slices.ContainsFunc(s.AttachedDatabases(p.Name), func(db *Deployment) bool { return db.Variable() == variable })
	})
	if volume == "" {
		return nil
	}
	return errs.New(errs.Conflict, "the deployment would start without the restored database in volume %s", volume).
		WithHint("once the volume is restored, run `%s`, and deploy again. To use another database, set %s with kontiki env set. If you do not need the data, run: kontiki volume delete %s %s",
			command, variable, p.Name, volume)
}

// CheckReplayed returns an error if starting w would let an application write to a database that has a SkippedBase. Databases
// themselves may start, because the recovery requires them, unless their deployment keeps a running application.
func (s *State) CheckReplayed(w *Deployment) error {
	p := s.Project(w.Project)
	if p == nil || w.Preview {
		return nil
	}
	running := func(o *Deployment) bool {
		return o.Status == StatusActive && !o.Stopped && !o.OneShot && o.DatabaseEngine() == ""
	}
	for _, r := range p.Volumes {
		base := s.skippedBase(p, r)
		if base == nil {
			continue
		}
		owner, inUse := s.Owner(w), s.VolumeInUse(p.Name, r.Name)
		if !inUse && !s.mountedBy(owner, r.Name) || w.DatabaseEngine() != "" && (inUse || !slices.ContainsFunc(s.Workloads(owner), running)) {
			continue
		}
		next := DatabaseFirst(p.Name)
		if inUse {
			next = "have an operator run the command that `" + strings.TrimSpace("kontiki db status "+p.Name+" "+s.PostgresServiceOf(p, r.Name)) + "` prints"
		}
		return errs.New(errs.Conflict, "the database in volume %s may lack commits that were archived after snapshot %d", r.Name, base.Number).
			WithHint("%s. Then try again. To give up those commits instead, run: kontiki volume delete-snapshot %s %d", next, p.Name, base.Number)
	}
	return nil
}

// DatabaseFirst says how to start a database that is part of the deployment and has a SkippedBase.
func DatabaseFirst(project string) string {
	return "deploy only the database, such as from a copy of the compose file (kontiki deploy -f FILE --project " + project + "), and follow that deployment's warning"
}

func (s *State) mountedBy(owner *Deployment, volume string) bool {
	return slices.ContainsFunc(s.Workloads(owner), func(w *Deployment) bool {
		return slices.ContainsFunc(w.Keeping().Spec.Container.Volumes, func(v Volume) bool { return v.Name == volume })
	})
}

// UnmountedVolumes returns the project's volumes that no service of its first deployment mounts. They have restored or imported data.
// It omits those of added databases, which an application must not mount.
func (s *State) UnmountedVolumes(w *Deployment) (unmounted []VolumeRecord) {
	p, owner := s.Project(w.Project), s.Owner(w)
	if p == nil || owner == nil || s.hasApplication(p) || owner.Preview || owner.Operation != "" {
		return nil
	}
	for _, r := range p.Volumes {
		if !s.VolumeInUse(p.Name, r.Name) && !s.mountedBy(owner, r.Name) && cmp.Or(s.restoredWriter(p, r), p.VolumeWriters[r.Name]).AddCommand(p.Name, r.Name) == "" &&
			!slices.ContainsFunc(unmounted, func(o VolumeRecord) bool { return o.Name == r.Name }) {
			unmounted = append(unmounted, r)
		}
	}
	return unmounted
}
