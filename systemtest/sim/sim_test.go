// Package sim runs whole clusters in one process, in virtual time: the real Raft group, state machines, leader's loop and
// agents, over a network and disks in memory. A seed gives a schedule of writes and of faults: nodes are killed and come
// back, paused and continued, cut off, partitioned, cut in one direction; operators drain nodes meanwhile. When all is healed
// the design's invariants must hold. In other simulations nodes are removed until one is left.
//
// Each simulation is a testing/synctest bubble: minutes of it pass in a fraction of a second. A seed replays its run: see play.
//
//	go test ./sim                                   40 seeds, 15 with -race
//	go test ./sim -seeds 200                        more of them
//	go test ./sim -run TestSimulation -seed 17      one, and with -trace what its nodes log
package sim

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

var (
	seeds = flag.Int("seeds", defaultSeeds, "how many seeds to simulate, from 1 on")
	seed  = flag.Uint64("seed", 0, "the one seed to simulate instead")
	trace = flag.Bool("trace", false, "let the nodes log to standard error")
)

// list returns the seeds to simulate.
func list(count int) (all []uint64) {
	if *seed != 0 {
		return []uint64{*seed}
	}
	for i := range count {
		all = append(all, uint64(i+1))
	}
	return all
}

func TestSimulation(t *testing.T) {
	total, all := newTally(), list(*seeds)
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
		if total.n["nodes lost"] == 0 { // this requires a long-lived leader
			t.Error("no node was ever given up")
		}
	}
	if len(all) >= 200 && total.n[staleDecisions] == 0 { // they occur in about one seed in twelve
		t.Error("no decision of a leader came after its successor's")
	}
}

func simulate(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, 3)
		defer w.stop()
		w.form()
		clients := w.startClients()
		w.misbehave(time.Minute)
		w.recover()
		clients.finish()
		w.settle()
		w.prove()
		w.check(clients)
		w.tally.count("simulations")
		p = played{Tally: w.tally.n, Story: w.book.story}
	})
	return p
}

// Running a seed again reproduces the same run.
func TestASeedReplaysItsRun(t *testing.T) {
	first, again := playApart(t, "TestSimulation/seeds/1", 1), playApart(t, "TestSimulation/seeds/1", 1)
	one, two := first.Story, again.Story
	if !first.exact || !again.exact {
		one, two = first.schedule(), again.schedule()
	}
	if len(first.schedule()) < 20 {
		t.Errorf("the schedule is %q", first.schedule())
	}
	if diff := cmp.Diff(one, two); diff != "" {
		t.Error(diff)
	}
	if other := playApart(t, "TestSimulation/seeds/2", 2); slices.Equal(other.schedule(), first.schedule()) {
		t.Error("another seed has the same schedule")
	}
}
