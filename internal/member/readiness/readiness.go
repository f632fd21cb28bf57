// Package readiness decides whether a node may accept writes and serve user traffic: after its start, while it lags
// behind the leader, and while it stops.
package readiness

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// Raft is the part of cluster.Cluster that a Tracker uses.
type Raft interface {
	LeaderID() string
	LeaderContact() time.Duration
	Stats() cluster.Stats
	ReadIndex(ctx context.Context) (uint64, error)
	ReplayLocal(ctx context.Context) error
	LazyReadIndex(ctx context.Context) (uint64, error)
	FindLeader(ctx context.Context, likely string) string
	Voters() []string
}

// Config holds the dependencies of a Tracker. All fields are required.
type Config struct {
	Node    string // this node's ID
	DataDir string // data directory, named in error hints
	Replica *fsm.FSM
	Raft    Raft
	// Listening returns an error while another process holds the node's HTTP ingress port.
	Listening func() error
	// Diverged returns an error while the node's state is known to differ from the other nodes'.
	Diverged func() error
	Logger   *slog.Logger
}

// Tracker tracks the readiness of one node. It is safe for concurrent use.
type Tracker struct {
	Config
	started  time.Time
	caughtUp chan struct{} // closed when everything committed before this start has been applied
	replayed chan struct{} // closed when no leader has responded, and the local log has been replayed instead
	serving  atomic.Bool   // whether the node accepts user traffic
	stopping atomic.Bool
	lag      lagState // measured once the node serves traffic
}

// New returns a Tracker for a node that is starting.
func New(cfg Config) *Tracker {
	return &Tracker{Config: cfg, started: time.Now(), caughtUp: make(chan struct{}), replayed: make(chan struct{})}
}

// MarkServing records that the node has finished starting and accepts user traffic.
func (t *Tracker) MarkServing() { t.serving.Store(true) }

// MarkStopping makes the node permanently unready.
func (t *Tracker) MarkStopping() { t.stopping.Store(true) }

// CatchUp returns once everything committed before the call has been applied locally.
func (t *Tracker) CatchUp(ctx context.Context) error {
	index, err := t.Raft.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return t.Replica.Wait(ctx, index)
}

// CatchUpAtStart retries CatchUp until it succeeds or ctx is cancelled. On success it calls done and then closes CaughtUp.
func (t *Tracker) CatchUpAtStart(ctx context.Context, done func()) {
	for try := 1; t.CatchUp(ctx) != nil; try++ {
		if backoff.For(ctx, backoff.Exponential(20*time.Millisecond, try, startPoll)) != nil {
			return
		}
	}
	done()
	close(t.caughtUp)
}

// CaughtUp returns a channel that is closed when the node has caught up after its start.
func (t *Tracker) CaughtUp() <-chan struct{} { return t.caughtUp }

const (
	// maxBehind is how many log entries a node may lag and still be sent requests.
	maxBehind = 100
	// leaderlessWait is how long a starting node waits for a leader before it serves traffic from its last committed
	// state. replayAfter is how long it waits before it replays its local log to rebuild that state.
	leaderlessWait = 10 * time.Second
	replayAfter    = time.Second
	// replayWait is how long an API request waits for a starting node.
	replayWait = 5 * time.Second
	// startPoll is how often a starting node checks for a leader.
	startPoll = replayAfter / 4
)

// AwaitReplay returns nil once the node has caught up after its start or, without a leader, has replayed its own log. Until then the
// state passes through its history, in which revoked tokens are still valid. It returns an error after replayWait.
func (t *Tracker) AwaitReplay(ctx context.Context) error {
	if t.IsCaughtUp() {
		return nil
	}
	select {
	case <-t.caughtUp:
		return nil
	case <-t.replayed:
		return nil
	case <-time.After(replayWait):
	case <-ctx.Done():
	}
	return t.catchingUp().WithHint("retry in a moment, or use another node")
}

func (t *Tracker) catchingUp() *errs.Error {
	return errs.New(errs.Unavailable, "node %q has started and is catching up with the cluster", t.Node)
}

// Ready returns nil if the node knows a leader and has caught up, and otherwise the reason why it should not receive
// writes.
func (t *Tracker) Ready() error {
	if t.stopping.Load() {
		return errs.New(errs.Unavailable, "node %q is stopping", t.Node)
	}
	if leader := t.Raft.LeaderID(); leader == "" {
		return errs.New(errs.NoLeader, "node %q has no known leader", t.Node).WithHint("check that a majority of the voters is running")
	}
	if !t.IsCaughtUp() {
		return t.catchingUp()
	}
	if err := t.checkLeaving(); err != nil {
		return err
	}
	return t.checkLag()
}

// Serves returns nil if the node can serve user traffic, and otherwise the reason why it cannot. Serving needs no
// leader: without a leader the state cannot change, so this node is as up to date as any other node. Lag counts only
// while there is a working leader.
func (t *Tracker) Serves() error {
	if t.stopping.Load() {
		return errs.New(errs.Unavailable, "node %q is stopping", t.Node)
	}
	if !t.serving.Load() && t.IsCaughtUp() {
		return errs.New(errs.Unavailable, "node %q is starting its projects", t.Node).WithHint("see the progress: kontiki repairs")
	}
	if !t.serving.Load() {
		return t.catchingUp().WithHint("if no leader is reachable within %s, the node starts serving traffic from its last known state", leaderlessWait)
	}
	if err := cmp.Or(t.Listening(), t.checkLeaving()); err != nil {
		return err
	}
	if !t.lag.hasLeader() {
		return nil
	}
	return t.checkLag()
}

// IsCaughtUp reports whether CaughtUp is closed.
func (t *Tracker) IsCaughtUp() bool {
	select {
	case <-t.caughtUp:
		return true
	default:
		return false
	}
}

// checkLeaving returns an error if the node is being removed or has diverged.
func (t *Tracker) checkLeaving() error {
	if self := t.Replica.State().Node(t.Node); self != nil && self.State == fsm.NodeLeaving {
		return errs.New(errs.Unavailable, "node %q is being removed", t.Node)
	}
	return t.Diverged()
}

// checkLag returns an error if the node is not keeping up with the committed log.
func (t *Tracker) checkLag() error {
	stats := t.Raft.Stats()
	if stats.DiskStalled {
		return errs.New(errs.Unavailable, "node %q has a stalled disk: a write to its Raft log is not completing", t.Node).WithHint("check the disk that holds %s", t.DataDir)
	}
	if t.lag.behind.Load() != nil || stats.CommitIndex > stats.AppliedIndex+maxBehind || t.Replica.State().Node(t.Node) == nil {
		return errs.New(errs.Unavailable, "node %q is %d log entries behind", t.Node, t.Committed()-min(stats.AppliedIndex, t.Committed()))
	}
	return nil
}

// AwaitState waits until there is a state to serve traffic from: the current state or, if no leader confirms the commit
// index for some time, the last committed state that this node has. Merely knowing a leader is not enough, because its
// disk may hang or it may be about to be replaced. AwaitState returns false if ctx is cancelled first.
func (t *Tracker) AwaitState(ctx context.Context) bool {
	var wg sync.WaitGroup
	defer wg.Wait()
	polling, cancel := context.WithCancel(ctx)
	defer cancel()
	var confirmed atomic.Pointer[time.Time]
	start := time.Now()
	confirmed.Store(&start)
	wg.Go(func() { pollCommitIndex(polling, t.Raft.ReadIndex, &confirmed) })
	tick := time.NewTicker(startPoll)
	defer tick.Stop()
	replayed, applied, moved := false, t.Replica.Applied(), start
	for {
		select {
		case <-t.caughtUp:
			t.Logger.Info("the node has caught up and now accepts user traffic", "index", t.Replica.Applied())
			return true
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
		if !replayed && time.Since(*confirmed.Load()) >= replayAfter {
			replayed = t.replay(ctx)
		}
		if now := t.Replica.Applied(); now != applied {
			applied, moved = now, time.Now()
		}
		if !replayed || time.Since(*confirmed.Load()) < leaderlessWait || t.Replica.State().Node(t.Node) == nil {
			continue
		}
		// A leader that is replaying a long log does not confirm the commit index, and its state is stale until it
		// finishes.
		if stats := t.Raft.Stats(); stats.CommitIndex > stats.AppliedIndex+maxBehind && time.Since(moved) < maxLag {
			continue
		}
		t.Logger.Warn("no leader is reachable; the node is serving traffic from its last committed state",
			"index", t.Replica.Applied(), "of", t.Replica.State().LogTime)
		return true
	}
}

// replay replays the local log, and reports whether that has ended.
func (t *Tracker) replay(ctx context.Context) bool {
	err := t.Raft.ReplayLocal(ctx)
	if ctx.Err() != nil || errors.Is(err, cluster.ErrReplayInterrupted) {
		return false
	}
	if err != nil {
		t.Logger.Warn("the node's state may be out of date", "index", t.Replica.Applied(), "error", err)
	}
	close(t.replayed)
	return true
}

// pollCommitIndex records when a leader last confirmed the commit index, until ctx is cancelled.
func pollCommitIndex(ctx context.Context, confirm func(context.Context) (uint64, error), confirmed *atomic.Pointer[time.Time]) {
	for ctx.Err() == nil {
		if _, err := confirm(ctx); err == nil {
			confirmed.Store(new(time.Now()))
		}
		_ = backoff.For(ctx, startPoll) // the loop checks ctx
	}
}
