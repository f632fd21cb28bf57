package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// checkResolved validates the resolved source in a pulling_source report.
func (b StepReport) checkResolved(d *Deployment) error {
	r := b.Resolved
	if r == nil {
		if b.Phase == PhasePullingSource && d.Source.Type == SourceGit && d.Source.Digest == "" {
			return errs.New(errs.BadCommand, "the builder's report is missing the repository's commit and archive")
		}
		return nil
	}
	ok := false
	switch d.Source.Type {
	case SourceGit:
		ok = ValidCommit(r.Commit) && ValidDigest(r.Digest) && r.Size >= 0 && r.Format != "" && len(r.Format) <= 32 && r.ImageDigest == ""
	case SourceImage:
		ok = *r == Resolved{ImageDigest: r.ImageDigest} && (r.ImageDigest == "" || ValidDigest(r.ImageDigest))
	}
	if !ok || b.Phase != PhasePullingSource {
		return errs.New(errs.BadCommand, "invalid build result in phase %s for a source of type %s: %+v", b.Phase, d.Source.Type, *r)
	}
	return nil
}

// checkArtifact rejects an artifact that targets could not deploy, or that is reported in the wrong phase.
func (b StepReport) checkArtifact(d *Deployment) error {
	ofImage := d.Source.Type == SourceImage
	from := PhaseBuilding
	if ofImage {
		from = PhasePullingSource
	}
	a := b.Artifact
	switch {
	case a == nil && ofImage && b.Phase == from:
		return errs.New(errs.BadCommand, "the builder's report is missing the image")
	case a == nil:
		return nil
	case b.Phase != from:
		return errs.New(errs.BadCommand, "invalid status report: phase %s does not produce a build artifact", b.Phase)
	case a.Bytes < 0 || a.Files < 0:
		return errs.New(errs.BadCommand, "invalid artifact: %d bytes, %d files", a.Bytes, a.Files)
	case a.Kind == ArtifactImage:
		return a.checkImage()
	case a.Kind != ArtifactStatic && a.Kind != "" || ofImage || a.Image != nil: // older versions, which support only static sites, leave Kind empty
		return errs.New(errs.BadCommand, "an artifact of kind %q cannot be built from a source of type %s", clip(string(a.Kind)), d.Source.Type)
	case !ValidDigest(a.Content) || !ValidDigest(a.Manifest):
		return errs.New(errs.BadCommand, "invalid build artifact: its content digest or manifest digest is missing or malformed")
	}
	return nil
}

func (a *Artifact) checkImage() error {
	switch {
	case a.Image == nil || !ValidDigest(a.Image.ID) || a.Image.Bytes < 0:
		return errs.New(errs.BadCommand, "the build result has no valid image ID")
	case a.Manifest != "" || a.Files != 0:
		return errs.New(errs.BadCommand, "an image artifact must not have a file manifest")
	case a.Image.Declares.check() != nil:
		return a.Image.Declares.check()
	case a.Content == "" && a.Format != "" || a.Content != "" && (!ValidDigest(a.Content) || a.Format != FormatImage):
		return errs.New(errs.BadCommand, "invalid saved image: digest %q, format %q", clip(a.Content), clip(a.Format))
	}
	if _, digest, found := strings.Cut(a.Image.Reference, "@"); a.Image.Reference != "" && (!found || !ValidDigest(digest) || !Printable(a.Image.Reference)) {
		return errs.New(errs.BadCommand, "the image reference %q is not pinned to a digest", clip(a.Image.Reference))
	}
	return nil
}

// learn records the builder's results in the deployment. It returns a user-facing error if the results prevent the
// deployment from continuing.
func (t *tx) learn(d *Deployment, b StepReport) *errs.Error {
	if b.Resolved != nil {
		d.resolve(*b.Resolved)
	}
	if b.Spec != nil {
		if err := t.learnSpec(d, *b.Spec, b.SetBy); err != nil {
			return errs.From(err)
		}
	}
	if b.Artifact == nil {
		return nil
	}
	a := *b.Artifact
	a.Kind = cmp.Or(a.Kind, ArtifactStatic)
	d.Artifact, d.NodeUsage = &a, nil
	return t.fixTargets(d)
}

// learnSpec records the spec that includes the source's project file. The deployment's own variables override the
// file's.
func (t *tx) learnSpec(d *Deployment, spec Spec, setBy SetBy) error {
	spec = t.state().ConfineToPreview(d.Project, spec).sorted()
	spec.Env, setBy = d.MergeFileEnv(spec.Env, setBy)
	if !t.has(feature.InheritedSettings) {
		setBy = nil
	}
	if err := cmp.Or(t.state().checkUnbuiltPreview(d.Project, d.Source, spec, d.Preview), setBy.check()); err != nil {
		return err
	}
	if err := spec.validateAt(t.level()); err != nil {
		return err
	}
	if _, err := t.domains(d.Project, spec.Domains); err != nil {
		return err
	}
	d.Spec, d.SetBy = spec, setBy
	return nil
}

// resolve records the resolved source. It modifies a copy of Source.Git or Source.Image, because other views of the state
// may share the original.
func (d *Deployment) resolve(r Resolved) {
	switch d.Source.Type {
	case SourceGit:
		g := *d.Source.Git
		g.Commit = r.Commit
		d.Source.Git, d.Source.Digest, d.Source.Size, d.Source.Format = &g, r.Digest, r.Size, r.Format
	case SourceImage:
		i := *d.Source.Image
		i.Digest = r.ImageDigest
		d.Source.Image = &i
	}
}

// fixTargets decides the deployment's replica count and final targets, once its artifact is known.
func (t *tx) fixTargets(d *Deployment) *errs.Error {
	if d.Artifact == nil {
		return nil
	}
	if err := d.Spec.checkPreview(d.Preview && !d.IsChild()); err != nil && t.has(feature.ProcfileServices) {
		return errs.From(err)
	}
	if err := d.checkTreeMounts(); err != nil {
		return err
	}
	if err := checkBeside(t.state().keptDatabases(d), d); err != nil {
		return err
	}
	t.isolate(d)
	t.state().keepScale(d) // must run first: whether the image's volumes are kept depends on the replica count
	if d.IsImage() && t.has(feature.ImageVolumes) {
		t.keepImageData(d)
	}
	if t.has(feature.Databases) {
		if err := cmp.Or(t.state().checkPostgresData(d), t.state().checkRetainedData(d)); err != nil {
			return err
		}
	}
	if err := t.state().checkPostgres(d); err != nil {
		return err
	}
	return t.state().FixTargets(d)
}

// FixTargets resolves the replica count of d and checks that some node can run it. Unless the leader will place d, it also
// narrows the targets to the nodes that will run it. d must have an artifact. It is modified, so it must not be an object
// that is stored in the state. Deployment plans call FixTargets to predict what Apply will decide.
func (s *State) FixTargets(d *Deployment) *errs.Error {
	if err := s.CheckHostRights(d); err != nil { // rollbacks also pass through here, so they cannot bypass this check
		return err
	}
	if err := cmp.Or(s.checkSharedBridge(d), s.checkFailoverOf(d)); err != nil {
		return err
	}
	if !d.IsChild() {
		if err := d.checkSnapshotHook([]Service{{Spec: d.Spec}}); err != nil {
			return err
		}
	}
	if s.keepScale(d); d.Spec.Replicas == ReplicasAuto {
		d.Spec.Replicas = d.DefaultReplicas()
	}
	if !d.IsImage() {
		d.Unplaced = false // a site runs on the targets that it started with
		return nil
	}
	fit, unfit := s.withEngine(d)
	if !d.Unplaced {
		s.rankTargets(d, fit)
	}
	// None of the targets has the deployment's volume data, because they were chosen before the volumes were known. Use
	// the nodes that have the data instead. If those are unavailable, the leader waits for them or fails the
	// deployment.
	if s.Parted(d, fit...) {
		have := s.VolumeNodes(d)
		fit = slices.DeleteFunc(slices.Clone(have), func(id string) bool { return !d.Artifact.Image.RunsOn(s.Node(id).Platform) })
		if len(fit) == 0 {
			return errs.New(errs.NoEngine, "the image is built for %s, but the project's volumes are on %s, which has a different platform", strings.Join(d.Artifact.Image.Platforms, ", "),
				strings.Join(have, ", ")).WithHint("build the image for that node's platform")
		}
	}
	if platforms := d.Artifact.Image.Platforms; len(fit) == 0 && slices.ContainsFunc(unfit, func(id string) bool { n := s.Node(id); return n != nil && n.HasDocker() }) {
		return errs.New(errs.NoEngine, "the image is built for %s, which is not supported by any of these nodes: %s", strings.Join(platforms, ", "), strings.Join(unfit, ", ")).
			WithHint("build the image for the nodes' platform, or add a node with the image's platform")
	}
	if len(fit) == 0 {
		return errs.New(errs.NoEngine, "the deployment requires Docker, but none of its nodes has Docker: %s", strings.Join(unfit, ", ")).
			WithHint("install Docker on one of those nodes and restart Kontiki there, or deploy a static site")
	}
	if d.Unplaced {
		return nil
	}
	if d.Spec.Replicas > 0 {
		fit = fit[:min(len(fit), int(d.Spec.Replicas))]
	}
	slices.Sort(fit)
	d.Targets = fit
	return nil
}

// withEngine returns the nodes that can run the deployment's containers. fit holds the targets that have a Docker
// engine. If there are too few, fit also includes other nodes, because the targets may have been chosen before it was
// known that the deployment needs an engine. unfit holds the targets that cannot run the deployment.
func (s *State) withEngine(d *Deployment) (fit, unfit []string) {
	for _, id := range d.Targets {
		if n := s.Node(id); n == nil || !n.Runs(d) {
			unfit = append(unfit, id)
			continue
		}
		fit = append(fit, id)
	}
	want := max(1, int(d.Spec.Replicas))
	for n := range s.Nodes() {
		if len(fit) < want && n.Runs(d) && n.TakesWork() && !slices.Contains(fit, n.ID) {
			fit = append(fit, n.ID)
		}
	}
	return fit, unfit
}
