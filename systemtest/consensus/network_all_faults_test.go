//go:build faults

package consensus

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
	"kontiki/systemtest/harness"
)

// networkFault is a network fault injected while clients write and a project is redeployed.
type networkFault struct {
	name  string
	ways  func(leader, others []*harness.Node) []harness.Link // the affected links
	loss  float64                                             // fraction of packets lost; 1 is a partition
	turns int                                                 // how often the partition heals and recurs
	late  time.Duration                                       // latency of every packet
	terms uint64                                              // new Raft terms allowed until the network heals
	check func(t *testing.T, f *faultyNetwork)                // extra checks during the fault
}

var networkFaults = []networkFault{
	{name: "a follower is cut off", loss: 1, ways: func(l, o []*harness.Node) []harness.Link { return harness.LinksBetween(o[:1], append(o[1:2:2], l...)) }, terms: 5, check: aloneAndSaysSo},
	{name: "a follower does not hear the leader", loss: 1, ways: func(l, o []*harness.Node) []harness.Link { return harness.LinksTo(l, o[:1]) }, terms: 5},
	{name: "the leader does not hear a follower", loss: 1, ways: func(l, o []*harness.Node) []harness.Link { return harness.LinksTo(o[:1], l) }, terms: 5},
	{name: "the leader hears nobody", loss: 1, ways: func(l, o []*harness.Node) []harness.Link { return harness.LinksTo(o, l) }, terms: 5},
	{name: "the leader is cut off from its clients too", loss: 1, ways: func(l, o []*harness.Node) []harness.Link {
		return append(harness.LinksBetween(l, o), harness.LinksBetween(l, []*harness.Node{{}})...)
	}, terms: 5},
	{name: "the leader is there and away by turns", loss: 1, turns: 20, ways: harness.LinksBetween, terms: 40},
	{name: "a fifth of all packets is lost", loss: 0.2, ways: func(l, o []*harness.Node) []harness.Link {
		return append(harness.LinksBetween(l, o), harness.LinksTo(o, o)...)
	}, terms: 20},
	{name: "every packet takes 50 ms", late: 50 * time.Millisecond, terms: 20, check: answersTakeTwice50ms},
}

// faultyNetwork is a cluster on a network with a fault.
type faultyNetwork struct {
	*harness.Testbed
	net    *harness.LAN
	dice   *rand.Rand
	others []*harness.Node // all nodes except the leader at the start of the fault
}

// delayPackets sets the latency of every packet.
func delayPackets(w *harness.Wire, late time.Duration) { w.Change(nil, late) }

// begin applies the fault to the wire. It returns once the fault is stable.
func (f *faultyNetwork) begin(fault networkFault, ways []harness.Link) {
	if fault.late > 0 {
		delayPackets(f.net.Wire, fault.late)
		return
	}
	for range fault.turns {
		f.net.Lose(fault.loss, ways...)
		time.Sleep(time.Duration(50+f.dice.IntN(400)) * time.Millisecond)
		f.net.Heal()
		time.Sleep(time.Duration(50+f.dice.IntN(400)) * time.Millisecond)
	}
	f.net.Lose(fault.loss, ways...)
}

func answersTakeTwice50ms(t *testing.T, f *faultyNetwork) {
	began := time.Now()
	if _, err := f.RequestOnce(f.Nodes[0], http.MethodGet, "/healthz", "", ""); err != nil || time.Since(began) < 100*time.Millisecond {
		t.Errorf("an answer took %s, %v", time.Since(began), err)
	}
}

// aloneAndSaysSo checks a node without a quorum: it rejects writes, reports the age of its state, and does not claim to
// be current.
func aloneAndSaysSo(t *testing.T, f *faultyNetwork) {
	alone := f.others[0]
	awaitNotFor(t, f.Cluster, alone, "writes")
	if a, err := f.RequestOnce(alone, http.MethodGet, "/api/projects/"+harness.MainProject+"?consistent=true", "", ""); err != nil || a.Code != errs.NoLeader {
		t.Errorf("a node that is cut off answers a consistent read with %d %s, %v", a.Status, a.Code, err)
	}
	a, err := f.RequestOnce(alone, http.MethodGet, "/api/projects/"+harness.MainProject, "", "")
	if stale := a.Header.Get(api.HeaderStale); err != nil || a.Status != http.StatusOK || stale == "" || stale == "0" {
		t.Errorf("a node that is cut off answers a read with %d, %q ms old, %v", a.Status, stale, err)
	}
}

// Under every network fault, the majority accepts writes, users are served, a concurrent deployment goes live, and the
// clients' history is linearizable. KONTIKI_SEED reproduces the packet loss.
func TestFaultsOfTheNetwork(t *testing.T) {
	t.Parallel()
	harness.InNetwork(t, func(t *testing.T, n *harness.LAN) {
		f := &faultyNetwork{Testbed: harness.NewTestbed(t, harness.Options{Network: n}), net: n, dice: rand.New(rand.NewPCG(n.Seed, 1))}
		for _, fault := range networkFaults {
			if !t.Run(fault.name, func(t *testing.T) { f.try(t, fault) }) {
				t.FailNow()
			}
		}
	})
}

func (f *faultyNetwork) try(t *testing.T, fault networkFault) {
	clients := harness.StartRegisterClients(t, f.Cluster, 6, f.dice.Uint64())
	clients.AwaitResponses(t, 50)
	leader := f.Cluster.Leader(t)
	f.others = f.Cluster.Others(leader)
	var ways []harness.Link
	if fault.ways != nil {
		ways = fault.ways([]*harness.Node{leader}, f.others)
	}
	before, old, next := f.term(t), f.Version, f.Next()
	f.Users.Allow(old, next)
	p := f.Deploy(t, f.Testbed, f.others[1], next, harness.Change{})
	f.begin(fault, ways)
	if fault.check != nil {
		fault.check(t, f)
	}
	clients.AwaitResponses(t, 60)
	sent, lost := f.net.Counted(ways...)
	if fault.loss > 0 && lost == 0 {
		t.Error("the wire has lost nothing")
	}
	terms := f.term(t) - before
	f.net.Heal()
	d := p.End(t)
	f.Expect(t, d, fsm.StatusActive)
	f.Version = next
	f.AwaitMembers(t)
	t.Logf("%d new terms; %d packets of %d lost on %v; deployed in %s", terms, lost, sent+lost, ways, fsm.Millis(d.FinishedAt-d.CreatedAt).Std())
	if terms > fault.terms {
		t.Errorf("%d terms began, %d may", terms, fault.terms)
	}
	clients.Check(t)
	f.Check(t)
}

// term returns the highest term known to any node.
func (f *faultyNetwork) term(t *testing.T) (term uint64) {
	t.Helper()
	harness.Await(t, "a node says which term it is", 20*time.Second, func() error {
		for _, n := range f.Nodes {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if s, err := f.Client(t, n).Status(ctx); err == nil { // a partitioned node does not respond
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
