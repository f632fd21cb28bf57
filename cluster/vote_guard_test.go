package cluster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/internal/base/testtier"
)

func TestNodeMissingEntriesVotesOnlyForUpToDateCandidates(t *testing.T) {
	for name, c := range map[string]struct {
		voteGuard *voteGuard
		term      uint64
		last      logPos
		votes     bool
		stands    bool
	}{
		"nobody was asked yet":            {&voteGuard{}, 5, logPos{4, 100}, false, false},
		"it has all it had":               {&voteGuard{open: true}, 5, logPos{}, true, true},
		"the candidate has less":          {&voteGuard{open: true, lostEnd: logPos{4, 100}}, 5, logPos{4, 99}, false, false},
		"the candidate has as much":       {&voteGuard{open: true, lostEnd: logPos{4, 100}}, 5, logPos{4, 100}, true, false},
		"the candidate's term is later":   {&voteGuard{open: true, lostEnd: logPos{4, 100}}, 6, logPos{5, 7}, true, false},
		"the candidate's term is earlier": {&voteGuard{open: true, lostEnd: logPos{4, 100}}, 6, logPos{3, 700}, false, false},
		"it voted in that term":           {&voteGuard{open: true, voted: 6}, 6, logPos{5, 7}, false, false},
		"it voted in an earlier one":      {&voteGuard{open: true, voted: 5}, 6, logPos{5, 7}, true, true},
	} {
		if got := c.voteGuard.mayVote(c.term, c.last); got != c.votes {
			t.Errorf("%s: it votes: %v", name, got)
		}
		if got := c.voteGuard.mayCampaign(c.term); got != c.stands {
			t.Errorf("%s: it stands: %v", name, got)
		}
		answer := make(chan raft.RPCResponse, 1)
		ask := &raft.RequestVoteRequest{ID: []byte("n2"), Term: c.term, LastLogIndex: c.last.Index, LastLogTerm: c.last.Term}
		if refused := c.voteGuard.intercept(raft.RPC{Command: ask, RespChan: answer}); refused == c.votes {
			t.Errorf("%s: the request is refused: %v", name, refused)
		} else if refused && (<-answer).Response.(*raft.RequestVoteResponse).Granted {
			t.Errorf("%s: the refusal is a vote", name)
		}
		if seen := c.voteGuard.peerProgress.get("n2"); seen != (nodeProgress{Last: c.last, Voted: c.term}) {
			t.Errorf("%s: of the candidate it remembers %+v", name, seen)
		}
	}
}

// restore overwrites a node's files in place with an older copy, like a disk that is reverted to a snapshot.
func restore(t *testing.T, from, to string) {
	t.Helper()
	for _, name := range []string{boltFile, highWaterFile, peerProgressFile} {
		data, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, name), data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A node with an older copy of its log must not help elect a lagging node that lacks writes which it acknowledged.
// Here, the node that has those writes is slow to start an election.
func TestSystemStaleLogCopyCannotVote(t *testing.T) {
	testtier.Slow(t)
	slow := ""
	g := newGroup(t, false, func(cfg *Config) {
		if cfg.NodeID == slow {
			cfg.Timing.Heartbeat, cfg.Timing.Election = 2*time.Second, 2*time.Second
		}
	})
	g.form(3)
	leader := g.leader()
	var behind []string
	for id := range g.nodes {
		if id != leader.id {
			behind = append(behind, id)
		}
	}
	older, away := behind[0], behind[1]
	g.propose(leader, "before")
	g.kill(older)
	copied := copyDir(t, filepath.Join(g.dir, older))
	g.kill(away)
	slow = older // so that it does not take over when a busy machine delays heartbeats
	g.open(older)
	var want []string
	for i := 0; i < 10 || g.leader() != leader; i++ { // after an unplanned election, the leadership is transferred back
		want = append(want, fmt.Sprintf("write %d", i))
		g.propose(g.lead(leader.id), want[i])
	}
	g.kill(leader.id)
	g.kill(older)
	restore(t, copied, filepath.Join(g.dir, older))
	slow = leader.id
	g.open(leader.id)
	back := g.open(older)
	g.until("it is told what it had", func() bool { id, _, _ := back.Leader(); return back.voteGuard.missing() != logPos{} || id != "" })
	g.open(away)
	g.propose(g.leader(), "after")
	for id, n := range g.nodes {
		g.until(id+" has everything", func() bool { return slices.Contains(n.machine.ids(), "after") })
		for _, w := range want {
			if !slices.Contains(n.machine.ids(), w) {
				t.Errorf("%s lost the acknowledged %q", id, w)
			}
		}
	}
	g.until("the older copy votes again", func() bool { return g.nodes[older].voteGuard.mayCampaign(1 << 40) })
}

// A copied log may be out of date, so the node votes only after enough peers, or an operator, confirm it.
func TestACopiedLogWaitsForTheOthers(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	g.propose(g.leader(), "before")
	for id := range g.nodes {
		g.until(id+" knows its file", func() bool { return g.nodes[id].voteGuard.isOpen() })
		g.kill(id)
	}
	dir := filepath.Join(g.dir, "n1")
	copied := copyDir(t, dir)
	g.must(os.Remove(filepath.Join(dir, boltFile)))
	restore(t, copied, dir)
	n1 := g.open("n1")
	g.until("n2, whose file is the one it had, votes without n3", g.open("n2").voteGuard.isOpen)
	if n1.voteGuard.mayVote(1<<40, logPos{1 << 40, 1}) || n1.voteGuard.mayCampaign(1<<40) {
		t.Fatal("it has a vote, and n3 was not asked")
	}
	g.until("it says that it waits for n3", func() bool { no := n1.Status().NoVote; return no != nil && slices.Equal(no.Waits, []string{"n3"}) })
	g.open("n3")
	g.until("n1 has heard both", n1.voteGuard.isOpen)
	if no := n1.Status().NoVote; no != nil {
		t.Errorf("it has a vote, and says %+v", no)
	}
	g.propose(g.leader(), "after")

	for id := range g.nodes {
		g.kill(id)
	}
	g.must(os.Remove(filepath.Join(dir, boltFile)))
	restore(t, copied, dir)
	write(t, filepath.Join(dir, trustFile), "")
	g.open("n1")
	g.open("n2")
	g.propose(g.leader(), "without n3")
	if _, err := os.Stat(filepath.Join(dir, trustFile)); err == nil {
		t.Error("an operator's word counts more than once")
	}
}

// Version 0.1.0 does not support this request, which must not block other nodes.
func TestAnEarlierVersionHasSeenNothing(t *testing.T) {
	g := newGroup(t, true, nil)
	n := g.open("n1")
	peer := g.memory.Node("n2")
	server := &http.Server{Handler: http.NotFoundHandler()}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(peer.HTTP()) }()
	said, err := n.requestProgress(soon(t), Member{ID: "n2", Addr: peer.Addr()})
	if err != nil || said != (progressReport{}) {
		t.Errorf("it has seen %+v: %v", said, err)
	}
	if err := errors.Join(server.Close(), peer.Close()); err != nil {
		t.Error(err)
	}
	<-ended
}

func TestPeerProgressSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	var first, second, torn peerProgress
	if err := first.open(dir); err != nil {
		t.Fatal(err)
	}
	first.observe("n2", nodeProgress{Last: logPos{3, 50}, Voted: 2})
	first.observe("n2", nodeProgress{Last: logPos{3, 40}, Voted: 3}) // recorded progress never decreases
	first.observe("n3", nodeProgress{Last: logPos{2, 60}})
	first.observe("n3", nodeProgress{Last: logPos{3, 55}}) // another leader truncated its log
	if err := first.close(); err != nil {
		t.Fatal(err)
	}
	if err := second.open(dir); err != nil {
		t.Fatal(err)
	}
	if n2, n3 := second.get("n2"), second.get("n3"); n2 != (nodeProgress{logPos{3, 50}, 3}) || n3 != (nodeProgress{Last: logPos{3, 55}}) {
		t.Errorf("it remembers %+v and %+v", n2, n3)
	}
	if err := second.close(); err != nil {
		t.Fatal(err)
	}
	change(t, filepath.Join(dir, peerProgressFile), func(b []byte) []byte { b[20] ^= 1; return b })
	if err := torn.open(dir); err != nil || torn.get("n2") != (nodeProgress{}) {
		t.Errorf("of a torn file it takes %+v: %v", torn.get("n2"), err)
	}
	if err := torn.close(); err != nil {
		t.Fatal(err)
	}
}

// A resync refills the log from the leader's snapshot, keeps the term and the vote, and sets the old log aside,
// wherever it is interrupted.
func TestSystemResyncStartsWithAnEmptyLog(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	for i := range 20 {
		g.propose(g.leader(), fmt.Sprint(i))
	}
	for name, cut := range map[string]func(dir, aside string){
		"at once":                     func(string, string) {},
		"the snapshots were moved":    func(dir, aside string) { move(t, dir, aside, "snapshots") },
		"the log was moved":           func(dir, aside string) { remake(t, dir); move(t, dir, aside, "snapshots", highWaterFile, boltFile) },
		"the fresh log was not whole": func(dir, _ string) { write(t, filepath.Join(dir, boltFile+".new"), "x") },
	} {
		follower, leader := g.follower(), g.leader()
		dir := filepath.Join(g.dir, follower.id)
		g.must(leader.Compact(soon(t)))
		g.must(follower.RequestResync())
		_, _, term := follower.Leader()
		g.kill(follower.id)
		files := logFiles{dir: dir}
		g.must(files.readResync())
		aside := files.path(oldLogsDir, files.resync.Aside)
		cut(dir, aside)
		again, err := g.tryOpen(follower.id, true)
		g.must(err)
		if _, _, now := again.Leader(); now < term {
			t.Errorf("%s: the term went back from %d to %d", name, term, now)
		}
		g.propose(leader, name)
		g.until("it is filled", func() bool { return slices.Contains(again.machine.ids(), name) })
		if got, want := again.machine.ids(), leader.machine.ids(); !slices.Equal(got, want) {
			t.Errorf("%s: it has %q, the leader %q", name, got, want)
		}
		if _, err := os.Stat(filepath.Join(aside, boltFile)); err != nil {
			t.Errorf("%s: what it had is gone: %v", name, err)
		}
		g.until("it votes again", func() bool { return again.voteGuard.mayCampaign(1 << 40) })
		if kept, err := os.ReadDir(files.path(oldLogsDir)); err != nil || len(kept) > maxOldLogs {
			t.Errorf("%s: %d logs are kept aside: %v", name, len(kept), err)
		}
	}
}

func move(t *testing.T, dir, aside string, names ...string) {
	t.Helper()
	if err := os.MkdirAll(aside, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)); err != nil {
			t.Fatal(err)
		}
	}
}

func remake(t *testing.T, dir string) {
	t.Helper()
	if _, err := newEmptyLog(filepath.Join(dir, boltFile), filepath.Join(dir, boltFile+".new")); err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
