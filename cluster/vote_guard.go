package cluster

import (
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A node that starts from an older copy of its data may have lost entries that it acknowledged and votes that it cast.
// Raft trusts its stores, so the vote guard sits in front of Raft, in the transport. Until such a node has caught up,
// it does not stand for election and votes only for candidates that have all of the lost entries. The node learns from
// the other members what it has lost (peer_progress.go).

// logPos is a position in a log: an entry's term and index.
type logPos struct {
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
}

// before reports whether a log that ends at p is less up to date, by Raft's own rule, than one that ends at o.
func (p logPos) before(o logPos) bool {
	return p.Term < o.Term || p.Term == o.Term && p.Index < o.Index
}

func later(a, b logPos) logPos {
	if a.before(b) {
		return b
	}
	return a
}

// voteGuard decides whether this node may vote or stand for election.
type voteGuard struct {
	mu sync.Mutex
	// open is set once the other members have responded or the wait for them has timed out. There is no timeout if the
	// log was moved.
	open    bool
	lostEnd logPos // where this node's log ended before it lost entries; zero if nothing was lost
	// voted is the last term in which this node voted, according to its peers. It is set only if the local store has
	// lost that vote.
	voted        uint64
	waits        []string // members that have not responded yet, while a quorum of responses is required
	peerProgress peerProgress
	wanted       atomic.Bool   // another node has asked this one to vote or to lead
	wake         chan struct{} // closed when wanted is set; may be nil
}

// want records that another node has asked this one to vote or to lead.
func (b *voteGuard) want() {
	if !b.wanted.Swap(true) && b.wake != nil {
		close(b.wake)
	}
}

var errNoVote = errors.New("this node cannot stand for election until it has caught up")

// mayVote reports whether this node may vote in a term for a candidate whose log ends at last.
func (b *voteGuard) mayVote(term uint64, last logPos) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open && term > b.voted && !last.before(b.lostEnd)
}

// mayCampaign reports whether this node may stand for election in a term.
func (b *voteGuard) mayCampaign(term uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open && term > b.voted && b.lostEnd == logPos{}
}

// NoVote explains why a node does not stand for election and restricts its votes.
type NoVote struct {
	Waits []string `json:"waits,omitempty"` // members that have yet to confirm the node's log, after the log was moved or copied
	Ends  uint64   `json:"ends,omitempty"`  // index at which the node's log ends now, if it has lost entries
	Went  uint64   `json:"went,omitempty"`  // index that the node's log must reach again
}

// noVote returns nil if the node votes normally.
func (c *Cluster) noVote() *NoVote {
	c.voteGuard.mu.Lock()
	out := NoVote{Waits: c.voteGuard.waits, Went: c.voteGuard.lostEnd.Index}
	c.voteGuard.mu.Unlock()
	if len(out.Waits) == 0 && out.Went == 0 {
		return nil
	}
	if out.Went > 0 {
		out.Ends = c.reach().Index
	}
	return &out
}

func (b *voteGuard) votedIn() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.voted
}

// intercept records the sender's progress, and rejects election requests that this node must not grant now. It reports
// whether it responded, in which case Raft must not see the request.
func (b *voteGuard) intercept(rpc raft.RPC) bool {
	switch r := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		// Ignore the request's new entries: they are not stored here yet, and may not be on any other node.
		b.peerProgress.observe(string(r.ID), nodeProgress{Last: logPos{r.PrevLogTerm, r.PrevLogEntry}})
	case *raft.InstallSnapshotRequest:
		b.peerProgress.observe(string(r.ID), nodeProgress{Last: logPos{r.LastLogTerm, r.LastLogIndex}})
	case *raft.RequestVoteRequest:
		b.want()
		last := logPos{r.LastLogTerm, r.LastLogIndex}
		b.peerProgress.observe(string(r.ID), nodeProgress{Last: last, Voted: r.Term})
		if !b.mayVote(r.Term, last) {
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: r.RPCHeader, Term: r.Term}, nil)
			return true
		}
	case *raft.RequestPreVoteRequest:
		b.want()
		last := logPos{r.LastLogTerm, r.LastLogIndex}
		b.peerProgress.observe(string(r.ID), nodeProgress{Last: last})
		if !b.mayVote(r.Term, last) {
			// Reject the pre-vote. Return at least the term of this node's lost vote, so that the candidate retries in
			// a later term.
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: r.RPCHeader, Term: max(r.Term, b.votedIn())}, nil)
			return true
		}
	case *raft.TimeoutNowRequest:
		b.want()
		if !b.mayCampaign(math.MaxUint64) {
			rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: r.RPCHeader}, errNoVote)
			return true
		}
	}
	return false
}

// refused reports whether the vote guard rejected an incoming request. Without a guard nothing is rejected.
func (r *relay) refused(rpc raft.RPC) bool { return r.voteGuard != nil && r.voteGuard.intercept(rpc) }

// acknowledged records the entries that a follower has stored.
func (b *voteGuard) acknowledged(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if b == nil || !resp.Success {
		return
	}
	last := logPos{args.PrevLogTerm, args.PrevLogEntry}
	if n := len(args.Entries); n > 0 {
		last = logPos{args.Entries[n-1].Term, args.Entries[n-1].Index}
	}
	b.peerProgress.observe(string(id), nodeProgress{Last: last})
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.voteGuard != nil && !t.voteGuard.mayCampaign(args.Term) {
		return errNoVote
	}
	err := t.NetworkTransport.RequestVote(id, target, args, resp)
	if t.voteGuard != nil && err == nil && resp.Granted {
		t.voteGuard.peerProgress.observe(string(id), nodeProgress{Voted: args.Term})
	}
	return err
}

// RequestPreVote implements raft.WithPreVote. A pre-vote is not binding, so it is allowed for a term in which this node
// has already voted; the election that follows moves the node to the next term.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	if t.voteGuard != nil && !t.voteGuard.mayCampaign(math.MaxUint64) {
		return errNoVote
	}
	return t.NetworkTransport.RequestPreVote(id, target, args, resp)
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	if t.voteGuard != nil && err == nil && resp.Success {
		t.voteGuard.peerProgress.observe(string(id), nodeProgress{Last: logPos{args.LastLogTerm, args.LastLogIndex}})
	}
	return err
}
