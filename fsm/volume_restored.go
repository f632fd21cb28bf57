package fsm

import (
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

// unstartedDatabase returns a restored volume of a database from kontiki db add that no service uses, and that matches.
func (s *State) unstartedDatabase(p *Project, matches func(volume, variable string) bool) (volume string) {
	for _, name := range sortedKeys(p.VolumeWriters) {
		if w := p.VolumeWriters[name]; w.Restored && w.Variable != "" && matches(name, w.Variable) && !s.VolumeInUse(p.Name, name) && len(nodesOf(p.Volumes, name)) > 0 {
			return name
		}
	}
	return ""
}

// CheckRestoredDatabases returns an error if w's deployment lacks the variable of such a database, because many applications then create
// an empty one of their own. A compose file does not count as setting the variable, since it may pass on an empty one.
func (s *State) CheckRestoredDatabases(w *Deployment) error {
	p, owner := s.Project(w.Project), s.Owner(w)
	if p == nil || owner == nil || owner.Preview || owner.Operation != "" || owner.RollbackOf != "" {
		return nil
	}
	volume := s.unstartedDatabase(p, func(volume, variable string) bool {
		_, set := owner.Spec.Env[variable]
		return !set && !s.mountedBy(owner, volume) && !slices.ContainsFunc(s.AttachedDatabases(p.Name), func(db *Deployment) bool { return db.Variable() == variable })
	})
	if volume == "" {
		return nil
	}
	writer := p.VolumeWriters[volume]
	return errs.New(errs.Conflict, "the deployment would start without the restored database in volume %s", volume).
		WithHint("run `%s`, and deploy again. To use another database, set %s with kontiki env set. If you do not need the data, remove it with kontiki volume delete",
			writer.AddCommand(p.Name, volume), writer.Variable)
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
		if !s.VolumeInUse(p.Name, r.Name) && !s.mountedBy(owner, r.Name) && p.VolumeWriters[r.Name].AddCommand(p.Name, r.Name) == "" &&
			!slices.ContainsFunc(unmounted, func(o VolumeRecord) bool { return o.Name == r.Name }) {
			unmounted = append(unmounted, r)
		}
	}
	return unmounted
}
