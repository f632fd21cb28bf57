package fsm

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Redeployment returns the deployment that a rollback, a promotion or an update of variables would queue. The
// deployment is not numbered yet.
func (s *State) Redeployment(p *Project, b DeploymentRollback) (*Deployment, error) {
	target, err := s.redeployTarget(p, b)
	if err != nil {
		return nil, err
	}
	if live := s.ActiveOf(p); b.KeepEnvironment && s.Has(feature.PreviewPromotion) && target.Preview && live != nil && !live.OnlyDatabases() {
		target = target.clone()
		target.Environment = live.Environment
	}
	if target.hasNamedServices() && (b.Variables || target.Preview) {
		return s.rebuild(p, target, b.ID)
	}
	if target.hasNamedServices() && b.KeepVariables {
		return s.revert(p, target, b)
	}
	d := s.reuse(target)
	if err := s.checkBesideDatabases(d); err != nil {
		return nil, err
	}
	d.ID, d.Automatic, d.ConfirmStateful = b.ID, b.Automatic, b.ConfirmStateful
	s.keepScale(d)
	live, promotes := s.ActiveOf(p), s.Has(feature.InheritedSettings) && s.Promotes(d)
	if live != nil && s.Has(feature.InheritedSettings) && b.Automatic && live.Spec.Edge.Access.Restricted() {
		// No user reviews a plan for an automatic rollback, so the rollback must not make the project public or restore an
		// old password.
		d.Spec.Edge.Access = live.Spec.Edge.Access
	}
	if s.predatesIsolation(d) && !d.Spec.Network.Shared {
		d.Spec.Network.Private = true
	}
	if live != nil && s.Has(feature.DefaultSnapshots) && !(promotes && d.protectsLike(live)) {
		d.keepProtection(p, live)
	}
	if live != nil && b.KeepVariables && !b.Variables && !promotes {
		d.Spec.Env = s.withSourceFiles(s.CurrentEnv(p, live), target)
		return d, d.Spec.validateEnv(s.Level())
	}
	if !b.Variables && !promotes {
		return d, nil
	}
	d.Spec.Env, d.Spec.Container.DefaultLimits = s.CurrentEnv(p, target), s.Settings().DefaultLimits()
	if live != nil && promotes {
		d.keepFromLive(live, s.CurrentEnv(p, live))
	}
	if promotes && s.Has(feature.PreviewPromotion) {
		d.Spec.Env = envOver(d.Spec.Env, s.projectValues(p))
	}
	return d, d.Spec.validateEnv(s.Level())
}

// reuse returns a new deployment, without an ID, that runs the artifact or services of target with the same settings.
func (s *State) reuse(target *Deployment) *Deployment {
	d := &Deployment{Project: target.Project, Source: target.Source, Spec: target.Spec}
	d.Spec.Env = target.OwnEnv()
	d.RollbackOf, d.Environment, d.Artifact, d.Scaled = target.ID, target.Environment, target.Artifact, target.Scaled
	if target.hasNamedServices() {
		d.Members, d.VariableUse = target.Members, target.VariableUse
	}
	if s.Has(feature.InheritedSettings) {
		d.Requested, d.Inherits, d.SetBy = target.Requested, target.Inherits, target.SetBy
	}
	return d
}

// redeployTarget returns the deployment whose artifact the command runs again.
func (s *State) redeployTarget(p *Project, b DeploymentRollback) (*Deployment, error) {
	if !b.Variables {
		return s.RollbackTo(p, b.Target)
	}
	active := s.ActiveOf(p)
	switch {
	case b.Target != "":
		return nil, errs.New(errs.BadCommand, "only the live deployment can be redeployed with new variables")
	case active.OnlyDatabases():
		return nil, errs.New(errs.Conflict, "project %q has only databases", p.Name).WithHint("deploy the project; the new deployment will use the variables")
	case active == nil:
		return nil, errs.New(errs.Conflict, "project %q has no live deployment", p.Name).WithHint("deploy the project; the new deployment will use the variables")
	case p.Stopped() && len(p.RestoredVariables(active)) == 0:
		return nil, stoppedError("project "+p.Name, p.Name)
	case !s.runnable(active):
		return nil, errs.New(errs.Conflict, "the files or image of deployment #%d have been deleted", active.Number).WithHint("redeploy the project from its source")
	}
	return active, nil
}

// Promotes reports whether d makes a preview live.
func (s *State) Promotes(d *Deployment) bool {
	of := s.Deployment(cmp.Or(d.RollbackOf, d.Rebuilds))
	return of != nil && of.Preview
}

// projectValues returns the project's variables as the live deployment would have them now. They replace a promoted preview's own
// values, such as the URL of a test database.
func (s *State) projectValues(p *Project) map[string]Sealed {
	env := maps.Clone(p.Env)
	if live := s.ActiveOf(p); live != nil {
		for name, value := range s.CurrentEnv(p, live) {
			if _, ofProject := env[name]; ofProject {
				env[name] = value
			}
		}
	}
	return env
}

// keepFromLive copies the live deployment's access rules, volumes and variables to a promoted preview, because previews
// usually omit them.
func (d *Deployment) keepFromLive(live *Deployment, env map[string]Sealed) {
	if !d.Spec.Edge.Access.Restricted() {
		d.Spec.Edge.Access = live.Spec.Edge.Access
	}
	if d.IsImage() {
		d.keepVolumes(live)
	}
	maps.DeleteFunc(env, func(name string, _ Sealed) bool { return live.SetBy[EnvKey(name)] == SetByFile })
	d.Spec.Env = envOver(env, d.Spec.Env)
}

// keepVolumes copies the live deployment's volumes to a promoted preview that has none.
func (d *Deployment) keepVolumes(live *Deployment) {
	if volumes := live.Spec.Container.NamedVolumes(); len(volumes) > 0 && len(d.Spec.Container.Volumes) == 0 {
		spec := d.Spec
		spec.Container.Volumes, spec.Container.Overlap = volumes, live.Spec.Container.Overlap
		if spec.validateAt(Level9) == nil { // if the spec is invalid with the live volumes, they are left out and the plan warns that they are removed
			d.Spec = spec
		}
	}
}

// NamedVolumes returns the volumes that the project declares, without those for VOLUME paths of the image.
func (c Container) NamedVolumes() []Volume {
	if named := slices.DeleteFunc(slices.Clone(c.Volumes), Volume.OfImage); len(named) > 0 {
		return named
	}
	return nil
}

// DomainsAfter returns the sorted domains that the project will have once d is live. A deployment adds the domains that it
// lists, and removes the domains that its predecessor listed and it does not. A rollback does not change the domains. Below
// Level8, a deployment's list replaces all of the project's domains.
func (s *State) DomainsAfter(p *Project, d *Deployment) []string {
	switch {
	case d.Preview || d.Spec.Domains == nil:
		return p.Domains
	case !s.Has(feature.InheritedSettings):
		return d.Spec.Domains
	case !s.declaresDomains(d):
		return p.Domains
	}
	var listed []string
	if last := s.lastToDeclareDomains(p.Name, d.Number); last != nil {
		listed = last.Spec.Domains
	}
	kept := slices.DeleteFunc(slices.Clone(p.Domains), func(domain string) bool { return slices.Contains(listed, domain) })
	return slices.Compact(slices.Sorted(slices.Values(append(kept, d.Spec.Domains...))))
}

// lastToDeclareDomains returns the newest deployment that has set the project's domains, or nil. A before other than 0 limits its number.
func (s *State) lastToDeclareDomains(project string, before uint64) *Deployment {
	for d := range s.DeploymentsOf(project, before) {
		if (d.Status == StatusActive || d.Status == StatusSuperseded) && s.declaresDomains(d) {
			return d
		}
	}
	return nil
}

// declaresDomains reports whether d changes the project's domains when it goes live.
func (s *State) declaresDomains(d *Deployment) bool {
	return d.Spec.Domains != nil && d.Reverts == "" && (d.RollbackOf == "" || s.Promotes(d))
}

// DefaultReplicas resolves ReplicasAuto for the deployment: one replica for a container, and one on every node for a
// static site.
func (d *Deployment) DefaultReplicas() Replicas {
	if d.IsImage() {
		return 1
	}
	return ReplicasAll
}
