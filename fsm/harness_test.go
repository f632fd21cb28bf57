package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
)

// machine drives a state machine as a Raft loop would, with IDs and times that are the same in every run.
type machine struct {
	t     testing.TB
	f     *FSM
	index uint64
	term  uint64
	serial
	dockerfile map[string]bool // deployments whose source builds an image
	log        *recorded       // records the entries; may be nil
}

// serial stamps commands: the n-th one has the ID "c<n>" and a time n seconds after second one million.
type serial struct{ n int }

func (s *serial) stamp(b Body) Command {
	s.n++
	return Command{ID: fmt.Sprintf("c%d", s.n), Kind: b.Kind(), Time: Time(1_000_000_000 + s.n*1000), Actor: "alice", Body: encode(b)}
}

func empty(t testing.TB) *machine { return &machine{t: t, f: New(), term: 1, log: newRecorded(t)} }

// three returns a machine with a cluster of the nodes n1, n2 and n3, created by n1.
func three(t testing.TB) *machine {
	m := empty(t)
	m.ok(initial())
	m.join("n2", "n3")
	return m
}

func initial() ClusterInit {
	return ClusterInit{ID: "cluster-1", Settings: DefaultSettings(), Node: node("n1"),
		Token: Token{ID: "t1", Name: "root", Role: "admin", Hash: []byte("hash of root")}}
}

func node(id string) Node {
	return Node{ID: id, ClusterAddr: id + ":7401", APIAddr: id + ":7400", IngressAddr: id + ":7480", Incarnation: "data of " + id}
}

func (m *machine) join(ids ...string) {
	m.t.Helper()
	for _, id := range ids {
		m.ok(JoinTokenCreate{ID: secret(id), ExpiresAt: 2_000_000_000})
		m.ok(NodeJoin{TokenID: secret(id), Node: node(id)})
	}
}

// secret, digest and nth derive identifiers from a short label.
func secret(label string) string { s := sha256.Sum256([]byte(label)); return hex.EncodeToString(s[:]) }

func digest(label string) string { return "sha256:" + secret(label) }

func nth(n int) string { return fmt.Sprintf("01ARZ3NDEKTSV4RRFFQ69G%04d", n) }

// send applies the commands as one entry.
func (m *machine) send(cmds ...Command) []Result {
	encoded := make([][]byte, len(cmds))
	for i, c := range cmds {
		encoded[i] = c.Encode()
	}
	m.index++
	entry := EncodeEntry(encoded)
	m.record(logEntry{m.index, m.term, entry})
	return m.f.Apply(m.index, m.term, entry)
}

// ok applies a command that must succeed.
func (m *machine) ok(b Body) Result {
	m.t.Helper()
	r := m.send(m.stamp(b))[0]
	if r.Err != nil {
		m.t.Fatalf("%s is refused: %s: %v", b.Kind(), r.Err.Code, r.Err)
	}
	return r
}

// refuse applies a command that must fail with the code and change no object.
func (m *machine) refuse(code errs.Code, b Body) *errs.Error {
	m.t.Helper()
	before := m.objects()
	r := m.send(m.stamp(b))[0]
	if got := errs.CodeOf(errOf(r)); got != code {
		m.t.Fatalf("%s %+v gives code %q (%v), want %q", b.Kind(), b, got, r.Err, code)
	}
	if m.objects() != before {
		m.t.Fatalf("%s %+v was refused and yet changed something", b.Kind(), b)
	}
	if r.Err.Message == "" || strings.Contains(r.Err.Message, "%!") {
		m.t.Fatalf("%s has the message %q", b.Kind(), r.Err.Message)
	}
	return r.Err
}

// settings returns the command that replaces the current settings.
func (m *machine) settings(s Settings) SettingsPut {
	return SettingsPut{From: m.state().Cluster().ModifyIndex, Settings: s}
}

func errOf(r Result) error {
	if r.Err == nil {
		return nil
	}
	return r.Err
}

// objects returns a digest of all objects, excluding audit records and stored results.
func (m *machine) objects() string {
	s := m.f.snapshot(m.index)
	s.client, s.node, s.audit = ring[remembered]{}, ring[remembered]{}, ring[Audit]{}
	return s.Hash()
}

func (m *machine) hash() string { return hashOf(m.f) }

func hashOf(f *FSM) string { return f.Snapshot().(*Snapshot).Hash() }

func (m *machine) state() *State { return m.f.State() }

func (m *machine) deployment(id string) *Deployment {
	m.t.Helper()
	d := m.state().Deployment(id)
	if d == nil {
		m.t.Fatalf("there is no deployment %s", id)
	}
	return d
}

// create queues deployment n, creating the project if needed.
func (m *machine) create(n int, project string) string {
	m.t.Helper()
	m.ok(creation(n, project))
	return nth(n)
}

func creation(n int, project string) DeploymentCreate {
	return DeploymentCreate{ID: nth(n), Project: project, Create: true, Spec: DefaultSpec(), Nodes: []string{"n1", "n2"},
		Source: Source{Type: SourceUpload, Digest: digest(nth(n)), Size: 100, Format: "tar.gz"}}
}

// start queues and starts a deployment, with n1 as the builder and n1 and n2 as targets.
func (m *machine) start(n int, project string) string {
	m.t.Helper()
	id := m.create(n, project)
	m.ok(DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n2", "n1"}})
	return id
}

// report returns a complete report for a node's pending step in the current phase.
func (m *machine) report(id, node string) StepReport {
	m.t.Helper()
	d := m.deployment(id)
	s := d.Step(d.Phase, node)
	if s == nil {
		m.t.Fatalf("node %s has no step in %s", node, d.Phase)
	}
	r := StepReport{Deployment: id, Phase: d.Phase, Attempt: s.Attempt, Node: node, Message: "done by " + node}
	fill(d, m.dockerfile[id], &r)
	return r
}

// fill adds the results that a completed step must report. dockerfile indicates whether the source has a Dockerfile.
func fill(d *Deployment, dockerfile bool, r *StepReport) {
	switch d.Phase {
	case PhasePullingSource:
		switch d.Source.Type {
		case SourceGit:
			r.Resolved = &Resolved{Commit: secret("commit of " + d.ID)[:40], Digest: digest("tree of " + d.ID), Size: 50, Format: "tar.zst"}
			r.Held = []Held{{Digest: r.Resolved.Digest, Size: 50, Nodes: []string{r.Node}}}
		case SourceImage:
			r.Resolved = &Resolved{ImageDigest: digest("manifest of " + d.ID)}
			r.Artifact = imageArtifact(d.ID)
			r.Artifact.Content, r.Artifact.Format = "", ""
			r.Artifact.Image.Reference = "registry.example.org/team/app@" + r.Resolved.ImageDigest
		}
	case PhaseBuilding:
		if dockerfile {
			r.Artifact = imageArtifact(d.ID)
			r.Held = []Held{{Digest: r.Artifact.Content, Size: 70, Nodes: []string{r.Node}}}
			break
		}
		r.Artifact = &Artifact{Content: digest("content"), Format: "tar.zst", Manifest: digest("manifest"), Files: 3, Bytes: 300}
		r.Held = []Held{{Digest: digest("content"), Size: 70, Nodes: []string{r.Node}}, {Digest: digest("manifest"), Size: 7, Nodes: []string{r.Node}}}
	case PhaseUpdatingRoutes:
		r.Instance = &Instance{Node: r.Node, Endpoint: "http://" + r.Node + ":80"}
		if d.IsImage() {
			r.Instance.Container = "container of " + d.ID
		}
	}
}

// until reports steps done until the deployment is in the phase.
func (m *machine) until(id string, phase Phase) {
	m.t.Helper()
	for d := m.deployment(id); d.Phase != phase; d = m.deployment(id) {
		if d.Status != StatusRunning {
			m.t.Fatalf("deployment %s is %s in %s on its way to %s", id, d.Status, d.Phase, phase)
		}
		for _, s := range d.Steps {
			if s.Phase == d.Phase && s.State == StepPending {
				m.ok(m.report(id, s.Node))
				break
			}
		}
	}
}

// activate runs a new deployment of the project until it is live.
func (m *machine) activate(n int, project string) string {
	m.t.Helper()
	id := m.start(n, project)
	m.until(id, PhaseActive)
	return id
}

func snapshotBytes(t testing.TB, f *FSM) []byte {
	t.Helper()
	var b bytes.Buffer
	n, err := f.Snapshot().WriteTo(&b)
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("snapshot: %d bytes, said to be %d, %v", b.Len(), n, err)
	}
	return b.Bytes()
}

func ids[T any](seq func(yield func(*T) bool), id func(*T) string) string {
	var out []string
	for o := range seq {
		out = append(out, id(o))
	}
	return strings.Join(out, " ")
}

// box returns a value sealed under the key k1.
func box(value string) Sealed { return Sealed{Key: "k1", Box: []byte("sealed " + value)} }

func credential(name string, kind CredentialKind, server string) CredentialSet {
	return CredentialSet{Name: name, Type: kind, Server: server, Username: "robot", Secret: box(name)}
}

// imageArtifact returns the result of a Dockerfile build: an image saved as a blob.
func imageArtifact(id string) *Artifact {
	return &Artifact{Kind: ArtifactImage, Content: digest("image of " + id), Format: FormatImage, Bytes: 500,
		Image: &ImageRef{ID: digest("configuration of " + id), Bytes: 500}}
}

// ofGit returns the command that queues deployment n from a repository. ofImage does the same for an image.
func ofGit(n int, project string) DeploymentCreate {
	b := creation(n, project)
	b.Nodes, b.Requested = nil, []byte("{}")
	b.Source = Source{Type: SourceGit, Git: &Git{URL: "https://git.example.org/team/app.git", Ref: "main"}}
	return b
}

func ofImage(n int, project string) DeploymentCreate {
	b := creation(n, project)
	b.Nodes = nil
	b.Source = Source{Type: SourceImage, Image: &Image{Reference: "registry.example.org/team/app:1"}}
	return b
}

// engines gives the nodes a Docker engine.
func (m *machine) engines(nodes ...string) {
	m.t.Helper()
	for _, n := range nodes {
		m.ok(NodeUpdate{ID: n, APIAddr: n + ":7400", IngressAddr: n + ":7480", Engine: EngineDocker, Incarnation: "data of " + n})
	}
}

// docked returns a machine whose three nodes have Docker.
func docked(t testing.TB) *machine {
	m := three(t)
	m.engines("n1", "n2", "n3")
	return m
}

// begin queues and starts a deployment, with n1 as the builder.
func (m *machine) begin(b DeploymentCreate, targets ...string) string {
	m.t.Helper()
	m.ok(b)
	m.ok(DeploymentStart{ID: b.ID, Builder: "n1", Targets: targets})
	return b.ID
}

// serve runs a deployment until it is live.
func (m *machine) serve(b DeploymentCreate, targets ...string) string {
	m.t.Helper()
	id := m.begin(b, targets...)
	m.until(id, PhaseActive)
	return id
}

// orders lists a node's pending repairs.
func (m *machine) orders(node string) string {
	return ids(m.state().PendingRepairs(node), func(r *Repair) string { return string(r.Kind) + ":" + short(r.Deployment) })
}

// finishRepairs completes a node's pending repairs.
func (m *machine) finishRepairs(node string) {
	m.t.Helper()
	for _, r := range collect(m.state().PendingRepairs(node)) {
		m.ok(RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt})
	}
}

// lastEvent returns the newest message in a deployment's timeline.
func (m *machine) lastEvent(id string) string {
	m.t.Helper()
	e := m.deployment(id).Events
	return e[len(e)-1].Message
}
