package fsm

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// The commit that a repository resolves to is recorded. From then on, it is treated like an upload.
func TestGitIsResolved(t *testing.T) {
	m := three(t)
	id := m.begin(ofGit(1, "blog"), "n1", "n2")
	before := m.deployment(id)
	r := m.report(id, "n1")
	m.ok(r)
	d := m.deployment(id)
	if d.Phase != PhaseBuilding || d.Source.Git.Commit != r.Resolved.Commit || d.Source.Digest != r.Resolved.Digest || d.Source.Size != 50 || d.Source.Format != "tar.zst" {
		t.Errorf("the source is %+v of %+v", d.Source, d.Source.Git)
	}
	if before.Source.Git.Commit != "" || held(m.state().Blob(r.Resolved.Digest)) != "n1" {
		t.Error("the view of before has changed, or nobody is known to hold the tree")
	}
	m.until(id, PhaseActive)
	if d := m.deployment(id); d.Artifact.Kind != ArtifactStatic || d.Spec.Replicas != ReplicasAll || d.IsImage() {
		t.Errorf("it is %+v with %s replicas", d.Artifact, must(d.Spec.Replicas.MarshalJSON()))
	}
}

func must(b []byte, _ error) string { return string(b) }

// An image is pulled and needs no building; its digest is recorded.
func TestImageIsPulled(t *testing.T) {
	m := docked(t)
	id := m.begin(ofImage(1, "blog"), "n1", "n2", "n3")
	m.ok(m.report(id, "n1"))
	d := m.deployment(id)
	if d.Phase != PhaseCopyingFiles || d.Source.Image.Digest != digest("manifest of "+id) || !d.IsImage() || d.Artifact.Image.ID == "" {
		t.Errorf("it is in %s: %+v", d.Phase, d.Source.Image)
	}
	if d.Step(PhaseBuilding, "").State != StepSkipped || d.Spec.Replicas != 1 || !slices.Equal(d.Targets, []string{"n1"}) {
		t.Errorf("targets %v, steps %s", d.Targets, steps(d))
	}
	m.until(id, PhaseActive)
	d = m.deployment(id)
	if d.Step(PhaseCreatingSymlinks, "").State != StepSkipped || len(d.Instances) != 1 || d.Instances[0].Container == "" {
		t.Errorf("instances %+v, steps %s", d.Instances, steps(d))
	}
}

// A report must be consistent with its phase, its source and itself.
func TestInvalidReports(t *testing.T) {
	m := docked(t)
	git, image, upload := m.begin(ofGit(1, "a"), "n1"), m.begin(ofImage(2, "b"), "n1"), m.begin(creation(3, "c"), "n1")
	built := m.begin(ofGit(4, "d"), "n1")
	m.until(built, PhaseBuilding)
	copied := m.begin(ofGit(5, "e"), "n1")
	m.dockerfile = map[string]bool{built: true, copied: true}
	m.until(copied, PhaseCopyingFiles)
	spec := DefaultSpec()
	for name, c := range map[string]struct {
		id     string
		change func(*StepReport)
	}{
		"git that is not resolved":      {git, func(r *StepReport) { r.Resolved = nil }},
		"a commit that is none":         {git, func(r *StepReport) { r.Resolved.Commit = "main" }},
		"a tree that is none":           {git, func(r *StepReport) { r.Resolved.Digest = "x" }},
		"a tree without a format":       {git, func(r *StepReport) { r.Resolved.Format = "" }},
		"git with an image's digest":    {git, func(r *StepReport) { r.Resolved.ImageDigest = digest("x") }},
		"an artifact of pulled git":     {git, func(r *StepReport) { r.Artifact = imageArtifact("x") }},
		"a spec of pulled git":          {git, func(r *StepReport) { r.Spec = &spec }},
		"an image without an artifact":  {image, func(r *StepReport) { r.Artifact = nil }},
		"an image with a commit":        {image, func(r *StepReport) { r.Resolved.Commit = secret("x")[:40] }},
		"an image's digest that's none": {image, func(r *StepReport) { r.Resolved.ImageDigest = "x" }},
		"an image that is a site": {image, func(r *StepReport) {
			r.Artifact = &Artifact{Kind: ArtifactStatic, Content: digest("x"), Manifest: digest("y")}
		}},
		"an upload that is resolved":  {upload, func(r *StepReport) { r.Resolved = &Resolved{} }},
		"a kind that is none":         {built, func(r *StepReport) { r.Artifact.Kind = "letter" }},
		"an image without an ID":      {built, func(r *StepReport) { r.Artifact.Image = nil }},
		"an image's ID that is none":  {built, func(r *StepReport) { r.Artifact.Image = &ImageRef{ID: "x"} }},
		"an image with a manifest":    {built, func(r *StepReport) { r.Artifact.Manifest = digest("x") }},
		"an image of another format":  {built, func(r *StepReport) { r.Artifact.Format = "tar" }},
		"a format of nothing":         {built, func(r *StepReport) { r.Artifact.Content = "" }},
		"a reference that may change": {built, func(r *StepReport) { r.Artifact.Image.Reference = "app:1" }},
		"a site with an image":        {built, func(r *StepReport) { r.Artifact.Kind, r.Artifact.Manifest = ArtifactStatic, digest("x") }},
		"a site without a manifest":   {built, func(r *StepReport) { r.Artifact = &Artifact{Kind: ArtifactStatic, Content: digest("x")} }},
		"a negative size":             {built, func(r *StepReport) { r.Artifact.Bytes = -1 }},
		"built and resolved": {built, func(r *StepReport) {
			r.Resolved = &Resolved{Commit: secret("x")[:40], Digest: digest("x"), Format: "tar"}
		}},
		"failed with a spec": {built, func(r *StepReport) { r.Artifact, r.Spec, r.Failure = nil, &spec, &Failure{Message: "no"} }},
		"copied and built":   {copied, func(r *StepReport) { r.Artifact = imageArtifact("x") }},
		"copied with a spec": {copied, func(r *StepReport) { r.Spec = &spec }},
	} {
		t.Run(name, func(t *testing.T) {
			r := m.report(c.id, "n1")
			c.change(&r)
			m.refuse(errs.BadCommand, r)
		})
	}
}

// Versions that predate image support do not report the kind of an artifact.
func TestArtifactWithoutAKindIsASite(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	m.until(id, PhaseBuilding)
	r := m.report(id, "n1")
	r.Artifact.Kind = ""
	m.ok(r)
	if d := m.deployment(id); d.Artifact.Kind != ArtifactStatic || d.Spec.Replicas != ReplicasAll {
		t.Errorf("it is %+v", d.Artifact)
	}
}

// The project file's spec, which includes the requested options, replaces the requested spec. The deployment's
// variables take precedence over the file's.
func TestSpecOfTheTree(t *testing.T) {
	m := docked(t)
	b := ofGit(1, "blog")
	b.Spec.Env = map[string]Sealed{"A": box("own"), "B": box("own")}
	m.dockerfile = map[string]bool{b.ID: true}
	id := m.begin(b, "n1", "n2", "n3")
	m.until(id, PhaseBuilding)
	r := m.report(id, "n1")
	spec := DefaultSpec()
	spec.Replicas, spec.Container.Port, spec.Domains = 2, 8080, []string{"b.org", "a.org"}
	spec.Env = map[string]Sealed{"B": box("file"), "C": box("file")}
	r.Spec = &spec
	m.ok(r)
	d := m.deployment(id)
	if d.Spec.Replicas != 2 || d.Spec.Container.Port != 8080 || !slices.Equal(d.Targets, []string{"n1", "n2"}) || d.Phase != PhaseCopyingFiles {
		t.Errorf("it is %+v on %v", d.Spec, d.Targets)
	}
	if !d.Spec.Env["B"].equal(box("own")) || !slices.Equal(names(d.Spec.Env), []string{"A", "B", "C"}) {
		t.Errorf("the environment is %+v", d.Spec.Env)
	}
	if m.state().Project("blog").Domains != nil {
		t.Error("the project has the domains before the switch")
	}
	m.until(id, PhaseActive)
	if p := m.state().Project("blog"); !slices.Equal(p.Domains, []string{"a.org", "b.org"}) || m.state().ProjectByDomain("b.org") != p {
		t.Errorf("the domains are %v", p.Domains)
	}
}

// An invalid project file fails the deployment with the validation error. It is a user error, so a retry would not
// help.
func TestBadSpecOfTheTree(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*Spec)
		preview bool
		field   string
	}{
		"nonsense":                  {change: func(s *Spec) { s.Container.Port = 99999 }},
		"another's domain":          {change: func(s *Spec) { s.Domains = []string{"taken.org"} }},
		"a preview with volumes":    {change: volumeAt("/data"), preview: true},
		"several with one volume":   {change: func(s *Spec) { volumeAt("/data")(s); s.Replicas = 3 }},
		"a domain of the cluster's": {change: func(s *Spec) { s.Domains = []string{"x.kontiki.localhost"} }},
	} {
		t.Run(name, func(t *testing.T) {
			m := docked(t)
			m.ok(ProjectCreate{Name: "other", Domains: []string{"taken.org"}})
			b := ofGit(1, "blog")
			b.Preview = c.preview
			m.dockerfile = map[string]bool{b.ID: true}
			id := m.begin(b, "n1")
			m.until(id, PhaseBuilding)
			r := m.report(id, "n1")
			spec := DefaultSpec()
			c.change(&spec)
			r.Spec = &spec
			m.ok(r)
			d := m.deployment(id)
			if d.Status != StatusFailed || d.Failure == nil || d.Failure.Phase != PhaseBuilding || d.Failure.Hint == "" || d.Failure.Transient || m.orders("n1") != "cleanup:1" {
				t.Errorf("it is %s: %+v, and n1 is ordered %q", d.Status, d.Failure, m.orders("n1"))
			}
		})
	}
}

// Targets are chosen once the artifact is known to be an image: the nodes that serve the project, or else the builder,
// and always nodes with an engine.
func TestTargetsOfAnImage(t *testing.T) {
	for name, c := range map[string]struct {
		engines, targets, serve []string
		away                    string
		replicas                Replicas
		want                    string
	}{
		"the builder":             {engines: []string{"n1", "n2", "n3"}, targets: []string{"n1", "n2", "n3"}, want: "n1"},
		"where it serves now":     {engines: []string{"n1", "n2", "n3"}, targets: []string{"n1", "n2", "n3"}, serve: []string{"n3"}, want: "n3"},
		"by ID":                   {engines: []string{"n2", "n3"}, targets: []string{"n2", "n3"}, want: "n2"},
		"two":                     {engines: []string{"n1", "n2", "n3"}, targets: []string{"n1", "n2", "n3"}, replicas: 2, serve: []string{"n3"}, want: "n1 n3"},
		"all that have an engine": {engines: []string{"n1", "n3"}, targets: []string{"n1", "n2", "n3"}, replicas: ReplicasAll, want: "n1 n3"},
		"others than were chosen": {engines: []string{"n3"}, targets: []string{"n1", "n2"}, want: "n3"},
		"others that are there":   {engines: []string{"n2", "n3"}, targets: []string{"n1"}, away: "n2", want: "n3"},
		"as many as there are":    {engines: []string{"n2", "n3"}, targets: []string{"n1", "n2"}, replicas: 5, want: "n2 n3"},
	} {
		t.Run(name, func(t *testing.T) {
			m := three(t)
			for _, n := range []string{"n2", "n3"} {
				m.ok(NodeStatus{ID: n, State: NodeReady, Reason: "test"})
			}
			m.engines(c.engines...)
			if c.away != "" {
				m.ok(NodeStatus{ID: c.away, State: NodeAway, Reason: "test"})
			}
			if c.serve != nil {
				m.serve(ofImage(1, "blog"), c.serve...)
			}
			b := ofGit(2, "blog")
			b.Spec.Replicas = c.replicas
			m.dockerfile = map[string]bool{b.ID: true}
			id := m.begin(b, c.targets...)
			m.until(id, PhaseCopyingFiles)
			if got := strings.Join(m.deployment(id).Targets, " "); got != c.want {
				t.Errorf("it runs on %s, want %s", got, c.want)
			}
		})
	}
}

// Without an engine an image cannot run; the failure names the nodes.
func TestImageWithoutAnEngine(t *testing.T) {
	m := three(t)
	b := ofGit(1, "blog")
	m.dockerfile = map[string]bool{b.ID: true}
	id := m.begin(b, "n1", "n2")
	m.until(id, PhaseBuilding)
	m.ok(m.report(id, "n1"))
	d := m.deployment(id)
	if d.Status != StatusFailed || d.Failure.Code != errs.NoEngine || !strings.Contains(d.Failure.Message, "n1, n2") || d.Failure.Hint == "" {
		t.Errorf("it is %s: %+v", d.Status, d.Failure)
	}
	m.engines("n1") // a rollback also fails once the engine is gone
	m.serve(ofImage(2, "shop"), "n1")
	m.serve(ofImage(3, "shop"), "n1")
	m.ok(NodeUpdate{ID: "n1", Engine: EngineEmbedded, Incarnation: "data of n1"})
	m.ok(DeploymentRollback{ID: nth(4), Project: "shop"})
	m.ok(DeploymentStart{ID: nth(4), Builder: "n1", Targets: []string{"n1"}})
	if d := m.deployment(nth(4)); d.Status != StatusFailed || d.Failure.Code != errs.NoEngine {
		t.Errorf("it is %s: %+v", d.Status, d.Failure)
	}
}
