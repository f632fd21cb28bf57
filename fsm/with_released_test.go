package fsm

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/systemtest/released"
)

// These tests apply logs with this version and with the released one, which is of Level1. After every entry both must have the
// same state and the same answers, in the same bytes: a cluster has nodes of both. Go runs the tests of a package in the order
// of its files' names, so what the others have sent to their machines is compared here too.

type logEntry struct {
	index, term uint64
	entry       []byte
}

// recorded is the log of a test's machine.
type recorded struct {
	test    string
	entries []logEntry
	size    int // bytes of them
}

// A test that makes many machines, or large states, is recorded only at its beginning.
const (
	mostRecorded = 2        // machines of one test
	mostLogged   = 16 << 10 // bytes of each one's log
)

var (
	allLogs []*recorded
	ofTest  = map[string]int{}
)

// newRecorded gives the log of a test's new machine, nil when enough is known of that test.
func newRecorded(t testing.TB) *recorded {
	if ofTest[t.Name()]++; ofTest[t.Name()] > mostRecorded {
		return nil
	}
	r := &recorded{test: t.Name()}
	allLogs = append(allLogs, r)
	return r
}

func (m *machine) record(e logEntry) {
	if m.log != nil && m.log.size < mostLogged {
		m.log.entries = append(m.log.entries, e)
		m.log.size += len(e.entry)
	}
}

// both are the two versions' state machines with the same log.
type both struct {
	t        testing.TB
	f        *FSM
	old      *released.Machine
	accepted map[Kind]int
	refused  map[Kind]int
}

func newBoth(t testing.TB) *both {
	return &both{t: t, f: New(), old: released.First.Replay(t), accepted: map[Kind]int{}, refused: map[Kind]int{}}
}

// again begins a new log.
func (b *both) again() { b.f = New(); b.old.New() }

// apply has both apply an entry and fails the test when they differ. what says which log it is.
func (b *both) apply(what string, e logEntry) []Result {
	b.t.Helper()
	results := b.f.Apply(e.index, e.term, e.entry)
	if now, old := released.Look(b.f, EncodeResults(results)), b.old.Apply(e.index, e.term, e.entry); now != old {
		b.t.Fatalf("%s: after entry %d\n%sthis version has\n%+v\ncommit %s has\n%+v\nthis version answers %s",
			what, e.index, described(e.entry), now, released.First.Commit, old, answers(results))
	}
	encoded, _ := DecodeEntry(e.entry) // an unreadable one has no commands
	for i, r := range results {
		if i >= len(encoded) {
			break
		}
		if c, err := DecodeCommand(encoded[i]); err == nil && r.Err == nil {
			b.accepted[c.Kind]++
		} else if err == nil {
			b.refused[c.Kind]++
		}
	}
	return results
}

func described(entry []byte) string {
	encoded, err := DecodeEntry(entry)
	if err != nil {
		return fmt.Sprintf("  %v\n", err)
	}
	var out strings.Builder
	for _, e := range encoded {
		c, err := DecodeCommand(e)
		var body any
		_ = decode(c.Body, &body) // what cannot be read is shown as nothing
		text := fmt.Sprint(body)
		fmt.Fprintf(&out, "  %s %s %s (%v)\n", c.Kind, c.ID, text[:min(len(text), 2000)], err)
	}
	return out.String()
}

func answers(results []Result) string {
	var out []string
	for _, r := range results {
		out = append(out, fmt.Sprintf("%+v", r.Err))
	}
	return strings.Join(out, "; ")
}

// comparable reports whether an entry means the same to a version of Level1: none that raises the level does, nor does one of a
// kind that a test has made.
func comparable(entry []byte) bool {
	encoded, _ := DecodeEntry(entry) // an unreadable one is refused by both
	for _, e := range encoded {
		c, err := DecodeCommand(e)
		if err == nil && (c.Kind == ClusterLevel{}.Kind() || strings.HasPrefix(string(c.Kind), "test.")) {
			return false
		}
	}
	return true
}

// What the package's tests have sent to their machines means the same to the released version. Without other tests these are
// the golden scripts.
func TestTheReleasedVersionAppliesWhatTestsHaveSent(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden scripts: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		m := empty(t)
		m.log = &recorded{test: file}
		(&script{machine: m}).run(string(text))
		allLogs = append(allLogs, m.log)
	}
	b := newBoth(t)
	entries := 0
	for _, log := range allLogs {
		b.again()
		for _, e := range log.entries {
			if !comparable(e.entry) || b.f.Halted() != nil {
				break
			}
			b.apply("the log of "+log.test, e)
			entries++
		}
	}
	t.Logf("%d logs with %d entries, %d kinds of commands were accepted and %d refused", len(allLogs), entries, len(b.accepted), len(b.refused))
}
