package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/pki"
)

func TestNextStep(t *testing.T) {
	voter := func(id string) Member { return Member{ID: id, Addr: id, Voter: true} }
	other := func(id string) Member { return Member{ID: id, Addr: id} }
	want := func(ids ...string) (d []DesiredMember) {
		for _, id := range ids {
			d = append(d, DesiredMember{ID: id, Addr: id})
		}
		return d
	}
	leave := func(id string, rest ...string) []DesiredMember {
		return append(want(rest...), DesiredMember{ID: id, Addr: id, Leaving: true})
	}
	five := []Member{voter("a"), voter("b"), voter("c"), voter("d"), voter("e"), other("f")}
	long := map[string]time.Duration{"e": time.Minute}
	for name, c := range map[string]struct {
		s    survey
		kind stepKind
		id   string
	}{
		"nothing to do":             {survey{members: []Member{voter("a")}, desired: want("a")}, stepNone, ""},
		"a new node answers":        {survey{members: []Member{voter("a")}, desired: want("a", "b"), behind: map[string]uint64{"b": 900}}, stepAdd, "b"},
		"a new node does not":       {survey{members: []Member{voter("a")}, desired: want("a", "b")}, stepNone, ""},
		"not caught up":             {survey{members: []Member{voter("a"), other("b")}, desired: want("a", "b"), behind: map[string]uint64{"b": 101}}, stepNone, ""},
		"caught up":                 {survey{members: []Member{voter("a"), other("b"), other("c")}, desired: want("a", "b", "c"), behind: map[string]uint64{"b": 100, "c": 3}}, stepPromote, "c"},
		"silent, so not promoted":   {survey{members: []Member{voter("a"), other("b")}, desired: want("a", "b"), behind: map[string]uint64{"b": 0}, silent: map[string]time.Duration{"b": 1}}, stepNone, ""},
		"five vote already":         {survey{members: five, desired: want("a", "b", "c", "d", "e", "f"), behind: map[string]uint64{"f": 0}}, stepNone, ""},
		"a lost voter is replaced":  {survey{members: five, desired: want("a", "b", "c", "d", "e", "f"), behind: map[string]uint64{"f": 0}, silent: long}, stepDemote, "e"},
		"but not without successor": {survey{members: five, desired: want("a", "b", "c", "d", "e", "f"), silent: long}, stepNone, ""},
		"removed":                   {survey{members: []Member{voter("a"), voter("b"), voter("c")}, desired: want("a", "b")}, stepRemove, "c"},
		"removed while silent":      {survey{members: []Member{voter("a"), voter("b"), voter("c")}, desired: want("a", "b"), silent: map[string]time.Duration{"c": time.Hour}}, stepRemove, "c"},
		"three to two to one":       {survey{members: []Member{voter("a"), voter("b")}, desired: want("a")}, stepRemove, "b"},
		"would lose the majority":   {survey{members: []Member{voter("a"), voter("b"), voter("c")}, desired: want("a", "b"), silent: map[string]time.Duration{"b": 1}}, stepNone, "c"},
		"the leader itself":         {survey{self: "a", members: []Member{voter("a"), voter("b"), voter("c")}, desired: want("b", "c")}, stepTransfer, "a"},
		"the last one":              {survey{self: "a", members: []Member{voter("a")}, desired: want("b")}, stepNone, "a"},
		"no non-voter is needed":    {survey{members: []Member{voter("a"), other("b")}, desired: want("a"), silent: map[string]time.Duration{"b": 1}}, stepRemove, "b"},
		"leaving":                   {survey{members: []Member{voter("a"), voter("b"), voter("c")}, desired: leave("c", "a", "b")}, stepDemote, "c"},
		"leaving, of two":           {survey{self: "a", members: []Member{voter("a"), voter("b")}, desired: leave("b", "a")}, stepDemote, "b"},
		"leaving without a vote":    {survey{members: []Member{voter("a"), other("b")}, desired: leave("b", "a"), behind: map[string]uint64{"b": 0}}, stepNone, ""},
		"the leader leaves":         {survey{self: "a", members: []Member{voter("a"), voter("b")}, desired: leave("a", "b")}, stepTransfer, "a"},
		"leaving, and is needed":    {survey{members: []Member{voter("a"), voter("b"), voter("c")}, desired: leave("c", "a", "b"), silent: map[string]time.Duration{"b": 1}}, stepNone, "c"},
		"nobody is desired at all":  {survey{members: []Member{voter("a"), voter("b"), voter("c")}}, stepNone, ""},
	} {
		c.s.lost = 30 * time.Second
		if got := nextStep(c.s); got.kind != c.kind || got.member.ID != c.id {
			t.Errorf("%s: %s %s", name, got.kind, got.member.ID)
		}
	}
}

// A removal that waits for other nodes to return reports why, and does not block other membership changes.
func TestBlockedRemovalReportsItsReason(t *testing.T) {
	s := survey{self: "a", members: []Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true}},
		desired: []DesiredMember{{ID: "a"}, {ID: "b"}, {ID: "c", Leaving: true}}, silent: map[string]time.Duration{"b": 1}}
	if got := nextStep(s); got.kind != stepNone || got.member.ID != "c" || got.reason == "" {
		t.Errorf("it is %+v", got)
	}
	s.members = append(s.members, Member{ID: "d"}) // no longer a desired member
	if got := nextStep(s); got.kind != stepRemove || got.member.ID != "d" {
		t.Errorf("beside another one it is %+v", got)
	}
	s.silent = nil
	if got := nextStep(s); got.kind != stepDemote || got.member.ID != "c" {
		t.Errorf("with all back it is %+v", got)
	}
}

func TestJoinPromoteRemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, nil)
		g.form(1)
		g.propose(g.leader(), "alone")
		for _, id := range []string{"n2", "n3"} {
			g.open(id)
		}
		g.join(3)
		leader := g.leader()
		var got []Member
		follower := g.follower()
		g.until("it knows all voters", func() bool {
			return len(follower.Members()) == 3 && !slices.ContainsFunc(follower.Members(), func(m Member) bool { return !m.Voter })
		})
		for _, m := range follower.Members() {
			got = append(got, Member{ID: m.ID, Voter: m.Voter, Leader: m.Leader})
		}
		want := []Member{{ID: "n1", Voter: true, Leader: leader.id == "n1"}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
		for id, n := range g.nodes {
			g.until("it knows all members", func() bool { return len(n.Members()) == 3 })
			if err := n.CheckRemoval("n2"); err != nil {
				t.Errorf("%s: %v", id, err)
			}
			if err := n.CheckRemoval("n9"); err != nil {
				t.Errorf("%s: a node that is no member yet: %v", id, err)
			}
		}
		// 3 → 2 → 1, starting with the leader: it transfers leadership, and its successor removes it.
		g.desired = []DesiredMember{{ID: "n2", Addr: g.nodes["n2"].addr}, {ID: "n3", Addr: g.nodes["n3"].addr}}
		g.manage(func() bool { return !leader.IsLeader() })
		g.manage(func() bool { return len(g.leader().Members()) == 2 })
		g.must(g.leader().Snapshot(soon(t))) // right after a change of the configuration
		last := g.leader()
		g.desired = []DesiredMember{{ID: last.id, Addr: last.addr}}
		g.manage(func() bool { return len(last.Members()) == 1 })
		g.propose(last, "alone again")
		if err := last.CheckRemoval(last.id); errs.CodeOf(err) != errs.QuorumLoss {
			t.Errorf("the last one: %v", err)
		}
	})
}

// If one of two voters leaves, it is demoted first, so the other can continue alone whenever it stops.
func TestSecondOfTwoNodesLeaves(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(2)
	leader, other := g.leader(), g.follower()
	for i := range g.desired {
		g.desired[i].Leaving = g.desired[i].ID == other.id
	}
	g.manage(func() bool { return leader.votersKnown() == 1 })
	g.propose(leader, "it hears this too")
	g.until("it hears of it", func() bool { return other.votersKnown() == 1 })
	g.kill(other.id)
	g.propose(leader, "alone")
}

func TestRemovalThatWouldLoseTheMajority(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	dead := ""
	for id := range g.nodes {
		if id != g.leader().id {
			dead = id
		}
	}
	g.kill(dead)
	var leader *node
	var wrong []string
	g.until("one leader answers everything", func() bool { // on a busy machine, the leader can change in the meantime
		leader, wrong = g.leader(), nil
		_, _, term := leader.Leader()
		g.until("its silence is noticed", func() bool { return leader.failureDurations()[dead] > 0 || !leader.IsLeader() })
		check := func(right bool, what string, got any) {
			if !right {
				wrong = append(wrong, fmt.Sprintf("%s: %v", what, got))
			}
		}
		for id, n := range g.nodes {
			if id == dead || n == leader {
				continue
			}
			err := leader.checkRemoval(id)
			check(errs.CodeOf(err) == errs.QuorumLoss, "the one that works", err)
			err = n.checkRemoval(id)
			check(errs.CodeOf(err) == errs.QuorumLoss, "asked through a follower", err)
			check(len(n.PeerHealth()) == 0, "only the leader knows", n.PeerHealth())
		}
		err := leader.CheckRemoval(dead)
		check(err == nil, "the one that is dead", err)
		reachable, all := leader.voters()
		check(reachable == 2 && all == 3, "voters that answer", []int{reachable, all})
		_, _, now := leader.Leader()
		return leader.IsLeader() && now == term
	})
	for _, what := range wrong {
		t.Error(what)
	}
	g.open(dead)
	g.until("it is back", func() bool { return g.leader().PeerHealth()[dead] == 0 })
}

func TestSixthNodeReplacesALostVoter(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, func(c *Config) { c.Timing.Lost = time.Second })
		for i := 1; i <= 6; i++ {
			g.open(fmt.Sprintf("n%d", i))
		}
		g.must(g.nodes["n1"].Bootstrap("n1"))
		g.join(6)
		leader, spare := g.leader(), ""
		for _, m := range leader.Members() {
			if !m.Voter {
				spare = m.ID
			}
		}
		lost := "n1"
		if leader.id == lost {
			lost = "n2"
		}
		if lost == spare {
			lost = "n3"
		}
		g.kill(lost)
		g.manage(func() bool {
			for _, m := range g.leader().Members() {
				if m.ID == spare && m.Voter {
					return true
				}
			}
			return false
		})
		if _, all := g.leader().voters(); all != maxVoters {
			t.Errorf("%d voters", all)
		}
	})
}

// A removed node's ID is rejected in both directions, and the node is told why.
func TestRemovedPeer(t *testing.T) {
	ca, err := pki.NewCA("c1")
	if err != nil {
		t.Fatal(err)
	}
	removed := errs.New(errs.RemovedPeer, "node n2 was removed").WithHint("join under a new ID")
	port := func(id string, authorize func(string) error) *Port {
		bundle, err := ca.Issue(id, nil)
		if err != nil {
			t.Fatal(err)
		}
		p, err := NewPort(PortConfig{Bind: "127.0.0.1:0", Bundle: bundle, Authorize: authorize})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := p.Close(); err != nil {
				t.Error(err)
			}
		})
		return p
	}
	gone := port("n2", nil)
	n1 := port("n1", func(id string) error {
		if id == "n2" {
			return removed
		}
		return nil
	})
	get := func(from *Port, to string, at *Port) error {
		c := &Cluster{cfg: Config{Network: from}}
		return c.queryPeer(soon(t), Member{ID: to, Addr: at.Addr()}, pathStatus, nil)
	}
	if err := get(gone, "n1", n1); errs.CodeOf(err) != errs.RemovedPeer || errs.From(err).Hint != removed.Hint {
		t.Errorf("it is told: %v", err)
	}
	// A local rejection uses a different code. Otherwise it would look as if the peer had removed this node.
	if err := get(n1, "n2", gone); errs.CodeOf(err) != errs.Unavailable || !errors.Is(err, removed) {
		t.Errorf("nobody dials it: %v", err)
	}
	conn, err := gone.Raft().Dial(serverAddress("n1", n1.Addr()), patience)
	if err == nil { // in TLS 1.3, the client finishes before the server verifies it
		_, err = conn.Read(make([]byte, 1))
	}
	if err == nil {
		t.Error("it may speak Raft")
	}
	if _, err := n1.Raft().Dial(serverAddress("n2", gone.Addr()), patience); errs.CodeOf(err) != errs.RemovedPeer {
		t.Errorf("raft dials: %v", err)
	}
	// A node that was just removed can still connect to relay user requests, but not for Raft.
	lenient, err := NewPort(PortConfig{Bind: "127.0.0.1:0", Bundle: n1.cfg.Bundle, Authorize: n1.cfg.Authorize, AcceptHTTP: func(string) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	defer lenient.Close()
	go func() { _ = http.Serve(lenient.HTTP(), http.NotFoundHandler()) }() // returns when the port is closed
	if err := get(gone, "n1", lenient); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("the request did not reach the handler: %v", err)
	}
	if conn, err = gone.Raft().Dial(serverAddress("n1", lenient.Addr()), patience); err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if err == nil {
		t.Error("a removed node opened a Raft connection")
	}
	if _, err := NewPort(PortConfig{Bind: n1.Addr(), Bundle: n1.cfg.Bundle}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("one port twice: %v", err)
	}
}

func TestPortsReachTheIntendedNode(t *testing.T) {
	g := newGroup(t, false, nil)
	a, b := g.open("n1"), g.open("n2")
	for _, to := range []struct {
		id string
		ok bool
	}{{"n2", true}, {"", true}, {"n3", false}} {
		err := a.queryPeer(soon(t), Member{ID: to.id, Addr: b.addr}, pathStatus, nil)
		if (err == nil) != to.ok {
			t.Errorf("meaning %q: %v", to.id, err)
		}
	}
	conn, err := a.net.Raft().Dial(serverAddress("n2", b.addr), patience)
	g.must(err)
	a.net.(*Port).Disconnect("n2")
	if _, err := conn.Write([]byte{0}); err == nil {
		t.Error("it was cut off")
	}
	if err := conn.Close(); err == nil {
		t.Error("it was closed before")
	}
	req, err := http.NewRequestWithContext(soon(t), http.MethodGet, PeerURL("n2", b.addr, "/nowhere"), nil)
	g.must(err)
	resp, err := a.net.Client().Do(req)
	g.must(err)
	if g.must(resp.Body.Close()); resp.StatusCode != http.StatusNotFound {
		t.Error(resp.Status)
	}
}

func TestManageMembersStopsWithItsContext(t *testing.T) {
	g := newGroup(t, true, nil)
	g.form(1)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	g.leader().ManageMembers(ctx, func() []DesiredMember { return nil }, func() <-chan struct{} { return nil })
	if err := g.leader().take(ctx, step{kind: stepRemove, member: Member{ID: "n9"}}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// A leader that has transferred leadership does not check the members in a busy loop while its role winds down.
func TestFormerLeaderPollsPeriodically(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		old, looks := g.leader(), 0
		ctx, cancel := context.WithTimeout(t.Context(), 20*old.cfg.Timing.Try)
		defer cancel()
		others := slices.DeleteFunc(slices.Clone(g.desired), func(d DesiredMember) bool { return d.ID == old.id })
		old.ManageMembers(ctx, func() []DesiredMember {
			if looks++; looks > 1000 {
				cancel() // otherwise virtual time would not advance
			}
			return others
		}, func() <-chan struct{} { return nil })
		if old.IsLeader() || looks < 20 || looks > 100 {
			t.Errorf("it looked %d times in 20 of its pauses; it leads: %v", looks, old.IsLeader())
		}
	})
}

// A new leader does not report nodes as reachable before it has had time to notice that they are silent.
func TestNewLeaderAssumesNoPeerIsReachable(t *testing.T) {
	c := &Cluster{cfg: Config{NodeID: "n1", Timing: Timing{Try: time.Second}}}
	c.view.since = time.Now()
	if got := c.aged(map[string]time.Duration{"n2": 0, "n3": time.Minute}); got["n2"] != 1 || got["n3"] != time.Minute {
		t.Fatalf("%v", got)
	}
	c.view.since = time.Now().Add(-2 * time.Second)
	if got := c.aged(map[string]time.Duration{"n2": 0}); got["n2"] != 0 {
		t.Fatalf("%v", got)
	}
}

func TestRemovalWaitsForAStalledVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, nil)
		g.form(3)
		leader, stalled := g.leader(), g.follower().id
		g.memory.Pause(stalled)
		g.until("the stall is noticed", func() bool { return leader.failureDurations()[stalled] > 0 })
		if err := leader.CheckRemoval(leader.id); errs.CodeOf(err) != errs.QuorumLoss {
			t.Errorf("while the voter is unreachable: %v", err)
		}
		time.AfterFunc(time.Second, func() { g.memory.Continue(stalled) })
		if err := leader.CheckRemoval(leader.id); err != nil {
			t.Errorf("after a short stall: %v", err)
		}
	})
}
