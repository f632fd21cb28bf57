package mirror

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// machine is a cluster's log. Its commands have the same IDs and times in every process.
type machine struct {
	t testing.TB
	*fsmtest.Log
	n int // commands so far
}

// newMachine returns a machine with a cluster of the nodes n1, n2 and n3.
func newMachine(t testing.TB) *machine {
	m := &machine{t: t, Log: fsmtest.Empty()}
	m.ok(fsmtest.Form(fsm.DefaultSettings(), member("n1"), member("n2"), member("n3"))...)
	return m
}

func member(id string) fsm.Node {
	return fsm.Node{ID: id, ClusterAddr: id + ":7401", APIAddr: id + ":7400", IngressAddr: id + ":7480", Incarnation: "data of " + id}
}

func secretOf(label string) string {
	s := sha256.Sum256([]byte(label))
	return hex.EncodeToString(s[:])
}

func digest(label string) string { return "sha256:" + secretOf(label) }

// nth is the ID of the n-th deployment.
func nth(n int) string { return fmt.Sprintf("01ARZ3NDEKTSV4RRFF%08d", n) }

// send applies commands as one entry.
func (m *machine) send(bodies ...fsm.Body) []fsm.Result {
	cmds := make([]fsm.Command, len(bodies))
	for i, b := range bodies {
		m.n++
		cmds[i] = fsm.NewCommand(b, "alice")
		cmds[i].ID, cmds[i].Time = fmt.Sprintf("c%d", m.n), fsm.Time(1_700_000_000_000+int64(m.n)*1000+7)
	}
	return m.Append(cmds...)
}

// ok applies each command in its own entry. All must succeed.
func (m *machine) ok(bodies ...fsm.Body) {
	m.t.Helper()
	for _, b := range bodies {
		if r := m.send(b)[0]; r.Err != nil {
			m.t.Fatalf("%s is refused: %s: %v", b.Kind(), r.Err.Code, r.Err)
		}
	}
}

// creation returns the command that queues deployment n and creates the project if needed.
func creation(n int, project string) fsm.DeploymentCreate {
	return fsm.DeploymentCreate{ID: nth(n), Project: project, Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1", "n2"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest(nth(n)), Size: 100, Format: "tar.gz"}}
}

// begin queues and starts a deployment, with n1 as the builder and n1 and n2 as targets.
func (m *machine) begin(n int, project string) (id string) {
	m.t.Helper()
	m.ok(creation(n, project), fsm.DeploymentStart{ID: nth(n), Builder: "n1", Targets: []string{"n1", "n2"}})
	return nth(n)
}

// step returns the report for a deployment's first pending step, or nil if there is none.
func (m *machine) step(id string) fsm.Body {
	d := m.State().Deployment(id)
	if d == nil || d.Status != fsm.StatusRunning {
		return nil
	}
	for _, s := range d.Steps {
		if s.Phase != d.Phase || s.State != fsm.StepPending {
			continue
		}
		r := fsm.StepReport{Deployment: id, Phase: d.Phase, Attempt: s.Attempt, Node: s.Node, Message: "done by " + s.Node,
			Metadata: map[string]string{"files": fmt.Sprint(m.n)}}
		switch d.Phase {
		case fsm.PhaseBuilding:
			r.Artifact = &fsm.Artifact{Content: digest("content"), Format: "tar.zst", Manifest: digest("manifest"), Files: 3, Bytes: 300}
			r.Held = []fsm.Held{{Digest: digest("content"), Size: 70, Nodes: []string{s.Node}}, {Digest: digest("manifest"), Size: 7, Nodes: []string{s.Node}}}
		case fsm.PhaseUpdatingRoutes:
			r.Instance = &fsm.Instance{Node: s.Node, Endpoint: "http://" + s.Node + ":80"}
		}
		return r
	}
	return nil
}

// deploy runs a new deployment to completion.
func (m *machine) deploy(n int, project string) (id string) {
	m.t.Helper()
	id = m.begin(n, project)
	for r := m.step(id); r != nil; r = m.step(id) {
		m.ok(r)
	}
	if got := m.State().Deployment(id).Status; got != fsm.StatusActive {
		m.t.Fatalf("deployment %s is %s", id, got)
	}
	return id
}

// fail fails a running deployment.
func (m *machine) fail(id string) {
	m.t.Helper()
	m.ok(fsm.DeploymentFail{ID: id, Phase: m.State().Deployment(id).Phase, Failure: fsm.Failure{Code: "unhealthy", Message: "it does not answer"}})
}
