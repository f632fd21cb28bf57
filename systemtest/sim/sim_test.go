// Package sim runs whole clusters in one process, in virtual time. It uses the real Raft group, state machines,
// reconciler and agents, with an in-memory network and disks. A seed determines a schedule of writes and faults: nodes
// are killed and restarted, paused and resumed, isolated, partitioned in one or both directions, and drained. Once all
// faults have ended, the design's invariants must hold. Another simulation removes nodes until one is left. A
// third interleaves every operation on an application, with the real snapshotter, leases, trash and job scheduler. A fourth
// adds a replicated database.
//
// Each simulation runs in a testing/synctest bubble, so minutes pass in under a second. A seed reproduces its run; see
// play.
//
// `go test ./systemtest/sim` runs a few seeds of each. Add `-seeds 200` to run more, or `-run TestSimulation
// -seed 17` to run one; -trace then prints the nodes' logs.
package sim

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

var (
	seeds = flag.Int("seeds", 0, "how many seeds of each simulation to run, instead of a few")
	first = flag.Uint64("first", 1, "the first of those seeds")
	seed  = flag.Uint64("seed", 0, "the one seed to simulate instead")
	trace = flag.Bool("trace", false, "let the nodes log to standard error")
)

// list returns the seeds to simulate. count is their default number.
func list(count int) (all []uint64) {
	if *seed != 0 {
		return []uint64{*seed}
	}
	for i := range cmp.Or(*seeds, count) {
		all = append(all, *first+uint64(i))
	}
	return all
}

func TestSimulation(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(defaultSeeds)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulate).Tally) })
		}
	})
	t.Log(total)
	if len(all) >= 15 {
		total.wantAll(t)
	}
	if len(all) >= 40 {
		total.wantHeld(t)
	}
	if len(all) >= 200 && total.n["nodes lost"] == 0 { // this requires a long-lived leader, which 50 seeds may not have
		t.Error("no node was ever given up")
	}
	if len(all) >= 200 && total.n[staleDecisions] == 0 { // they occur in about one seed in twelve
		t.Error("no decision of a leader came after its successor's")
	}
}

func simulate(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, clusterSize(seed, 5, 3))
		defer w.end()
		w.startBelowNewest(fsm.Level1)
		w.form()
		clients := w.startClients()
		clients.upgradeWithin(time.Minute)
		w.injectFaults(time.Minute)
		w.recover()
		clients.finish()
		w.settle()
		w.checkRecovered()
		w.check(clients)
		w.tally.count("simulations")
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

// Running a seed again reproduces the same run.
func TestASeedReplaysItsRun(t *testing.T) {
	testtier.Slow(t)
	first := replay(t, "TestSimulation/seeds/1", 1)
	if other := runInChild(t, "TestSimulation/seeds/2", 2); slices.Equal(other.schedule(), first.schedule()) {
		t.Error("another seed has the same schedule")
	}
	if defaultSeeds >= 40 { // this one uses real files, and takes too long with the race detector
		replay(t, "TestSimulationOfApplications/seeds/2", 2) // seed 1 has too few faults to compare
	}
}

// replay runs a seed of a simulation twice, and compares the runs.
func replay(t *testing.T, name string, seed uint64) played {
	first, again := runInChild(t, name, seed), runInChild(t, name, seed)
	one, two := first.Story, again.Story
	if !first.exact || !again.exact {
		one, two = first.schedule(), again.schedule()
	}
	if len(first.schedule()) < 20 {
		t.Errorf("the schedule of %s is %q", name, first.schedule())
	}
	if diff := gocmp.Diff(one, two); diff != "" {
		t.Errorf("%s: %s", name, diff)
	}
	return first
}
