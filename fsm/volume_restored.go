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

// unstartedDatabase returns a restored volume of a database from kontiki db add that no service uses, and whose variable matches.
func (s *State) unstartedDatabase(p *Project, matches func(variable string) bool) (volume string) {
	for _, name := range sortedKeys(p.VolumeWriters) {
		if w := p.VolumeWriters[name]; w.Restored && w.Variable != "" && matches(w.Variable) && !s.VolumeInUse(p.Name, name) && len(nodesOf(p.Volumes, name)) > 0 {
			return name
		}
	}
	return ""
}

// checkUnstartedDatabase refuses a deployment that lacks the variable of such a database, because many applications then create an
// empty one of their own.
func (s *State) checkUnstartedDatabase(p *Project, d *Deployment) error {
	volume := s.unstartedDatabase(p, func(variable string) bool {
		_, set := d.Spec.Env[variable]
		if live := s.ActiveOf(p); live != nil && !set {
			_, set = s.CurrentEnv(p, live)[variable]
		}
		return !set && !slices.ContainsFunc(s.AttachedDatabases(p.Name), func(w *Deployment) bool { return w.Variable() == variable })
	})
	if volume == "" || d.Preview {
		return nil
	}
	w := p.VolumeWriters[volume]
	return errs.New(errs.Conflict, "the deployment would start without the restored database in volume %s", volume).
		WithHint("start it first: `%s`. To use another database, set %s with kontiki env set. If you do not need the data, remove it with kontiki volume delete", w.AddCommand(p.Name, volume), w.Variable)
}

// UnmountedVolumes returns the project's volumes that no service of its first deployment mounts. They have restored or imported data.
func (s *State) UnmountedVolumes(d *Deployment) (unmounted []VolumeRecord) {
	p, owner := s.Project(d.Project), s.Owner(d)
	if p == nil || owner == nil || s.hasApplication(p) || owner.Preview || owner.Operation != "" {
		return nil
	}
	for _, r := range p.Volumes {
		mounts := func(w *Deployment) bool {
			return slices.ContainsFunc(w.Keeping().Spec.Container.Volumes, func(v Volume) bool { return v.Name == r.Name })
		}
		if !s.VolumeInUse(p.Name, r.Name) && !slices.ContainsFunc(s.Workloads(owner), mounts) && !slices.ContainsFunc(unmounted, func(o VolumeRecord) bool { return o.Name == r.Name }) {
			unmounted = append(unmounted, r)
		}
	}
	return unmounted
}
