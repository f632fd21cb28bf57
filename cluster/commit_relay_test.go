package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"kontiki/fsm"
)

// fakeLeader sends a node entries as the leader of term 1 would.
type fakeLeader struct {
	t    *testing.T
	tr   *raft.NetworkTransport
	term uint64 // of the leader and of its last entry
	last uint64
}

// leadFrom makes the fake node n2 the leader of n1, which is not a voter and so never challenges it.
func leadFrom(g *group) *fakeLeader {
	l := &fakeLeader{t: g.t, term: 1, tr: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: g.memory.Node("n2").Raft(), MaxPool: 1, MaxRPCsInFlight: 1, Timeout: patience})}
	g.t.Cleanup(func() { g.must(l.tr.Close()) })
	servers := raft.Configuration{Servers: []raft.Server{
		{ID: "n2", Address: serverAddress("n2", "n2"), Suffrage: raft.Voter},
		{ID: "n1", Address: serverAddress("n1", "n1"), Suffrage: raft.Nonvoter},
	}}
	l.send(0, &raft.Log{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(servers)})
	return l
}

func (l *fakeLeader) send(commit uint64, entry *raft.Log) {
	args := &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n2"), Addr: []byte(serverAddress("n2", "n2")),
		Term: l.term, PrevLogEntry: l.last, LeaderCommitIndex: commit, Entries: []*raft.Log{entry},
	}
	if l.last > 0 {
		args.PrevLogTerm = l.term
	}
	l.last++
	entry.Index, entry.Term = l.last, l.term
	var resp raft.AppendEntriesResponse
	if err := l.tr.AppendEntries("n1", serverAddress("n1", "n1"), args, &resp); err != nil || !resp.Success {
		l.t.Errorf("entry %d: %+v, %v", l.last, resp, err)
	}
}

func note(id string) *raft.Log {
	return &raft.Log{Type: raft.LogCommand, Data: fsm.EncodeEntry([][]byte{command(id).Encode()})}
}

// If a request brings a new entry and commits the previous one, a follower applies the committed entry without waiting
// to store the new one.
func TestACommittedEntryIsAppliedBeforeTheNextIsStored(t *testing.T) {
	gate := &gatedLog{}
	g := newGroup(t, true, gate.install)
	n := g.open("n1")
	l := leadFrom(g)
	l.send(1, note("a"))
	open, sent := gate.block(), make(chan struct{})
	defer open()
	go func() {
		defer close(sent)
		l.send(2, note("b"))
	}()
	g.until("the first is applied", func() bool { return slices.Equal(n.machine.ids(), []string{"a"}) })
	open()
	<-sent
	n.transport.relay.committed(commitPoint{term: 1, index: 3})
	g.until("the leader's word is enough", func() bool { return slices.Equal(n.machine.ids(), []string{"a", "b"}) })
}

// A write through a follower is visible there as soon as it returns, without waiting for the next entry or for
// Timing.Commit.
func TestForwardedWriteIsVisibleAfterItsResponse(t *testing.T) {
	g := newGroup(t, true, func(c *Config) { c.Timing.Commit = 2 * patience })
	g.form(3)
	n := g.follower()
	g.propose(n, "a")
	if got := n.machine.ids(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("applied: %v", got)
	}
}

// raftStub records and responds to the requests that a relay forwards.
type raftStub struct {
	t     *testing.T
	in    chan raft.RPC
	relay *relay
	taken []raft.AppendEntriesRequest
}

func newRaftStub(t *testing.T) *raftStub {
	s := &raftStub{t: t, in: make(chan raft.RPC)}
	s.relay = newRelay(s.in, nil)
	s.relay.done.Go(s.relay.run)
	t.Cleanup(s.relay.close)
	return s
}

// take responds to the next request.
func (s *raftStub) take(success bool) {
	s.t.Helper()
	select {
	case rpc := <-s.relay.out:
		s.taken = append(s.taken, *rpc.Command.(*raft.AppendEntriesRequest))
		rpc.Respond(&raft.AppendEntriesResponse{Success: success}, nil)
	case <-time.After(patience):
		s.t.Fatal("nothing is handed on")
	}
}

func (s *raftStub) send(args raft.AppendEntriesRequest) {
	s.in <- raft.RPC{Command: &args, RespChan: make(chan raft.RPCResponse, 1)}
}

func TestRelay(t *testing.T) {
	entries := []*raft.Log{{Index: 8, Term: 3}, {Index: 9, Term: 3}}
	with := raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, Entries: entries}
	committing := func(args raft.AppendEntriesRequest, index uint64) raft.AppendEntriesRequest {
		args.LeaderCommitIndex = index
		return args
	}
	at7, at9 := raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2}, raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 9, PrevLogTerm: 3}
	for name, c := range map[string]struct {
		play func(s *raftStub)
		want []raft.AppendEntriesRequest
	}{
		"what is committed goes first, and once": {func(s *raftStub) {
			s.send(committing(with, 6))
			s.take(true)
			s.take(true)
			s.send(committing(with, 6))
			s.take(true)
		}, []raft.AppendEntriesRequest{committing(at7, 6), committing(with, 6), committing(with, 6)}},
		"not beyond where the logs agree": {func(s *raftStub) {
			s.send(committing(with, 9))
			s.take(true)
			s.take(true)
		}, []raft.AppendEntriesRequest{committing(at7, 7), committing(with, 9)}},
		"a refusal is no end": {func(s *raftStub) {
			s.send(committing(with, 6))
			s.take(false)
			s.take(false)
			s.send(committing(with, 6))
			s.take(true)
			s.take(true)
		}, []raft.AppendEntriesRequest{committing(at7, 6), committing(with, 6), committing(at7, 6), committing(with, 6)}},
		"nothing to tell": {func(s *raftStub) {
			s.send(with)
			s.take(true)
			s.send(committing(at7, 7))
			s.take(true)
		}, []raft.AppendEntriesRequest{with, committing(at7, 7)}},
		"the leader's word": {func(s *raftStub) {
			s.send(with)
			s.take(true)
			s.relay.committed(commitPoint{term: 3, index: 20})
			s.take(true)
		}, []raft.AppendEntriesRequest{with, committing(at9, 9)}},
		"the word of a later leader, whose log nothing is known of": {func(s *raftStub) {
			s.send(with)
			s.take(true)
			s.relay.committed(commitPoint{term: 4, index: 8})
			s.send(with)
			s.take(true)
		}, []raft.AppendEntriesRequest{with, with}},
		"a word before any request": {func(s *raftStub) {
			s.relay.committed(commitPoint{term: 3, index: 8})
			s.send(with)
			s.take(true)
			s.take(true)
		}, []raft.AppendEntriesRequest{with, committing(at9, 8)}},
		"a word before the entries it is about": {func(s *raftStub) {
			s.send(at7)
			s.take(true)
			s.relay.committed(commitPoint{term: 3, index: 9})
			s.take(true)
			s.send(with)
			s.take(true)
			s.take(true)
		}, []raft.AppendEntriesRequest{at7, committing(at7, 7), with, committing(at9, 9)}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRaftStub(t)
			c.play(s)
			if diff := cmp.Diff(c.want, s.taken); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// A relay can stop whatever it is waiting for, because Raft never responds after shutdown.
func TestRelayEnds(t *testing.T) {
	for name, play := range map[string]func(s *raftStub){
		"idle":               func(*raftStub) {},
		"Raft takes nothing": func(s *raftStub) { s.send(raft.AppendEntriesRequest{Term: 1}) },
		"Raft answers nothing": func(s *raftStub) {
			s.send(raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, LeaderCommitIndex: 1, Entries: []*raft.Log{{Index: 2}}})
			<-s.relay.out
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRaftStub(t)
			play(s)
			s.relay.close()
			s.relay.close()
		})
	}
}
