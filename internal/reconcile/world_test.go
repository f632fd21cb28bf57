package reconcile

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// world is a real state machine that tests set up with real commands.
type world struct {
	t         testing.TB
	f         *fsmtest.Log
	images    map[string]bool   // uploads and clones that have a Dockerfile, by name
	web       bool              // containers have a port, and images declare no volumes
	rollbacks int               // rollbacks that plans have ordered
	named     map[string]string // IDs and digests → the names tests use
}

// newWorld makes a cluster of the named nodes, all of them ready.
func newWorld(t testing.TB, settings fsm.Settings, nodes ...string) *world {
	t.Helper()
	members := make([]fsm.Node, len(nodes))
	for i, n := range nodes {
		members[i] = member(n)
	}
	w := &world{t: t, f: fsmtest.New(t, settings, members...), named: map[string]string{}, images: map[string]bool{}}
	for _, n := range nodes[1:] {
		w.must(fsm.NodeStatus{ID: n, State: fsm.NodeReady, Reason: "in contact"})
	}
	return w
}

func member(id string) fsm.Node {
	return fsm.Node{ID: id, ClusterAddr: id, APIAddr: id, IngressAddr: id, Incarnation: id}
}

func hash(name string) string { s := sha256.Sum256([]byte(name)); return hex.EncodeToString(s[:]) }

// id returns the deployment ID for a name such as d7.
func (w *world) id(name string) string {
	var n int
	_, _ = fmt.Sscanf(name, "d%d", &n) // a name without a number is number 0
	id := fmt.Sprintf("01ARZ3NDEKTSV4RRFF%08d", n)
	if n < 10_000 {
		id = fmt.Sprintf("01ARZ3NDEKTSV4RRFFQ69G%04d", n)
	}
	w.named[id] = name
	return id
}

func (w *world) digest(name string) string {
	d := "sha256:" + hash(name)
	w.named[d] = name
	return d
}

func (w *world) try(b fsm.Body) error {
	cmd := fsm.NewCommand(b, "test")
	cmd.Time += fsm.Time(w.f.Applied()) // no two commands have the same time
	if r := w.f.Append(cmd)[0]; r.Err != nil {
		return r.Err
	}
	return nil
}

func (w *world) must(b fsm.Body) {
	w.t.Helper()
	if err := w.try(b); err != nil {
		w.t.Fatalf("%s %+v: %v", b.Kind(), b, err)
	}
}

func (w *world) deployment(name string) *fsm.Deployment {
	w.t.Helper()
	d := w.f.State().Deployment(w.id(name))
	if d == nil {
		w.t.Fatalf("there is no deployment %s", name)
	}
	return d
}

// create queues a deployment whose archive the given nodes hold.
func (w *world) create(name, project string, replicas fsm.Replicas, held ...string) {
	w.t.Helper()
	b := w.creation(name, project, replicas)
	b.Nodes = held
	b.Source = fsm.Source{Type: fsm.SourceUpload, Digest: w.digest(name + ".tar"), Size: 10, Format: "tar"}
	w.must(b)
}

// creation returns the fields of a DeploymentCreate that all sources share.
func (w *world) creation(name, project string, replicas fsm.Replicas) fsm.DeploymentCreate {
	spec := fsm.DefaultSpec()
	spec.Replicas = replicas
	return fsm.DeploymentCreate{ID: w.id(name), Project: project, Create: true, Spec: spec}
}

// report reports a node's step in the current phase, as done if failure is nil.
func (w *world) report(name, node string, failure *fsm.Failure) error {
	d := w.deployment(name)
	step := d.Step(d.Phase, node)
	if step == nil {
		return fmt.Errorf("%s has no step of %s in %s", node, name, d.Phase)
	}
	r := fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: step.Attempt, Node: node, Failure: failure}
	if failure == nil {
		w.fill(name, d, &r)
	}
	return w.try(r)
}

// fill adds the results that a completed step must report.
func (w *world) fill(name string, d *fsm.Deployment, r *fsm.StepReport) {
	image := w.images[name] || d.Source.Type == fsm.SourceImage
	switch {
	case d.RoleIn(d.Phase) == fsm.RoleTarget:
		r.Instance = &fsm.Instance{Node: r.Node}
		if d.IsImage() {
			r.Instance.Container = hash(r.Node + name)
		}
		if w.web {
			r.Instance.Endpoint = "http://127.0.0.1:4711"
		}
	case d.Phase == fsm.PhasePullingSource && d.Source.Type == fsm.SourceGit:
		r.Resolved = &fsm.Resolved{Commit: hash(name)[:40], Digest: w.digest(name + ".tar"), Size: 10, Format: "tar"}
		r.Held = []fsm.Held{{Digest: r.Resolved.Digest, Size: 10, Nodes: []string{r.Node}}}
	case d.Phase == fsm.PhasePullingSource && d.Source.Type != fsm.SourceImage:
	case image:
		saved := w.digest(name + ".image")
		r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Content: saved, Format: fsm.FormatImage, Image: &fsm.ImageRef{ID: w.digest(name + ".config"), Platforms: []string{"linux/amd64"}}}
		if w.web {
			r.Artifact.Image.Declares = fsm.Declared(nil)
		}
		r.Held = []fsm.Held{{Digest: saved, Size: 1, Nodes: []string{r.Node}}}
	default:
		r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: d.Source.Digest, Format: "tar", Manifest: w.digest(name + ".manifest"), Files: 1, Bytes: 1}
		r.Held = []fsm.Held{{Digest: r.Artifact.Manifest, Size: 1, Nodes: []string{r.Node}}}
	}
}

// until reports pending steps as done until the deployment reaches the phase or nothing is pending.
func (w *world) until(name string, phase fsm.Phase) {
	w.t.Helper()
	for d := w.deployment(name); d.Phase != phase; d = w.deployment(name) {
		if d.Status != fsm.StatusRunning {
			w.t.Fatalf("%s is %s in %s, on its way to %s", name, d.Status, d.Phase, phase)
		}
		i := slices.IndexFunc(d.Steps, func(s fsm.Step) bool { return s.Phase == d.Phase && s.State == fsm.StepPending })
		if i < 0 {
			return
		}
		if err := w.report(name, d.Steps[i].Node, nil); err != nil {
			w.t.Fatal(err)
		}
	}
}
