package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestProposeThroughEveryNode(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(3)
	for id, n := range g.nodes {
		r := g.propose(n, "from-"+id)
		if n.machine.Applied() < r.Index || !n.machine.has("from-"+id) {
			t.Errorf("%s answered before it had applied its own write", id)
		}
		if again := g.propose(n, "from-"+id); !again.Replayed || again.Index != r.Index {
			t.Errorf("%s: a second time %+v, first %+v", id, again, r)
		}
	}
	want := g.leader().machine.ids()
	for id, n := range g.nodes {
		g.until("all apply the same", func() bool { return slices.Equal(n.machine.ids(), want) })
		if len(want) != 3 {
			t.Errorf("%s: %v", id, want)
		}
	}
}

// load proposes concurrently through all running nodes until stop is called, which returns the acknowledged IDs.
func (g *group) load(workers int) (stop func() []string) {
	g.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var acknowledged []string
	var done sync.WaitGroup
	i := 0
	for id, n := range g.nodes {
		c := n.Cluster // if the node is killed in the meantime, its errors are ignored
		for w := range workers {
			done.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					cmd := command(fmt.Sprintf("%s-%d-%d", id, w, i))
					_, err := c.Propose(context.WithoutCancel(ctx), cmd)
					if errors.Is(err, errStopping) || errs.CodeOf(err) == errs.Timeout {
						return
					}
					if err != nil {
						g.t.Errorf("%s: %v", cmd.ID, err)
						return
					}
					mu.Lock()
					acknowledged = append(acknowledged, cmd.ID)
					mu.Unlock()
				}
			})
		}
		i++
	}
	g.until("the load is on", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(acknowledged) > 50
	})
	return func() []string {
		cancel()
		done.Wait()
		return acknowledged
	}
}

// agree waits until all running nodes have applied the same entries, and checks that each acknowledged write appears
// exactly once.
func (g *group) agree(acknowledged []string) {
	g.t.Helper()
	leader := g.leader()
	g.propose(leader, "the-end")
	want := leader.machine.ids()
	for _, n := range g.nodes {
		if n.Cluster != nil {
			g.until("all apply the same", func() bool { return slices.Equal(n.machine.ids(), want) })
		}
	}
	times := map[string]int{}
	for _, id := range want {
		times[id]++
	}
	for _, id := range acknowledged {
		if times[id] != 1 {
			g.t.Errorf("%s was acknowledged and applied %d times", id, times[id])
		}
	}
	if len(times) != len(want) {
		g.t.Errorf("%d commands took effect %d times", len(times), len(want))
	}
}

func TestLeaderDiesUnderLoad(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(3)
	stop := g.load(4)
	for range 2 {
		leader := g.leader().id
		g.kill(leader)
		next := g.leader()
		if next.id == leader {
			t.Fatal("the dead lead")
		}
		g.propose(next, "after-"+leader)
		g.open(leader)
	}
	g.agree(stop())
}

func TestHandOverUnderLoad(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(3)
	stop := g.load(2)
	for range 3 {
		leader := g.leader()
		term := leader.raft.CurrentTerm()
		if err := leader.TransferLeadership(soon(t)); err != nil {
			t.Fatal(err)
		}
		if next := g.leader(); next == leader && next.raft.CurrentTerm() == term { // on a busy machine, it may have regained leadership
			t.Error("still the same leader")
		}
	}
	if err := g.follower().TransferLeadership(soon(t)); err != nil {
		t.Errorf("a follower has nothing to hand over: %v", err)
	}
	g.agree(stop())
}

// Commands that arrive while an entry is being written are batched into the next entries.
func TestCommandsAreGrouped(t *testing.T) {
	gate := &gatedLog{}
	g := newGroup(t, true, gate.install)
	g.form(1)
	n := g.nodes["n1"]
	g.propose(n, "first")
	before := n.Stats().LastIndex
	open := gate.block()
	var done sync.WaitGroup
	const commands = 600
	for i := range commands {
		done.Go(func() { g.propose(n, fmt.Sprint("c", i)) })
	}
	// One may be alone in the entry that waits at the gate.
	g.until("they wait", func() bool { return n.Stats().Queued >= commands-maxGroupCommands })
	queued := n.Stats().Queued
	open()
	done.Wait()
	most := uint64(1 + (queued+maxGroupCommands-1)/maxGroupCommands + commands - queued)
	if entries := n.Stats().LastIndex - before; entries > most {
		t.Errorf("%d commands, of which %d waited, took %d entries", commands, queued, entries)
	}
	if got := len(n.machine.ids()); got != commands+1 {
		t.Errorf("%d of %d commands", got, commands)
	}
}

func TestGroupsAreBounded(t *testing.T) {
	q := queue{wake: make(chan struct{}, 1)}
	add := func(size int) *proposal {
		p, err := newProposal(make([]byte, size), false)
		if err != nil {
			t.Fatal(err)
		}
		if err := q.add(p); err != nil {
			t.Fatal(err)
		}
		return p
	}
	for range maxGroupCommands + 5 {
		add(1)
	}
	gone := add(1)
	if q.leave(gone) {
		t.Error("it was not sent")
	}
	add(maxGroupBytes)
	add(1)
	for _, want := range []int{maxGroupCommands, 5, 1, 1, 0} {
		group := q.take()
		if len(group) != want {
			t.Errorf("a group of %d, not %d", len(group), want)
		}
		for _, p := range group {
			if !p.sent || p == gone {
				t.Error("taken is sent, and what nobody waits for stays")
			}
		}
	}
	if _, err := newProposal(make([]byte, maxCommandBytes+1), false); errs.CodeOf(err) != errs.TooLarge {
		t.Errorf("too large: %v", err)
	}
	for range maxQueued {
		add(1)
	}
	p, _ := newProposal(nil, true)
	if err := q.add(p); errs.CodeOf(err) != errs.TooMany {
		t.Errorf("too many: %v", err)
	}
	if left := q.shutdown(); len(left) != maxQueued || !errors.Is(q.add(p), errStopping) || q.requeue(left) {
		t.Errorf("%d left", len(left))
	}
}

func TestProposeRefuses(t *testing.T) {
	g := newGroup(t, true, nil)
	n := g.open("n1") // not in a group, so there is no leader
	large := fsm.Command{ID: "large", Body: bytes.Repeat([]byte{1}, maxCommandBytes)}
	if _, err := n.Propose(soon(t), large); errs.CodeOf(err) != errs.TooLarge {
		t.Errorf("large: %v", err)
	}
	ctx, cancel := context.WithTimeout(soon(t), time.Millisecond)
	defer cancel()
	if _, err := n.Propose(ctx, command("late")); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("never sent: %v", err)
	}
	g.must(n.Bootstrap("n1"))
	if err := n.Bootstrap("n1"); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a second group: %v", err)
	}
	g.propose(n, "first")
	c := n.Cluster
	g.kill("n1")
	if _, err := c.Propose(soon(t), command("after")); !errors.Is(err, errStopping) {
		t.Errorf("stopped: %v", err)
	}
	if _, err := c.ReadIndex(soon(t)); err == nil {
		t.Error("read from a stopped node")
	}
	if err := c.Close(soon(t)); err != nil {
		t.Errorf("closing again: %v", err)
	}
}

func TestRejectionsAreReturnedAsErrors(t *testing.T) {
	g := newGroup(t, false, func(c *Config) { c.Machine = fsm.New() })
	g.form(2)
	for _, n := range g.nodes {
		fsmtest.CheckPropose(t, n.Propose)
	}
}

func TestNoLeaderWithinHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, func(c *Config) { c.Timing.Hold = 400 * time.Millisecond })
		g.form(2)
		g.propose(g.leader(), "first")
		g.kill(g.follower().id)
		var left *node
		for _, n := range g.nodes {
			if n.Cluster != nil {
				left = n
			}
		}
		// The first may already have been sent, but later ones were not.
		_, err := left.Propose(soon(t), command("one"))
		if code := errs.CodeOf(err); code != errs.NoLeader && code != errs.Timeout {
			t.Errorf("on its way: %v", err)
		}
		if _, err = left.Propose(soon(t), command("two")); errs.CodeOf(err) != errs.NoLeader || errs.From(err).Hint == "" {
			t.Errorf("not sent: %v", err)
		}
		if _, err := left.ReadIndex(soon(t)); errs.CodeOf(err) != errs.NoLeader {
			t.Errorf("read: %v", err)
		}
		if err := left.CheckRemoval("n1"); errs.CodeOf(err) != errs.NoLeader {
			t.Errorf("check: %v", err)
		}
	})
}

// Raft steps down before the view changes. A request that arrives in between must wait for the next leader.
func TestRequestsWaitWhileALeaderStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, nil)
		g.form(3)
		n := g.follower()
		synctest.Wait()
		n.view.mu.Lock()
		n.view.leader, n.view.since = Member{ID: n.id}, time.Now().Add(-time.Hour)
		n.view.mu.Unlock()

		var requests sync.WaitGroup
		requests.Go(func() {
			if _, err := n.Propose(soon(t), command("write")); err != nil {
				t.Errorf("write: %v", err)
			}
		})
		requests.Go(func() {
			if _, err := n.ReadIndex(soon(t)); err != nil {
				t.Errorf("read: %v", err)
			}
		})
		synctest.Wait()
		leader, _ := n.raft.LeaderWithID()
		n.view.update(leader, n.raft.CurrentTerm())
		requests.Wait()
	})
}
