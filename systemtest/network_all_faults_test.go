//go:build faults

package systemtest

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// networkFault is a network fault injected while clients write and a project is redeployed.
type networkFault struct {
	name  string
	ways  func(leader, others []*node) []way   // the affected links
	loss  float64                              // fraction of packets lost; 1 is a partition
	turns int                                  // how often the partition heals and recurs
	late  time.Duration                        // latency of every packet
	terms uint64                               // new Raft terms allowed until the network heals
	check func(t *testing.T, f *faultyNetwork) // extra checks during the fault
}

var networkFaults = []networkFault{
	{name: "a follower is cut off", loss: 1, ways: func(l, o []*node) []way { return between(o[:1], append(o[1:2:2], l...)) }, terms: 5, check: aloneAndSaysSo},
	{name: "a follower does not hear the leader", loss: 1, ways: func(l, o []*node) []way { return to(l, o[:1]) }, terms: 5},
	{name: "the leader does not hear a follower", loss: 1, ways: func(l, o []*node) []way { return to(o[:1], l) }, terms: 5},
	{name: "the leader hears nobody", loss: 1, ways: func(l, o []*node) []way { return to(o, l) }, terms: 5},
	{name: "the leader is cut off from its clients too", loss: 1, ways: func(l, o []*node) []way { return append(between(l, o), between(l, []*node{{}})...) }, terms: 5},
	{name: "the leader is there and away by turns", loss: 1, turns: 20, ways: between, terms: 40},
	{name: "a fifth of all packets is lost", loss: 0.2, ways: func(l, o []*node) []way { return append(between(l, o), to(o, o)...) }, terms: 20},
	{name: "every packet takes 50 ms", late: 50 * time.Millisecond, terms: 20, check: answersTakeTwice50ms},
}

// faultyNetwork is a cluster on a network with a fault.
type faultyNetwork struct {
	*testbed
	net    *lan
	dice   *rand.Rand
	others []*node // all nodes except the leader at the start of the fault
}

// delay sets the latency of every packet.
func (w *wire) delay(late time.Duration) { w.change(nil, late) }

// begin applies the fault to the wire. It returns once the fault is stable.
func (f *faultyNetwork) begin(fault networkFault, ways []way) {
	if fault.late > 0 {
		f.net.delay(fault.late)
		return
	}
	for range fault.turns {
		f.net.lose(fault.loss, ways...)
		time.Sleep(time.Duration(50+f.dice.IntN(400)) * time.Millisecond)
		f.net.heal()
		time.Sleep(time.Duration(50+f.dice.IntN(400)) * time.Millisecond)
	}
	f.net.lose(fault.loss, ways...)
}

func answersTakeTwice50ms(t *testing.T, f *faultyNetwork) {
	began := time.Now()
	if _, err := f.once(f.nodes[0], http.MethodGet, "/healthz", "", ""); err != nil || time.Since(began) < 100*time.Millisecond {
		t.Errorf("an answer took %s, %v", time.Since(began), err)
	}
}

// aloneAndSaysSo checks a node without a quorum: it rejects writes, reports the age of its state, and does not claim to
// be current.
func aloneAndSaysSo(t *testing.T, f *faultyNetwork) {
	alone := f.others[0]
	f.awaitNotFor(t, alone, "writes")
	if a, err := f.once(alone, http.MethodGet, "/api/projects/"+mainProject+"?consistent=true", "", ""); err != nil || a.code != errs.NoLeader {
		t.Errorf("a node that is cut off answers a consistent read with %d %s, %v", a.status, a.code, err)
	}
	a, err := f.once(alone, http.MethodGet, "/api/projects/"+mainProject, "", "")
	if stale := a.header.Get(api.HeaderStale); err != nil || a.status != http.StatusOK || stale == "" || stale == "0" {
		t.Errorf("a node that is cut off answers a read with %d, %q ms old, %v", a.status, stale, err)
	}
}

// Under every network fault, the majority accepts writes, users are served, a concurrent deployment goes live, and the
// clients' history is linearizable. KONTIKI_SEED reproduces the packet loss.
func TestFaultsOfTheNetwork(t *testing.T) {
	t.Parallel()
	inNetwork(t, func(t *testing.T, n *lan) {
		f := &faultyNetwork{testbed: newTestbed(t, options{network: n}), net: n, dice: rand.New(rand.NewPCG(n.seed, 1))}
		for _, fault := range networkFaults {
			if !t.Run(fault.name, func(t *testing.T) { f.try(t, fault) }) {
				t.FailNow()
			}
		}
	})
}

func (f *faultyNetwork) try(t *testing.T, fault networkFault) {
	clients := startRegisterClients(t, f.cluster, 6, f.dice.Uint64())
	clients.awaitAnswers(t, 50)
	leader := f.cluster.leader(t)
	f.others = f.cluster.others(leader)
	var ways []way
	if fault.ways != nil {
		ways = fault.ways([]*node{leader}, f.others)
	}
	before, old, next := f.term(t), f.version, f.next()
	f.users.allow(old, next)
	p := f.deploy(t, f.testbed, f.others[1], next, change{})
	f.begin(fault, ways)
	if fault.check != nil {
		fault.check(t, f)
	}
	clients.awaitAnswers(t, 60)
	sent, lost := f.net.counted(ways...)
	if fault.loss > 0 && lost == 0 {
		t.Error("the wire has lost nothing")
	}
	terms := f.term(t) - before
	f.net.heal()
	d := p.end(t)
	f.expect(t, d, fsm.StatusActive)
	f.version = next
	f.awaitMembers(t)
	t.Logf("%d new terms; %d packets of %d lost on %v; deployed in %s", terms, lost, sent+lost, ways, fsm.Millis(d.FinishedAt-d.CreatedAt).Std())
	if terms > fault.terms {
		t.Errorf("%d terms began, %d may", terms, fault.terms)
	}
	clients.check(t)
	f.check(t)
}

// term returns the highest term known to any node.
func (f *faultyNetwork) term(t *testing.T) (term uint64) {
	t.Helper()
	await(t, "a node says which term it is", 20*time.Second, func() error {
		for _, n := range f.nodes {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if s, err := f.client(t, n).Status(ctx); err == nil { // a partitioned node does not respond
				term = max(term, s.Term)
			}
			cancel()
		}
		if term == 0 {
			return errors.New("none does")
		}
		return nil
	})
	return term
}
