package fsm

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// rebuild returns a new deployment that builds the source of target, a parent deployment, with the project's current
// variables. Its services are declared again, because any value in a compose file may depend on a variable.
func (s *State) rebuild(p *Project, target *Deployment, id string) (*Deployment, error) {
	if s.Blob(target.Source.Digest) == nil {
		return nil, errs.New(errs.Conflict, "the source of deployment #%d is no longer available", target.Number).WithHint("redeploy the project from its source")
	}
	d := &Deployment{ID: id, Project: p.Name, Source: target.Source, Spec: target.Spec}
	d.Environment, d.Requested, d.Inherits, d.SetBy = target.Environment, target.Requested, target.Inherits, target.SetBy
	d.Rebuilds, d.Spec.Container.DefaultLimits = target.ID, s.Settings().DefaultLimits()
	if g := target.Source.Git; g != nil {
		pinned := *g
		pinned.Ref, d.Source.Git = g.Commit, &pinned
	}
	d.Spec.Env = maps.Clone(p.Env)
	if live := s.ActiveOf(p); live != nil { // start from the live variables, so that a promoted preview does not keep its own
		d.Spec.Env = s.CurrentEnv(p, live)
		maps.DeleteFunc(d.Spec.Env, func(name string, _ Sealed) bool { return live.SetBy[EnvKey(name)] == SetByFile })
		if !d.Spec.Edge.Access.Restricted() {
			d.Spec.Edge.Access = live.Spec.Edge.Access
		}
		if target.Preview && s.Has(feature.PreviewPromotion) {
			if !d.protectsLike(live) {
				d.keepProtection(p, live)
			}
			if slices.ContainsFunc(s.Workloads(target), func(w *Deployment) bool { return w.Spec.Build.Auto }) { // a compose file declares its own
				d.keepVolumes(live)
			}
		}
	}
	d.Spec.Env = s.withSourceFiles(d.Spec.Env, target)
	return d, d.Spec.validateEnv(s.Level())
}

// revert returns a rollback to target, a parent deployment, that has the current variables.
func (s *State) revert(p *Project, target *Deployment, b DeploymentRollback) (*Deployment, error) {
	if err := s.checkBesideDatabases(s.reuse(target)); err != nil {
		return nil, err
	}
	d, err := s.rebuild(p, target, b.ID)
	if err != nil {
		return nil, err
	}
	d.Reverts, d.ConfirmStateful, d.SetBy = target.ID, b.ConfirmStateful, maps.Clone(d.SetBy)
	for name := range d.Spec.Env { // a current variable also overrides the earlier project file
		if d.SetBy[EnvKey(name)] == SetByFile {
			delete(d.SetBy, EnvKey(name))
		}
	}
	if live := s.ActiveOf(p); live != nil {
		d.keepProtection(p, live)
	}
	return d, nil
}

// StatefulChanges returns the live services with exclusive volumes whose data the rollback d would open with a different
// image. Of single containers, that includes only a database that may have converted its files. For retained data that
// no live service writes, it returns the service of the rollback's target instead.
func (s *State) StatefulChanges(d *Deployment) (out []*Deployment) {
	p, target := s.Project(d.Project), s.Deployment(cmp.Or(d.RollbackOf, d.Reverts))
	active := s.ActiveOf(p)
	if target == nil && s.KeepsEdits(d) && active != nil && d.Rebuilds != active.ID && d.Rebuilds != active.Rebuilds { // another source has gone live since env apply was queued
		target = s.Deployment(d.Rebuilds)
	}
	if target == nil || active == nil {
		return nil
	}
	single := !target.hasNamedServices() && !active.hasNamedServices()
	for _, live := range s.ActiveWorkloads(p) {
		takesOver := func(w *Deployment) bool {
			if single && (!s.Has(feature.Databases) || target.Preview || !mayConvertFiles(live, w)) {
				return false
			}
			heir := w.Service == live.Service || s.Workload(target, live.Service) == nil
			shares := w.Spec.SharesVolume(live.Spec) || s.Has(feature.ReplacedData) && live.RunsDatabase() && w.takesUnmanagedData(live)
			return heir && !w.OneShot && shares && !w.SameImage(live) && s.Unchanged(w) == nil
		}
		if live.Attached == "" && live.Spec.Exclusive() && slices.ContainsFunc(s.Workloads(target), takesOver) {
			out = append(out, live)
		}
	}
	if !s.Has(feature.ReplacedData) || target.Preview { // a promotion is checked like a new deployment
		return out
	}
	for _, w := range s.Workloads(target) {
		differs := func(old *Deployment) bool {
			return old.Spec.Exclusive() && !w.SameImage(old) && (w.Service != "" || mayConvertFiles(old, w))
		}
		listed := slices.ContainsFunc(out, func(o *Deployment) bool { return o.Service == w.Service })
		if !listed && slices.ContainsFunc(s.retainedWriters(w), differs) {
			out = append(out, w)
		}
	}
	return out
}

// CheckStateful returns an error if the rollback d would change the image of a stateful service without confirmation.
// An automatic rollback instead leaves such services running, provided that they are live and the rollback target also has them.
func (s *State) CheckStateful(d *Deployment) error {
	var names []string
	for _, w := range s.StatefulChanges(d) {
		live := slices.Contains(s.ActiveWorkloads(s.Project(d.Project)), w)
		confirmed := d.ConfirmStateful && !(live && s.upgradedWhileQueued(w, d))
		if m := d.Member(w.Service); !confirmed && (!d.Automatic || !live || m == nil || m.OneShot) {
			names = append(names, w.DisplayName())
		}
	}
	if len(names) == 0 {
		return nil
	}
	if d.RollbackOf == "" && d.Reverts == "" {
		return errs.New(errs.Conflict, "a newer deployment has changed the image of %s, and the older image may not be able to read the current data", join(names)).
			WithHint("apply the variables to the newer deployment: kontiki env apply %s", d.Project)
	}
	if d.ConfirmStateful {
		return errs.New(errs.Conflict, "a newer deployment has changed the image of %s since the rollback was confirmed, and the older image may not be able to read the current data", join(names)).
			WithHint("back up the data, then confirm again with: kontiki rollback %s --confirm-stateful", cmp.Or(d.RollbackOf, d.Reverts))
	}
	return errs.New(errs.Conflict, "the rollback would change the image of %s, and the older image may not be able to read the current data", join(names)).
		WithField("confirm_stateful").WithHint("back up the data, then confirm with: kontiki rollback %s --confirm-stateful", cmp.Or(d.RollbackOf, d.Reverts))
}

// upgradedWhileQueued reports whether w is a live database that got its image after the rollback d was confirmed.
func (s *State) upgradedWhileQueued(w, d *Deployment) bool {
	if !s.Has(feature.QueueChecks) || d.CreateIndex == 0 || !w.RunsDatabase() {
		return false
	}
	then := s.ActiveOf(s.Project(d.Project))
	for then != nil {
		if i := slices.IndexFunc(then.Events, func(e Event) bool { return e.Phase == PhaseActive }); i < 0 || then.Events[i].Index < d.CreateIndex {
			break
		}
		then = s.Deployment(then.Replaced)
	}
	old := s.Workload(then, w.Service)
	return old != nil && !old.SameImage(w)
}

// ownVolumes returns the names of the volumes that the services of d write to, apart from attached databases.
func (s *State) ownVolumes(d *Deployment) (names []string) {
	for _, w := range s.Workloads(d) {
		for _, v := range w.Keeping().Spec.Container.Volumes {
			if w.Attached == "" && !w.OneShot && !v.ReadOnly {
				names = with(names, v.Name)
			}
		}
	}
	return names
}

// EarlierVolumes returns the volumes that the rollback d would write to and the live deployment does not, and those of them that no longer
// exist.
func (s *State) EarlierVolumes(d *Deployment) (all, deleted []string) {
	p, target := s.Project(d.Project), s.Deployment(cmp.Or(d.RollbackOf, d.Reverts))
	if target == nil || target.Status != StatusSuperseded {
		return nil, nil
	}
	live := s.ownVolumes(s.ActiveOf(p))
	for _, name := range s.ownVolumes(target) {
		if slices.Contains(live, name) {
			continue
		}
		all = append(all, name)
		if s.Has(feature.VolumeRecords) && !slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == name }) {
			deleted = append(deleted, name)
		}
	}
	return all, deleted
}

// CheckAutomatic returns why the rollback d needs a user's decision: it would run a service on other data than the live one does,
// open a port or route that the live deployment has closed, or give it to a service that is now private.
func (s *State) CheckAutomatic(d *Deployment) error {
	if live := s.ActiveOf(s.Project(d.Project)); live != nil {
		open := s.Exposures(live)
		target := s.Deployment(cmp.Or(d.RollbackOf, d.Reverts))
		for _, e := range s.Exposures(target) {
			if !slices.ContainsFunc(open, func(o Exposure) bool { return o.Address == e.Address }) {
				return errs.New(errs.Conflict, "the rollback would publish %s again", e.Address)
			}
			if e.Reveals(live, open) { // such as an application that is now behind an authentication proxy
				return errs.New(errs.Conflict, "the rollback would move %s back to service %s", e.Address, e.Service)
			}
			if w := s.privateSuccessor(live, target, e); w != nil {
				return errs.New(errs.Conflict, "the rollback would move %s back to what may now be the private service %s", e.Address, w.Service)
			}
		}
		if names := s.Project(d.Project).RestoredVariables(target); len(names) > 0 {
			return errs.New(errs.Conflict, "the rollback would run data that was restored from the trash with outdated values of %s", join(names))
		}
	}
	earlier, deleted := s.EarlierVolumes(d)
	if err := s.checkAutomaticDatabases(d, earlier); err != nil {
		return err
	}
	if len(deleted) > 0 {
		return errs.New(errs.Conflict, "the rollback would start with an empty volume in place of %s, which has been deleted", join(deleted))
	}
	if len(earlier) > 0 {
		kept := s.ownVolumes(s.Deployment(cmp.Or(d.RollbackOf, d.Reverts)))
		if left := slices.DeleteFunc(s.ownVolumes(s.ActiveOf(s.Project(d.Project))), func(name string) bool { return slices.Contains(kept, name) }); len(left) > 0 {
			return errs.New(errs.Conflict, "the rollback would replace the data in %s with the older data in %s", join(left), join(earlier))
		}
	}
	for _, old := range s.Workloads(s.Deployment(cmp.Or(d.RollbackOf, d.Reverts))) {
		if left := slices.DeleteFunc(s.ownVolumes(s.ActiveFor(old)), old.Keeping().mounts); len(left) > 0 {
			return errs.New(errs.Conflict, "the rollback would run %s without the data in %s", old.DisplayName(), join(left))
		}
		if m := s.Deployment(cmp.Or(d.RollbackOf, d.Reverts)).Member(old.Service); m != nil && !m.ZeroReplicas && old.Health.Status == HealthStopped && s.ActiveFor(old) == nil {
			return errs.New(errs.Conflict, "the rollback would start %s, which was stopped", old.DisplayName())
		}
		if live := s.ActiveFor(old); live != nil && !old.OneShot && old.Attached == "" {
			if change := cmp.Or(unmanagedChange(live, old.Keeping()), databaseOptionChange(live, old.Keeping())); change != "" {
				return errs.New(errs.Conflict, "the rollback would run %s without its current data: %s", old.DisplayName(), change)
			}
		}
	}
	// Between a single container and named services, the main service has another name.
	if live, target := s.ActiveOf(s.Project(d.Project)), s.Deployment(cmp.Or(d.RollbackOf, d.Reverts)); live != nil && target != nil && live.hasNamedServices() != target.hasNamedServices() {
		kept := s.ownVolumes(target)
		if left := slices.DeleteFunc(s.ownVolumes(s.Workload(live, live.mainService())), func(name string) bool { return slices.Contains(kept, name) }); len(left) > 0 {
			return errs.New(errs.Conflict, "the rollback would run %s without the data in %s", target.DisplayName(), join(left))
		}
	}
	return s.CheckStateful(d)
}

// checkAutomaticDatabases returns an error if the automatic rollback d could disconnect the application from its current database.
// earlier are d's EarlierVolumes.
func (s *State) checkAutomaticDatabases(d *Deployment, earlier []string) error {
	p, target := s.Project(d.Project), s.Deployment(cmp.Or(d.RollbackOf, d.Reverts))
	attached := slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool { return w.Attached != "" })
	for _, old := range s.Workloads(target) {
		if attached && (old.RunsDatabase() || old.postgresMajor() != "") && old.mountsAny(earlier) {
			return errs.New(errs.Conflict, "the rollback would return to the former database in %s", old.DisplayName())
		}
		// The rollback keeps such a database running, with the password that its supervisor has applied.
		live := s.ActiveFor(old)
		if live != nil && live.Supervised() && (changesSupervision(live, old) || slices.Contains(s.StatefulChanges(d), live)) && len(s.PendingEnv(p, target)) > 0 {
			return errs.New(errs.Conflict, "the rollback would restore earlier variables, but %s would keep the current ones", live.DisplayName())
		}
	}
	for _, live := range s.ActiveWorkloads(p) {
		if !live.Supervised() || live.Attached != "" || s.Workload(target, live.Service) != nil { // a service of the same name is kept running
			continue
		}
		shares := func(w *Deployment) bool { return !w.OneShot && w.Spec.SharesVolume(live.Spec) }
		keeps := func(w *Deployment) bool { return shares(w) && !changesSupervision(live, w) }
		if all := s.Workloads(target); slices.ContainsFunc(all, shares) && !slices.ContainsFunc(all, keeps) {
			return errs.New(errs.Conflict, "the rollback would end the replication or the WAL archive of %s", live.DisplayName())
		}
	}
	return nil
}

// CheckAutomaticRollback returns why the failure of the live workload w does not cause a rollback of its project.
func (s *State) CheckAutomaticRollback(w *Deployment) error {
	next, err := s.Redeployment(s.Project(w.Project), DeploymentRollback{Automatic: true})
	if err != nil {
		return err
	}
	if slices.Contains(s.StatefulChanges(next), w) {
		return errs.New(errs.Conflict, "changing the image of %s requires confirmation", w.DisplayName())
	}
	return s.CheckAutomatic(next)
}

// startRollback starts a rollback or an operation of a multi-service project. d's members are still those of the deployment being
// restored. One-shot services keep their completed children and do not run again.
func (t *tx) startRollback(d *Deployment) {
	s := t.state()
	keep := s.StatefulChanges(d)
	t.follow(d, PhaseBuilding)
	children := map[string]*Deployment{}
	databases := s.databaseChildren(d, nil)
	for _, old := range s.Workloads(d) {
		if old = s.keepConnections(old, databases); old.OneShot && !old.needsURLs(d, databases) || old.Replica > 0 || old.Attached != "" {
			continue
		}
		if live := s.ActiveFor(old); d.Automatic && (slices.Contains(keep, live) || changesSupervision(live, old)) {
			kept := *live
			kept.Scale = len(s.Siblings(live))
			t.carryOver(d, &kept, eventServiceKeepsImage)
			continue
		}
		c := d.newChild(Service{ServiceConfig: d.Member(old.Service).ServiceConfig, Spec: old.Spec, Input: old.Input, Scheduling: old.Scheduling})
		c.Source, c.Artifact, c.RollbackOf = old.Source, old.Artifact, old.ID
		c.Edits, c.Connections = old.Edits, old.Connections
		c.setScale(1 + len(d.Member(old.Service).Replicas))
		if t.has(feature.ExplicitOverlap) && c.Scale > 1 && c.Spec.Exclusive() { // the service was scaled before its inferred overlap was dropped
			c.Spec.Container.Overlap = true
		}
		children[old.Service] = c
	}
	s.addDatabases(d, children, databases)
	t.startChildren(d, children)
}

// changesSupervision reports whether replacing a live database with old would change its replication or end its archive. live may be nil.
func changesSupervision(live, old *Deployment) bool {
	return live != nil && live.Supervised() && live.Spec.Container.Postgres != old.Spec.Container.Postgres
}

// collectMembers garbage collects the child deployments of a collected parent, except those that another retained or
// unfinished parent still uses.
func (t *tx) collectMembers(d *Deployment, reason string) {
	s := t.state()
	needed := map[string]bool{}
	for other := range s.DeploymentsOf(d.Project, 0) {
		for _, m := range other.Members {
			for _, id := range m.Children() {
				needed[id] = needed[id] || !other.GivenUp()
			}
		}
	}
	for _, w := range s.Workloads(d) {
		if !needed[w.ID] && !w.Collected && w.Status != StatusActive {
			t.collect(w, reason)
		}
	}
}
