package cluster

import (
	"bytes"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// install sends a state as the snapshot up to the given index.
func (l *fakeLeader) install(state []byte, index uint64) {
	servers := raft.Configuration{Servers: []raft.Server{
		{ID: "n2", Address: serverAddress("n2", "n2"), Suffrage: raft.Voter},
		{ID: "n1", Address: serverAddress("n1", "n1"), Suffrage: raft.Nonvoter},
	}}
	args := &raft.InstallSnapshotRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n2"), Addr: []byte(serverAddress("n2", "n2")),
		SnapshotVersion: raft.SnapshotVersionMax, Term: l.term, LastLogIndex: index, LastLogTerm: l.term,
		Configuration: raft.EncodeConfiguration(servers), ConfigurationIndex: 1, Size: int64(len(state)),
	}
	var resp raft.InstallSnapshotResponse
	if err := l.tr.InstallSnapshot("n1", serverAddress("n1", "n1"), args, &resp, bytes.NewReader(state)); err != nil || !resp.Success {
		l.t.Fatalf("snapshot %d: %+v, %v", index, resp, err)
	}
	l.last = index
}

// startFollower starts a node that follows a fake leader, and returns its state for use as a snapshot.
func startFollower(t *testing.T) (*group, *node, *fakeLeader, []byte) {
	g := newGroup(t, true, nil)
	n := g.open("n1")
	l := leadFrom(g)
	var state bytes.Buffer
	_, err := n.machine.Snapshot().WriteTo(&state)
	g.must(err)
	return g, n, l, state.Bytes()
}

// The responses are lost, so the leader repeats the first entries after a snapshot, or the snapshot itself. An older snapshot arrives
// late, and a newer one covers only entries that the follower has.
func TestAFollowerAcceptsRetriesAfterASnapshot(t *testing.T) {
	g, n, l, state := startFollower(t)
	l.install(state, 10)
	l.send(10, note("a"))

	l.last = 10
	l.send(11, note("a"))
	l.install(state, 10)
	l.send(11, note("a"))
	l.send(12, note("b"))

	l.install(state, 5)
	l.install(state, 11)
	l.send(12, note("b"))
	l.send(13, note("c"))
	g.until("the entries are applied", func() bool { return slices.Equal(n.machine.ids(), []string{"a", "b", "c"}) })
}

func TestAFollowerAcceptsEntriesAfterASnapshotThatIsShorterThanItsDivergedLog(t *testing.T) {
	g, n, l, state := startFollower(t)
	for range 6 {
		l.send(1, note("uncommitted"))
	}
	l.term++
	l.install(state, 3)
	l.send(3, note("a"))
	l.send(5, note("b"))
	g.until("the entries are applied", func() bool { return slices.Equal(n.machine.ids(), []string{"a", "b"}) })
}
