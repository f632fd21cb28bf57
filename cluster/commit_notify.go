package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/internal/base/fault"
)

// notifyDelay is how long the leader waits before it sends a commit notification, because a new entry may arrive
// meanwhile and carry the commit index instead.
const notifyDelay = time.Millisecond

// commitNotifier sends followers the new commit index when no further entry carries it. Raft itself does so only every
// Timing.Commit, and an interval short enough for waiting readers would dominate an idle leader's CPU use. A
// notification is an empty AppendEntries request that Raft could have sent itself: the follower's latest request with
// the current commit index.
type commitNotifier struct {
	mu        sync.Mutex
	followers map[raft.ServerID]*followerCommit
	stored    chan struct{} // signaled when a follower has entries that it does not know are committed
	entry     atomic.Bool   // a new entry is being appended and will carry the commit index
}

// beginAppend records that a new entry is being appended. Call done once it is committed or has failed.
func (n *commitNotifier) beginAppend() (done func()) {
	n.entry.Store(true)
	return func() {
		n.entry.Store(false)
		n.wake()
	}
}

func (n *commitNotifier) wake() {
	select {
	case n.stored <- struct{}{}:
	default:
	}
}

// followerCommit tracks what a follower last acknowledged.
type followerCommit struct {
	target raft.ServerAddress
	// last is an AppendEntries request without entries, positioned after the last entry that the follower accepted.
	last     *raft.AppendEntriesRequest
	notified uint64 // the commit index that the follower knows
	busy     bool   // a notification is in flight
}

func newCommitNotifier() *commitNotifier {
	return &commitNotifier{followers: map[raft.ServerID]*followerCommit{}, stored: make(chan struct{}, 1)}
}

// recordAccepted records that a follower accepted an AppendEntries request from Raft.
func (n *commitNotifier) recordAccepted(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest) {
	last := after(args)
	told := min(args.LeaderCommitIndex, last.PrevLogEntry)
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.followers[id]
	if f == nil || f.last.Term != last.Term {
		f = &followerCommit{}
		n.followers[id] = f
	}
	f.target, f.last, f.notified = target, last, max(f.notified, told)
	if f.notified < last.PrevLogEntry {
		n.wake()
	}
}

// commitNotice is a commit notification to send.
type commitNotice struct {
	to     raft.ServerID
	target raft.ServerAddress
	args   *raft.AppendEntriesRequest
}

// due returns the notifications to send, given the leader's term, last index and commit index. wait is true if more
// notifications will be due shortly.
func (n *commitNotifier) due(term, last, commit uint64) (due []commitNotice, wait bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, f := range n.followers {
		has := f.last.PrevLogEntry
		switch {
		case f.last.Term != term:
			delete(n.followers, id)
		case has < last || f.notified >= has:
			// Send nothing if the follower already knows the commit index, or will learn it with the entries that it
			// still lacks.
		case f.busy || commit <= f.notified:
			wait = true
		default:
			args := *f.last
			args.LeaderCommitIndex = min(commit, has)
			due, f.busy = append(due, commitNotice{id, f.target, &args}), true
			wait = wait || commit < has
		}
	}
	return due, wait
}

// sent records the result of a notification. After an error, Raft's next request carries the commit index.
func (n *commitNotifier) sent(what commitNotice, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.followers[what.to]
	if f == nil || f.last.Term != what.args.Term {
		return
	}
	if f.busy = false; err == nil {
		f.notified = max(f.notified, what.args.LeaderCommitIndex)
	}
}

// runCommitNotifier sends commit notifications until the cluster stops.
func (c *Cluster) runCommitNotifier() {
	for {
		select {
		case <-c.transport.commitNotifier.stored:
		case <-c.life.ctx.Done():
			return
		}
		for pause, wait := notifyDelay, true; wait && pause < c.cfg.Timing.Commit; pause *= 2 {
			c.pause(c.life.ctx, nil, pause)
			if c.transport.commitNotifier.entry.Load() {
				break
			}
			var due []commitNotice
			due, wait = c.transport.commitNotifier.due(c.logPosition())
			for _, n := range due {
				c.spawn(func() { c.transport.sendNotice(n) })
			}
		}
	}
}

// logPosition returns the current term, the last index and the commit index. The commit index is never from a later
// term than the returned term.
//
// The term must be read last. If it were read first, a leader that is deposed between the reads would pair its old term
// with its successor's commit index, and a follower still in the old term would apply entries that were never
// committed.
func (c *Cluster) logPosition() (term, last, commit uint64) {
	commit = c.raft.CommitIndex()
	// Tests use this fault point only to pause the goroutine, so its error is ignored.
	_ = fault.Point("cluster.notice.between")
	last = c.raft.LastIndex()
	return c.raft.CurrentTerm(), last, commit
}

// sendNotice sends a commit notification. It ignores the response; Raft learns the follower's state from its own
// requests.
func (t *transport) sendNotice(n commitNotice) {
	err := errStalled
	if !t.stall.stalled.Load() {
		err = t.NetworkTransport.AppendEntries(n.to, n.target, n.args, &raft.AppendEntriesResponse{})
	}
	t.commitNotifier.sent(n, err)
}
