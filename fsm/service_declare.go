package fsm

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// checkServices validates the parts of a report that concern services. Only a successful build of a parent may declare
// services, and the builder of a service may report only an image.
func (b StepReport) checkServices(d *Deployment) error {
	switch {
	case len(b.Services) == 0 && (len(b.Generated) > 0 || b.SealedSource != nil):
		return errs.New(errs.BadCommand, "invalid status report: generated variables and encrypted source files are supported only for Compose deployments")
	case len(b.Services) > 0 && (b.Phase != PhaseBuilding || b.Failure != nil || b.Artifact != nil || d.IsChild()):
		return errs.New(errs.BadCommand, "invalid status report: only a successful Compose build with no build artifact can declare services")
	case d.IsChild() && (b.Spec != nil || b.Artifact != nil && b.Artifact.Kind != ArtifactImage):
		return errs.New(errs.BadCommand, "invalid status report: the build result of a service can contain only an image")
	case b.SealedSource != nil:
		return b.SealedSource.check()
	}
	return nil
}

// declare turns d into a parent deployment and creates a child deployment for each new or changed service.
func (t *tx) declare(d *Deployment, b StepReport) error {
	s := t.state()
	if err := CheckServices(b.Services); err != nil {
		return err
	}
	for _, service := range b.Services {
		if err := s.Level().checkEnvCount(len(service.Spec.Env)); err != nil {
			return inService(service.Name, err)
		}
	}
	if err := s.checkFailoverOf(d); err != nil {
		return err
	}
	if err := d.checkSnapshotHook(b.Services); err != nil {
		return err
	}
	if err := t.sealSource(d, b.SealedSource); err != nil {
		return err
	}
	children := make(map[string]*Deployment, len(b.Services))
	members := make([]Member, len(b.Services))
	for i, service := range b.Services {
		c := d.newChild(service)
		if err := s.checkHostRights(c, b.Services); err != nil {
			return err
		}
		err := cmp.Or(checkNewID(s, c.ID), s.checkPreviewService(d.Project, service), s.allowsPassthrough(d, service.Passthrough), s.CheckBuild(d.Project, c.Spec.Build))
		if service.Image != nil {
			err = cmp.Or(err, s.CheckSource(d.Project, c.Source))
		}
		if err = cmp.Or(err, s.keepEdits(d, c)); err != nil {
			return inService(service.Name, err)
		}
		children[service.Name], members[i] = c, Member{ServiceConfig: service.ServiceConfig}
	}
	databases := s.databaseChildren(d, b.Databases)
	for _, service := range b.Services {
		if err := checkBeside(databases, children[service.Name]); err != nil {
			return err
		}
		if d.Reverts != "" {
			children[service.Name] = s.keepConnections(children[service.Name], databases)
		}
	}
	if err := t.addGenerated(d, b.Generated); err != nil {
		return err
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	d.Members, d.VariableUse = members, b.VariableUse
	s.addDatabases(d, children, databases)
	t.startChildren(d, children)
	return nil
}

// newChild returns the child of d for a service, not yet started.
func (d *Deployment) newChild(service Service) *Deployment {
	c := &Deployment{ID: ChildID(d.ID, service.Name), Project: d.Project, Number: d.Number, Source: d.Source, Spec: service.Spec.sorted()}
	c.Parent, c.Service, c.OneShot, c.Input = d.ID, service.Name, service.OneShot, service.Input
	c.Preview, c.Environment, c.ClusterWide, c.Actor = d.Preview, d.Environment, d.ClusterWide, d.Actor
	c.PromotedFrom, c.Reverts = d.PromotedFrom, d.Reverts
	if service.Image != nil {
		c.Source = Source{Type: SourceImage, Image: service.Image}
	}
	if c.Scheduling = service.Scheduling; c.Spec.Replicas > 1 {
		c.Scale, c.Spec.Replicas, c.Spec.Container.ImageVolumes = int(c.Spec.Replicas), 1, ImageVolumesFresh
	}
	// Allow shared volumes: a one-shot service runs alongside the services whose volumes it mounts.
	if c.OneShot {
		c.Spec.Container.Overlap = true
	}
	if c.Preview || IsPreviewName(d.Project) {
		c.Scale, c.Spec.Replicas = 0, 1
		if c.Replicated() {
			c.Spec.Container.Postgres = PostgresArchived
		}
	}
	if c.Preview {
		for i, v := range c.Spec.Container.Volumes {
			c.Spec.Container.Volumes[i].Name = previewVolumeName(d.Number, v.Name)
		}
	}
	return c
}

var generatedName = regexp.MustCompile(`^SERVICE_(PASSWORD|PASSWORDWITHSYMBOLS|USER|LOWERCASEUSER|BASE64|REALBASE64|HEX|SUPABASEANON|SUPABASESERVICE)_(?:(32|64|128)_)?.`)

// GeneratedVariable returns the kind and the optional size of the value that a Coolify template requests by a variable's name, as in
// SERVICE_PASSWORD_64_DB. The kind is "" for any other name.
func GeneratedVariable(name string) (kind, size string) {
	if m := generatedName.FindStringSubmatch(name); m != nil {
		return m[1], m[2]
	}
	return "", ""
}

// addGenerated stores the variables that the builder generated, so that later deployments use the same values.
func (t *tx) addGenerated(d *Deployment, generated map[string]Sealed) error {
	if len(generated) == 0 {
		return nil
	}
	if d.Preview && t.has(feature.PreviewPromotion) { // the live deployment may get other values from an env file
		d.Spec.Env = envOver(d.Spec.Env, generated)
		return checkEnv(d.Spec.Env, t.level())
	}
	p := *t.state().Project(d.Project)
	for _, name := range slices.Sorted(maps.Keys(generated)) {
		if _, exists := p.Env[name]; exists {
			return errs.New(errs.Conflict, "variable %s was set after the deployment was queued", clip(name)).WithHint("deploy again to use the variable's new value")
		}
	}
	p.Env = envOver(p.Env, generated)
	if err := checkEnv(p.Env, t.level()); err != nil {
		return err
	}
	d.Spec.Env = envOver(d.Spec.Env, generated)
	put(t, tableProjects, &p, &p.Indexes)
	return nil
}

// startChildren assigns a child deployment to each service of a parent. children holds a candidate for each service
// that may have to start. A candidate is discarded if its service is unchanged and the live child can keep running.
func (t *tx) startChildren(d *Deployment, children map[string]*Deployment) {
	for _, m := range StartOrder(d.Members) {
		c := children[m.Name]
		if c == nil {
			continue
		}
		s := t.state()
		s.keepOperations(d, c)
		if s.keepsRunning(d, c) {
			t.carryOver(d, c, eventServiceUnchanged)
			continue
		}
		if live := s.Unchanged(c); live != nil {
			c.Source, c.Artifact, c.RollbackOf = live.Source, live.Artifact, live.ID
		}
		if live := s.ActiveFor(c); live != nil && live.Stopped && c.RollbackOf == live.ID {
			c.TasksPending = live.Tasks.Done < s.TaskCount(live)
		}
		member := d.Member(m.Name)
		member.Deployment, member.Replicas = c.ID, nil
		t.startChild(d, c)
	}
}

func (t *tx) startChild(d, c *Deployment) {
	c.Status, c.CreatedAt, c.StartedAt, c.StartedIndex = StatusRunning, t.now, t.now, t.index
	c.Builder, c.Targets, c.Unplaced = d.Builder, d.Targets, d.Unplaced
	if t.has(feature.ExplicitOverlap) {
		c.OverlapRequested = c.Spec.Container.Overlap
		t.inheritFiles(d, c)
	}
	if err := t.fixTargets(c); err != nil {
		c.Phase = PhaseBuilding
		t.giveUp(c, "", err)
	} else {
		t.enter(c, t.level().Next(PhaseQueued))
	}
	put(t, tableDeployments, c, &c.Indexes)
}

// addReplicas creates a child deployment for each additional replica of d's new services.
func (t *tx) addReplicas(d *Deployment) {
	for _, first := range t.state().children(d) {
		if first.Replica == 0 {
			t.resize(d, first, first)
		}
	}
}

// resize adds or removes replicas of one of d's services until it has template.Scale replicas. New replicas are copies
// of template, and reuse the image of first, the service's first replica.
func (t *tx) resize(d, template, first *Deployment) {
	m := d.Member(first.Service)
	var replicas []string
	for i := 1; i < template.Scale; i++ {
		if i <= len(m.Replicas) {
			replicas = append(replicas, m.Replicas[i-1])
			continue
		}
		c := &Deployment{ID: ChildID(d.ID, first.Service+"#"+strconv.Itoa(i)), Project: d.Project, Number: d.Number, Source: first.Source,
			Spec: template.Spec, Origin: template.Origin, Membership: template.Membership}
		c.Replica, c.RollbackOf, c.Artifact, c.Actor = i, first.ID, first.Artifact, template.Actor
		c.Stopped, c.TasksPending = template.Stopped, false
		replicas = append(replicas, c.ID)
		t.startChild(d, c)
	}
	m.Replicas = replicas
}

// carryOver adds the live child deployments of an unchanged service to d, so that they keep running. c is the child
// that would have replaced them; only its replica count and Mount.DiscardWrites are used.
func (t *tx) carryOver(d, c *Deployment, why eventCode) {
	m, live := d.Member(c.Service), t.state().ActiveOf(t.state().Project(d.Project)).Member(c.Service)
	m.Deployment, m.Replicas = live.Deployment, live.Replicas
	t.adoptDiscardWrites(*m, c)
	if before, after := 1+len(live.Replicas), max(c.Scale, 1); before != after {
		t.resize(d, c, t.state().Deployment(live.Deployment))
		t.event(d, "", eventServiceScaled, c.Service, strconv.Itoa(before), strconv.Itoa(after))
		return
	}
	t.event(d, "", why, c.Service)
}

// keepsRunning reports whether the parent deployment d can reuse a service's live child deployments instead of
// replacing them with c.
func (s *State) keepsRunning(d, c *Deployment) bool {
	live := s.Unchanged(c)
	return live != nil && live.Stopped == c.Stopped && !d.restarts(*d.Member(c.Service))
}

// Unchanged returns the live child deployment of c's service if c would run the same image and settings, and otherwise
// nil. The replica count may differ. It also returns nil if c must pull its image before the two can be compared.
func (s *State) Unchanged(c *Deployment) *Deployment {
	live := s.ActiveFor(c)
	switch {
	case live == nil || c.Preview || c.OneShot || live.Input != c.Input || !maps.Equal(live.Connections, c.Connections) || !live.Scheduling.equal(c.Scheduling):
		return nil
	case s.Has(feature.SourceFolders) && changesDiscardWrites(live, c):
		return nil
	case live.Scale != c.Scale && s.checkScale(live, Replicas(max(c.Scale, 1))) != nil:
		// The live replica cannot be scaled to the new count, so it must be replaced.
		return nil
	case c.Source.Image == nil: // built from source: the same Input means the same image
		return live
	case c.Artifact == nil && s.PinnedImage(c) != nil:
		if live.SameImage(s.PinnedImage(c)) {
			return live
		}
	case c.Artifact == nil && c.Source.Image.Pull != PullAlways, c.SameImage(live):
		return live
	}
	return nil
}

// SameImage reports whether two workloads are known to run the same image.
func (d *Deployment) SameImage(other *Deployment) bool {
	if d.Artifact == nil || d.Artifact.Image == nil || other.Artifact == nil || other.Artifact.Image == nil {
		return false
	}
	x, y := d.Artifact.Image, other.Artifact.Image
	return x.ID == y.ID || x.Identity != "" && x.Identity == y.Identity || x.Reference != "" && x.Reference == y.Reference
}

// restarts reports whether d must replace the service m even if it is unchanged. That is the case if d is a restart of
// m, or if d replaces a long-running dependency of m that has Dependency.Restart set.
func (d *Deployment) restarts(m Member) bool {
	return d.Operation == OperationRestart && d.Update(m.Name) != nil || slices.ContainsFunc(m.DependsOn, func(dep Dependency) bool {
		other := d.Member(dep.Service)
		return dep.Restart && !other.OneShot && d.Replaces(*other)
	})
}

// Replaces reports whether d created the member's first child, rather than reusing it from an earlier deployment.
func (d *Deployment) Replaces(m Member) bool { return m.Deployment == ChildID(d.ID, m.Name) }

// children returns the child deployments that d created, in start order.
func (s *State) children(d *Deployment) (out []*Deployment) {
	for _, m := range StartOrder(d.Members) {
		out = append(out, slices.DeleteFunc(s.replicas(m), func(c *Deployment) bool { return c.Parent != d.ID })...)
	}
	return out
}
