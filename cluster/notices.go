package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/internal/base/fault"
)

// noticeAfter is how long the leader waits, once a follower has stored entries, whether a further entry will say that they
// are committed.
const noticeAfter = time.Millisecond

// notices tells followers that what they have stored is committed when no further entry does. Raft itself would say so only
// every Timing.Commit: that often enough for who waits for it would cost an idle leader more than all the rest. A notice is a
// request without entries that Raft might have sent as well: the follower's latest one, with the commit index of now.
type notices struct {
	mu        sync.Mutex
	followers map[raft.ServerID]*noticed
	stored    chan struct{} // holds one value when a follower has stored what it does not know to be committed
	entry     atomic.Bool   // a further entry is on its way into the log, and will tell
}

// follows says that an entry is on its way; done says that it is committed, or will not be.
func (n *notices) follows() (done func()) {
	n.entry.Store(true)
	return func() {
		n.entry.Store(false)
		n.wake()
	}
}

func (n *notices) wake() {
	select {
	case n.stored <- struct{}{}:
	default:
	}
}

// noticed is what a follower has answered last.
type noticed struct {
	target raft.ServerAddress
	last   *raft.AppendEntriesRequest // where its log agrees with the leader's, in the form of a request without entries
	told   uint64                     // how far it knows the log to be committed
	busy   bool                       // a notice is on its way
}

func newNotices() *notices {
	return &notices{followers: map[raft.ServerID]*noticed{}, stored: make(chan struct{}, 1)}
}

// taken notes that a follower has taken a request of Raft's.
func (n *notices) taken(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest) {
	last := after(args)
	told := min(args.LeaderCommitIndex, last.PrevLogEntry)
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.followers[id]
	if f == nil || f.last.Term != last.Term {
		f = &noticed{}
		n.followers[id] = f
	}
	f.target, f.last, f.told = target, last, max(f.told, told)
	if f.told < last.PrevLogEntry {
		n.wake()
	}
}

// notice is one that is due.
type notice struct {
	to     raft.ServerID
	target raft.ServerAddress
	args   *raft.AppendEntriesRequest
}

// due gives the notices to send when the leader of a term has a log that ends at last and is committed up to commit. wait says
// that there will be more to tell in a moment.
func (n *notices) due(term, last, commit uint64) (due []notice, wait bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, f := range n.followers {
		has := f.last.PrevLogEntry
		switch {
		case f.last.Term != term:
			delete(n.followers, id)
		case has < last || f.told >= has: // the next entry tells it, or there is nothing to tell
		case f.busy || commit <= f.told:
			wait = true
		default:
			args := *f.last
			args.LeaderCommitIndex = min(commit, has)
			due, f.busy = append(due, notice{id, f.target, &args}), true
			wait = wait || commit < has
		}
	}
	return due, wait
}

// sent notes what came of a notice. After an error Raft's own next request tells.
func (n *notices) sent(what notice, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.followers[what.to]
	if f == nil || f.last.Term != what.args.Term {
		return
	}
	if f.busy = false; err == nil {
		f.told = max(f.told, what.args.LeaderCommitIndex)
	}
}

// giveNotice tells followers what is committed, as long as the cluster lives.
func (c *Cluster) giveNotice() {
	for {
		select {
		case <-c.transport.notices.stored:
		case <-c.life.ctx.Done():
			return
		}
		for pause, wait := noticeAfter, true; wait && pause < c.cfg.Timing.Commit; pause *= 2 {
			c.pause(c.life.ctx, nil, pause)
			if c.transport.notices.entry.Load() {
				break
			}
			var due []notice
			due, wait = c.transport.notices.due(c.logPosition())
			for _, n := range due {
				c.spawn(func() { c.transport.give(n) })
			}
		}
	}
}

// logPosition returns the current term, the last index and a commit index that belongs to that term or an earlier one.
//
// The term must be read last. If it were read first, a leader that is deposed between the reads would pair its old term with its
// successor's commit index, and a follower still in the old term would apply entries that were never committed.
func (c *Cluster) logPosition() (term, last, commit uint64) {
	commit = c.raft.CommitIndex()
	_ = fault.Point("cluster.notice.between") // tests pause here; there is nothing to fail
	last = c.raft.LastIndex()
	return c.raft.CurrentTerm(), last, commit
}

// give sends a notice. What the follower answers is for Raft to find out by itself.
func (t *transport) give(n notice) {
	err := errStalled
	if !t.stall.stalled.Load() {
		err = t.NetworkTransport.AppendEntries(n.to, n.target, n.args, &raft.AppendEntriesResponse{})
	}
	t.notices.sent(n, err)
}
