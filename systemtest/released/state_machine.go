package released

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"encoding/hex"
	"io"
	"os/exec"
	"syscall"
	"testing"
)

// Machine runs a released version's state machine in a separate process, which exits when the test ends.
type Machine struct {
	// HashOnly omits the snapshot digest from subsequent outcomes, which halves the time needed to compute each
	// outcome.
	HashOnly bool

	t    testing.TB
	out  *gob.Encoder
	in   *gob.Decoder
	said *bytes.Buffer // the process's standard error; read only after the process has failed
}

// Outcome summarizes a state machine after an entry. State machines that agree have equal outcomes.
type Outcome struct {
	Applied  uint64
	Hash     string // the state hash
	Results  string // the digest of fsm.EncodeResults
	Halted   string // why the state machine halted; "" if it is still running
	Snapshot string // the digest of the whole snapshot
}

// request is an operation sent to the replay program; see replay/main.go.
type request struct {
	New         bool
	Restore     []byte
	Index, Term uint64
	Entry       []byte
	HashOnly    bool
}

// Replay starts the version's state machine with an empty state.
func (v Version) Replay(t testing.TB) *Machine {
	t.Helper()
	cmd := exec.Command(v.replayer(t))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	m := &Machine{t: t, said: &bytes.Buffer{}}
	cmd.Stderr = m.said
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start the released state machine: %v", err)
	}
	t.Cleanup(func() {
		_ = stdin.Close() // makes the process exit
		if err := cmd.Wait(); err != nil {
			t.Errorf("the released state machine: %v\n%s", err, m.said)
		}
	})
	m.out, m.in = gob.NewEncoder(stdin), gob.NewDecoder(stdout)
	return m
}

// New resets the state machine to an empty state.
func (m *Machine) New() Outcome { m.t.Helper(); return m.ask(request{New: true}) }

// Restore loads a snapshot.
func (m *Machine) Restore(snapshot []byte) Outcome {
	m.t.Helper()
	return m.ask(request{Restore: snapshot})
}

// Apply applies a log entry.
func (m *Machine) Apply(index, term uint64, entry []byte) Outcome {
	m.t.Helper()
	return m.ask(request{Index: index, Term: term, Entry: entry})
}

func (m *Machine) ask(q request) (o Outcome) {
	m.t.Helper()
	q.HashOnly = m.HashOnly
	if err := m.out.Encode(q); err != nil {
		m.t.Fatalf("send a request to the released state machine: %v", err)
	}
	if err := m.in.Decode(&o); err != nil {
		m.t.Fatalf("read the response of the released state machine: %v", err)
	}
	return o
}

// OutcomeOf returns the outcome of an entry for a state machine of this version, to compare with m's. results is the output of
// fsm.EncodeResults.
func (m *Machine) OutcomeOf(f StateMachine, results []byte) Outcome {
	snapshot := f.Snapshot()
	o := Outcome{Applied: f.Applied(), Hash: snapshot.(interface{ Hash() string }).Hash(), Results: sum(results)}
	if err := f.Halted(); err != nil {
		o.Halted = err.Error()
		return o
	}
	if m.HashOnly {
		return o
	}
	all := sha256.New()
	_, _ = snapshot.WriteTo(all) // fails only if the state machine has halted
	o.Snapshot = hex.EncodeToString(all.Sum(nil))
	return o
}

// StateMachine is the part of a state machine that OutcomeOf needs.
type StateMachine interface {
	Applied() uint64
	Halted() error
	Snapshot() io.WriterTo
}

func sum(b []byte) string { s := sha256.Sum256(b); return hex.EncodeToString(s[:]) }
