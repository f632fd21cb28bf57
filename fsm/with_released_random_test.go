package fsm

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/systemtest/released"
)

// seedEnv names the variable that sets the random seed, to reproduce a run.
const seedEnv = "KONTIKI_SEED"

// Random logs mean the same to this version and the released ones, at every level that both support. They contain valid, stale,
// duplicate and malformed commands of every kind, also with fields of later levels. Each ends with a command of a later level,
// at which both versions halt with the same message.
func TestSystemReleasedVersionAppliesRandomLogs(t *testing.T) {
	testtier.Slow(t)
	seed, logs := rand.Uint64N(1<<32), 14
	if s := os.Getenv(seedEnv); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 32); err != nil {
			t.Fatalf("%s: %v", seedEnv, err)
		}
	}
	if os.Getenv("KONTIKI_FAULTS") == "all" {
		logs = 700
	}
	t.Logf("again with %s=%d", seedEnv, seed)
	first := busy(t).log
	for _, v := range released.All {
		t.Run(v.Name, func(t *testing.T) {
			b, newest := newBoth(t, v), Level(v.Level)
			for i := range logs {
				made := 0
				rapid.Custom(func(rt *rapid.T) bool {
					if made++; made > 1 {
						t.Fatalf("log %d ended in a panic", i)
					}
					// Every second log runs at the version's newest level, the others at each level in turn.
					level := newest
					if i%2 == 0 {
						level = Level1 + Level(i/2)%newest
					}
					b.random(rt, first, level)
					return true
				}).Example(int(seed) + i)
			}
			for _, k := range kindsAt(newest) {
				if b.accepted[k]+b.refused[k] == 0 {
					t.Errorf("no log had %s", k)
				}
			}
			t.Logf("accepted: %v; rejected: %v", b.accepted, b.refused)
		})
	}
}

// random applies the log first, raises the cluster to the level, and continues with random entries.
func (b *both) random(rt *rapid.T, first *recorded, level Level) {
	b.replay(first, Level1, Level1)
	w := &hostile{T: rt, f: b.f, serial: serial{1000}, created: 3, supported: Level(b.version.Level)}
	term := uint64(1)
	send := func(entry []byte) { b.apply("a random log", logEntry{b.f.Applied() + 1, term, entry}) }
	if level > Level1 {
		send(EncodeEntry([][]byte{w.stamp(ClusterLevel{Level: level}).Encode()}))
	}
	send(w.everyKind())
	for range rapid.SampledFrom([]int{5, 30, 80, 150}).Draw(rt, "entries") {
		if rapid.IntRange(0, 30).Draw(rt, "election") == 0 {
			term++
		}
		send(w.entry())
	}
	if b.f.Halted() != nil || b.f.Level() != level {
		b.t.Fatalf("a log for level %d ended at level %d, halted by %v", level, b.f.Level(), b.f.Halted())
	}
	last := w.stamp(ProjectCreate{Name: "later"})
	last.Kind = w.laterKind()
	send(EncodeEntry([][]byte{last.Encode()}))
	if errs.CodeOf(b.f.Halted()) != errs.UnknownCommand {
		b.t.Fatalf("a command of the later kind %s leaves it with %v", last.Kind, b.f.Halted())
	}
}
