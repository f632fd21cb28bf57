package cluster

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"kontiki/internal/base/testtier"
)

func TestVoteGuardRequiredResponses(t *testing.T) {
	others := []Member{{ID: "n2"}, {ID: "n3"}, {ID: "n4"}, {ID: "n5"}}
	set := func(ids ...string) map[string]bool {
		out := map[string]bool{}
		for _, id := range ids {
			out[id] = true
		}
		return out
	}
	for name, c := range map[string]struct {
		poll poll
		want bool
	}{
		"it is alone":         {poll{strict: true}, true},
		"nobody has answered": {poll{others: others, needed: 4}, false},
		"nobody is there":     {poll{others: others, needed: 4, silent: set("n2", "n3", "n4", "n5")}, true},
		"one is still asked":  {poll{others: others, needed: 4, responded: set("n2"), silent: set("n3", "n4")}, false},
		"nobody is there, and its files were moved":      {poll{strict: true, others: others, needed: 3, silent: set("n2", "n3", "n4", "n5")}, false},
		"too few are there, and its files were moved":    {poll{strict: true, others: others, needed: 3, responded: set("n2", "n3"), silent: set("n4", "n5")}, false},
		"enough have answered, and its files were moved": {poll{strict: true, others: others, needed: 3, responded: set("n2", "n3", "n5"), silent: set("n4")}, true},
		"who answered is no member any more":             {poll{strict: true, others: others, needed: 3, responded: set("n2", "n3", "n6")}, false},
	} {
		if got := c.poll.hasQuorum(); got != c.want {
			t.Errorf("%s: it votes: %v", name, got)
		}
	}
}

// If a node's files were moved while the membership changed, it learns from the leader which members to ask.
func TestMovedLogPollsTheCurrentMembers(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	leader, moved := g.leader(), g.follower()
	gone := ""
	for id := range g.nodes {
		if id != leader.id && id != moved.id {
			gone = id
		}
	}
	g.until("it knows its file", moved.voteGuard.isOpen)
	g.kill(moved.id)
	dir := filepath.Join(g.dir, moved.id)
	copied := copyDir(t, dir)
	g.must(os.Remove(filepath.Join(dir, boltFile)))
	restore(t, copied, dir)

	added := g.open("n4")
	g.desired = append(g.desired, DesiredMember{ID: "n4", Addr: added.addr})
	g.manage(func() bool { return g.leader().votersKnown() == 4 })
	g.desired = slices.DeleteFunc(g.desired, func(d DesiredMember) bool { return d.ID == gone })
	g.manage(func() bool { return g.leader().votersKnown() == 3 })
	g.kill(gone)
	g.until("it votes, though a member that it knew is gone", g.open(moved.id).voteGuard.isOpen)
}

// Only the candidate sees a vote. If the candidate is down, a node whose files were moved infers from the others' terms
// that it may have voted in them. The cluster then starts in a later term, whatever terms its nodes had.
func TestMovedLogsDoNotVoteTwiceInATerm(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	for id := range g.nodes {
		g.until(id+" knows its file", g.nodes[id].voteGuard.isOpen)
	}
	behind := g.follower().id // it will have a later term and a shorter log than the others
	g.kill(behind)
	g.propose(g.leader(), "before")
	for id := range g.nodes {
		g.kill(id)
		dir := filepath.Join(g.dir, id)
		copied := copyDir(t, dir)
		g.must(os.Remove(filepath.Join(dir, boltFile)))
		restore(t, copied, dir)
	}
	const late = 50
	log, err := openBolt(filepath.Join(g.dir, behind, boltFile))
	g.must(err)
	key := []byte("CurrentTerm")
	g.must(log.Set(key, sealValue(key, binary.BigEndian.AppendUint64(nil, late))))
	g.must(log.Close())
	for id := range g.nodes {
		g.open(id)
	}
	g.propose(g.leader(), "after")
	for id, n := range g.nodes {
		g.until(id+" has heard both", n.voteGuard.isOpen)
		if voted := n.voteGuard.votedIn(); id != behind && voted < late {
			t.Errorf("%s may vote in term %d again", id, voted+1)
		}
	}
	if _, _, term := g.leader().Leader(); term <= late {
		t.Errorf("the leader's term is %d", term)
	}
}

func TestCandidateLearnsOfALaterTerm(t *testing.T) {
	b := &voteGuard{open: true, voted: 9}
	answer := make(chan raft.RPCResponse, 1)
	if !b.intercept(raft.RPC{Command: &raft.RequestPreVoteRequest{Term: 6}, RespChan: answer}) {
		t.Fatal("it may vote in a term in which it has")
	}
	if got := (<-answer).Response.(*raft.RequestPreVoteResponse); got.Granted || got.Term != 9 {
		t.Errorf("it answers %+v", got)
	}
}
