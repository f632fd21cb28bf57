package fsm

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
	"kontiki/systemtest/released"
)

// These tests apply logs with this version and with each released one, at the levels that the released one supports. After every
// entry both must have the same state, results and snapshot, byte for byte, because a cluster can have nodes of both. Go runs a
// package's tests in the order of its file names, so the logs that the other tests have applied are compared here too.

var exhaustive = os.Getenv("KONTIKI_FAULTS") == "all"

type logEntry struct {
	index, term uint64
	entry       []byte
}

// recorded is the log of a test's machine.
type recorded struct {
	test    string
	entries []logEntry
	size    int // total size of the entries in bytes
}

// Only the beginning of a test that creates many machines or large states is recorded.
const (
	mostRecorded = 2        // machines of one test
	mostLogged   = 16 << 10 // bytes of each one's log
)

var (
	allLogs []*recorded
	ofTest  = map[string]int{}
)

// newRecorded returns the log for a test's new machine, or nil if the test has reached its limit.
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

// both holds the two versions' state machines, which apply the same log.
type both struct {
	t        testing.TB
	version  released.Version
	f        *FSM
	old      *released.Machine
	accepted map[Kind]int
	refused  map[Kind]int
}

func newBoth(t testing.TB, v released.Version) *both {
	return &both{t: t, version: v, f: New(), old: v.Replay(t), accepted: map[Kind]int{}, refused: map[Kind]int{}}
}

// again starts a new log.
func (b *both) again() { b.f = New(); b.old.New() }

// apply applies an entry to both state machines and fails the test if they differ. what names the log.
func (b *both) apply(what string, e logEntry) []Result {
	b.t.Helper()
	results := b.f.Apply(e.index, e.term, e.entry)
	if now, old := b.old.OutcomeOf(b.f, EncodeResults(results)), b.old.Apply(e.index, e.term, e.entry); now != old {
		b.t.Fatalf("%s at level %d: after entry %d\n%sthis version has\n%+v\nversion %s has\n%+v\nthis version answers %s",
			what, b.f.Level(), e.index, described(e.entry), now, b.version.Name, old, answers(results))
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
		_ = decode(c.Body, &body) // an unreadable body is shown as empty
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

// replay applies a recorded log to two empty state machines and returns the number of entries applied. The cluster is created at
// level from, and the log cannot raise it above level to. Commands that level to does not have are left out.
func (b *both) replay(log *recorded, from, to Level) (applied int) {
	b.t.Helper()
	b.again()
	defer func() { b.old.HashOnly = false }()
	for i, e := range log.entries {
		if b.f.Halted() != nil {
			break
		}
		// Snapshots are slow to compare, so only `make faults` compares all of them here.
		b.old.HashOnly = !exhaustive && i%16 != 15 && i < len(log.entries)-1
		e.entry = withinLevels(e.entry, from, to)
		b.apply("the log of "+log.test, e)
		applied++
	}
	return applied
}

// raisesLevel reports whether the log has a command that raises the cluster's level.
func (r *recorded) raisesLevel() bool {
	return slices.ContainsFunc(r.entries, func(e logEntry) bool { return bytes.Contains(e.entry, []byte(ClusterLevel{}.Kind())) })
}

// withinLevels rewrites an entry for replay. It adds no entries, because commands refer to objects by log index.
func withinLevels(entry []byte, from, to Level) []byte {
	encoded, err := DecodeEntry(entry)
	if err != nil {
		return entry // both versions must reject it
	}
	var kept [][]byte
	changed := false
	for _, e := range encoded {
		c, _ := DecodeCommand(e) // an unreadable command has no kind, and is kept
		var raise ClusterLevel
		switch h, known := handlers[c.Kind]; {
		case known && (h.level > to || strings.HasPrefix(string(c.Kind), "test.")), c.Kind == raise.Kind() && to == Level1:
			changed = true
		case c.Kind == raise.Kind() && decode(c.Body, &raise) == nil && raise.Level > to:
			c.Body = encode(ClusterLevel{Level: to})
			kept, changed = append(kept, c.Encode()), true
		case c.Kind == ClusterInit{}.Kind() && from > Level1:
			next := Command{ID: "level after " + secret(c.ID), Kind: raise.Kind(), Time: c.Time, Body: encode(ClusterLevel{Level: from})}
			kept, changed = append(kept, e, next.Encode()), true
		default:
			kept = append(kept, e)
		}
	}
	if !changed {
		return entry
	}
	return EncodeEntry(kept)
}

// The logs of the package's other tests mean the same to the released versions, also when the cluster is at a higher or a lower
// level than the test chose. Without other tests, the logs are those of the golden scripts.
func TestTheReleasedVersionAppliesWhatTestsHaveSent(t *testing.T) {
	testtier.Slow(t)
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
	for _, v := range released.All {
		t.Run(v.Name, func(t *testing.T) {
			b, newest, entries := newBoth(t, v), Level(v.Level), 0
			for i, log := range allLogs {
				// A log runs once: as recorded if it chooses its level, and otherwise at one of the higher levels, in rotation.
				// `make faults` runs it in all of these ways.
				asRecorded := newest == Level1 || log.raisesLevel()
				if asRecorded || exhaustive {
					entries += b.replay(log, Level1, newest)
				}
				for level := Level2; level <= newest; level++ {
					if exhaustive || !asRecorded && level == Level2+Level(i)%(newest-1) {
						entries += b.replay(log, level, level)
					}
				}
			}
			t.Logf("%d logs, %d entries; %d kinds of commands were accepted and %d rejected", len(allLogs), entries, len(b.accepted), len(b.refused))
		})
	}
}
