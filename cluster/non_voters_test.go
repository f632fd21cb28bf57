package cluster

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/fsm"
)

// atLevel is a state machine that reports a level.
type atLevel struct {
	StateMachine
	level fsm.Level
}

func (m atLevel) Level() fsm.Level { return m.level }

// countingNetwork counts the Raft connections that a node opens.
type countingNetwork struct {
	Network
	dials *atomic.Int64
}

func (n countingNetwork) Raft() raft.StreamLayer { return countingLayer{n.Network.Raft(), n.dials} }

type countingLayer struct {
	raft.StreamLayer
	dials *atomic.Int64
}

func (l countingLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	l.dials.Add(1)
	return l.StreamLayer.Dial(to, timeout)
}

// formLarge makes a group with non-voters, and returns once each member has the timeouts of its role.
func formLarge(t *testing.T, size int, adjust func(*Config)) *group {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // after the group has stopped, so that its timers expire
	g := newGroup(t, true, adjust)
	g.form(size)
	g.manage(func() bool { return len(g.leader().Members()) == size })
	time.Sleep(2 * nonVoterTimeout)
	return g
}

func atNewestLevel(cfg *Config) { cfg.Machine = atLevel{cfg.Machine, fsm.LevelNewest} }

// heartbeatsIn counts the heartbeats that the leader sends during d.
func heartbeatsIn(leader *node, d time.Duration) int {
	before := leader.transport.acks.next()
	time.Sleep(d)
	return int(leader.transport.acks.next() - before)
}

func TestNonVotersGetFewHeartbeatsAndKeepTheirLeader(t *testing.T) {
	const size, voterRate = 12, 30 // heartbeats per second, including those that Raft sends by itself
	synctest.Test(t, func(t *testing.T) {
		g := formLarge(t, size, atNewestLevel)
		leader := g.leader()
		spare := g.nodes[leader.NonVoters()[0]]
		_, since, _ := spare.view.current()
		stop := make(chan struct{})
		go func() { // lazy reads add none
			for {
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
					_, _ = spare.LazyReadIndex(t.Context())
				}
			}
		}()
		if sent := heartbeatsIn(leader, 3*time.Second); sent > 3*((maxVoters-1)*voterRate+size-maxVoters) {
			t.Errorf("%d heartbeats in 3 s", sent)
		}
		close(stop)
		if _, now, _ := spare.view.current(); now != since || spare.LeaderID() != leader.id {
			t.Errorf("the non-voter has had leader %q since %s", spare.LeaderID(), now)
		}

		g.kill(spare.id)
		time.Sleep(2 * nonVoterHeartbeat)
		if silent := leader.Silence()[spare.id]; silent < nonVoterHeartbeat/2 || silent > 2*nonVoterHeartbeat {
			t.Errorf("the killed non-voter is silent for %s", silent)
		}
		g.propose(leader, "missed")
		g.open(spare.id)
		g.agree([]string{"missed"})
	})
}

// A non-voter of an earlier version has a voter's timeouts.
func TestNonVotersGetAllHeartbeatsUntilTheUpgradeIsFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := formLarge(t, 7, func(cfg *Config) { cfg.Machine = atLevel{cfg.Machine, fsm.Level8} })
		spare := g.nodes[g.leader().NonVoters()[0]]
		for range 50 {
			if time.Sleep(23 * time.Millisecond); spare.LeaderContact() >= DefaultHeartbeat {
				t.Fatalf("the last contact was %s ago", spare.LeaderContact())
			}
		}
	})
}

// Each voter is replaced in turn by a non-voter that has restarted, and so has not asked its peers for their progress.
func TestPromotedNonVotersElectALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := formLarge(t, 8, func(cfg *Config) { atNewestLevel(cfg); cfg.Timing.Lost = time.Second })
		for _, id := range g.leader().NonVoters() {
			g.kill(id)
			g.open(id)
		}
		var writes []string
		for i := range 3 {
			old := g.leader().id
			g.kill(old)
			term := g.leader().Stats().Term
			g.manage(func() bool {
				voters := g.leader().Voters()
				return len(voters) == maxVoters && !slices.Contains(voters, old)
			})
			if now := g.leader().Stats().Term; now != term {
				t.Errorf("the promotion ended term %d", term)
			}
			writes = append(writes, fmt.Sprint("w", i))
			g.propose(g.leader(), writes[i])
		}
		g.kill(g.leader().id)
		g.agree(writes)
	})
}

func TestALeaderRarelyDialsDeadNonVoters(t *testing.T) {
	const size = 15
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		g := formLarge(t, size, func(cfg *Config) { atNewestLevel(cfg); cfg.Network = countingNetwork{cfg.Network, &dials} })
		leader := g.leader()
		for _, id := range leader.NonVoters() {
			g.kill(id)
		}
		g.propose(leader, "w")
		time.Sleep(6 * time.Second)
		before := dials.Load()
		time.Sleep(3 * time.Second)
		if n := dials.Load() - before; n == 0 || n > 4*(size-maxVoters) {
			t.Errorf("%d dials in 3 s", n)
		}
	})
}

// countingClient counts the requests that a node sends.
type countingClient struct {
	Network
	requests *atomic.Int64
}

func (n countingClient) Client() *http.Client { return &http.Client{Transport: n} }

func (n countingClient) RoundTrip(r *http.Request) (*http.Response, error) {
	n.requests.Add(1)
	return n.Network.Client().Transport.RoundTrip(r)
}

func TestANonVoterAsksFewMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		g := formLarge(t, 12, func(cfg *Config) { atNewestLevel(cfg); cfg.Network = countingClient{cfg.Network, &requests} })
		leader := g.leader()
		id := leader.NonVoters()[0]
		g.kill(id)
		requests.Store(0)
		spare := g.open(id)
		time.Sleep(3 * time.Second)
		if n := requests.Swap(0); n != 1 {
			t.Errorf("%d requests at its start", n)
		}
		if found := spare.FindLeader(t.Context(), ""); found != leader.id || requests.Load() > 3 {
			t.Errorf("it found leader %q with %d requests", found, requests.Load())
		}
		if contacts := leader.Contacts(); len(contacts) < maxVoters-1 || len(contacts) > maxVoters {
			t.Errorf("a voter asks %v", contacts)
		}
	})
}

func TestOnlyAVacancyMakesTheLeaderAskTheNonVoters(t *testing.T) {
	s := survey{self: "n1", lost: time.Minute, silent: map[string]time.Duration{"n7": time.Second}}
	for i := 1; i <= 9; i++ {
		id := fmt.Sprint("n", i)
		s.desired = append(s.desired, DesiredMember{ID: id})
		if i < 9 {
			s.members = append(s.members, Member{ID: id, Voter: i <= maxVoters})
		}
	}
	if got := s.candidates(); !slices.Equal(got, []Member{{ID: "n9"}}) {
		t.Errorf("with all voters, it asks %v", got)
	}
	s.silent["n2"] = time.Minute
	if got := s.candidates(); !slices.Equal(got, []Member{{ID: "n6"}, {ID: "n8"}, {ID: "n9"}}) {
		t.Errorf("with a lost voter, it asks %v", got)
	}
}
