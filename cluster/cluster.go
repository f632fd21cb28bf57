package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/errs"
)

// Cluster is a node's membership in its Raft group. Use Open to create one.
type Cluster struct {
	cfg        Config
	process    string // random ID of this process
	log        *slog.Logger
	raft       *raft.Raft
	transport  *transport
	store      *guard
	machine    *machine
	peerClosed chan struct{} // signaled when an incoming Raft connection is closed
	// stopRaft shuts Raft down and returns the same future to every caller, so that each can wait for the shutdown.
	// Raft itself returns that future only to the first caller.
	stopRaft  func() raft.Future
	queue     queue
	view      view
	tierState tierState
	reads     reads
	voteGuard voteGuard
	backlog   *backlog
	life      lifecycle
}

// lifecycle holds the state needed for shutdown.
type lifecycle struct {
	ctx    context.Context // done once the cluster stops
	stop   context.CancelFunc
	hard   context.Context // canceled shortly after ctx, to give commits in flight time to finish
	giveUp context.CancelFunc
	failed chan error

	mu      sync.Mutex
	closing bool
	futures sync.WaitGroup // goroutines that wait on Raft futures; none is started once closing is set
	over    chan struct{}  // closed when Raft has stopped; futures still pending then never resolve
	done    sync.WaitGroup // the package's goroutines
	ended   chan struct{}  // closed when shutdown is complete
	err     error          // error from closing the stores
}

// Member is a node in the Raft configuration.
type Member struct {
	ID     string `json:"id"`
	Addr   string `json:"addr"`
	Voter  bool   `json:"voter"`
	Leader bool   `json:"leader"`
}

// Stats holds a node's Raft statistics, for status output and metrics.
type Stats struct {
	State                       string
	Term                        uint64
	LastIndex, CommitIndex      uint64
	AppliedIndex, SnapshotIndex uint64
	Elections                   uint64        // elections in which this node was a candidate since Open
	WriteTypical, WriteLongest  time.Duration // median and maximum of the last 16 log writes, including syncs
	LeaderChanges               int           // leader changes that this node saw in the last ten minutes
	Step                        int           // the current timeout tier
	Queued                      int           // proposals waiting for the leader
	DiskStalled                 bool          // a log write is taking longer than Timing.Stall
}

func newCluster(cfg Config) *Cluster {
	c := &Cluster{cfg: cfg, backlog: newBacklog(), process: rand.Text(), log: cfg.Logger}
	c.life.ctx, c.life.stop = context.WithCancel(context.Background())
	c.life.hard, c.life.giveUp = context.WithCancel(context.Background())
	c.life.failed, c.life.ended, c.life.over = make(chan error, 1), make(chan struct{}), make(chan struct{})
	c.stopRaft = sync.OnceValue(func() raft.Future { return c.raft.Shutdown() })
	c.queue.wake = make(chan struct{}, 1)
	c.peerClosed = make(chan struct{}, 1)
	c.voteGuard.wake = make(chan struct{})
	c.view.init()
	c.store = &guard{fail: c.fail, synced: cfg.Synced, stall: &stallWatch{after: cfg.Timing.Stall, ended: c.stepDown}}
	return c
}

// begin starts the goroutines that run until the cluster stops.
func (c *Cluster) begin() {
	observations := make(chan raft.Observation, 1024)
	observer := raft.NewObserver(observations, false, c.view.interested)
	c.raft.RegisterObserver(observer)
	c.life.done.Go(func() {
		c.watch(observations)
		c.raft.DeregisterObserver(observer)
	})
	c.life.done.Go(c.dispatch)
	c.life.done.Go(c.runVoteGuard)
	c.life.done.Go(c.runCommitNotifier)
	c.life.done.Go(c.runSnapshots)
	c.life.done.Go(c.runHeartbeats)
	c.life.done.Go(c.runLeaderProbe)
}

// Bootstrap creates the Raft group with this node as its only voter; peers reach it at addr. Only `kontiki init` calls
// it. It returns a Conflict error if the node already belongs to a group.
func (c *Cluster) Bootstrap(addr string) error {
	err := c.await(c.life.ctx, c.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		ID: raft.ServerID(c.cfg.NodeID), Address: serverAddress(c.cfg.NodeID, addr),
	}}}))
	if errors.Is(err, raft.ErrCantBootstrap) {
		return errs.New(errs.Conflict, "node %s already belongs to a cluster", c.cfg.NodeID)
	}
	return wrap("bootstrap the cluster", err)
}

// IsLeader reports whether this node believes it is the leader. Another node may have just been elected.
func (c *Cluster) IsLeader() bool { return c.raft.State() == raft.Leader }

// Leader returns the leader's ID and address and the current term, as known to this node. The ID is "" if there is no
// leader.
func (c *Cluster) Leader() (id, addr string, term uint64) {
	id, addr = splitAddress(c.leaderAddress())
	return id, addr, c.raft.CurrentTerm()
}

// leaderAddress returns Raft's leader, or "" during a campaign. If a heartbeat reaches the target of a leadership transfer, Raft
// names its sender for as long as that node remains a candidate.
func (c *Cluster) leaderAddress() raft.ServerAddress {
	if leader, _ := c.raft.LeaderWithID(); c.raft.State() != raft.Candidate {
		return leader
	}
	return ""
}

// Members returns the members of the latest Raft configuration, in Raft's order. That configuration may not be
// committed yet.
func (c *Cluster) Members() []Member {
	leader, _, _ := c.Leader()
	return membersOf(c.configuration(), leader)
}

func membersOf(group raft.Configuration, leader string) (members []Member) {
	for _, s := range group.Servers {
		id, addr := splitAddress(s.Address)
		members = append(members, Member{ID: id, Addr: addr, Voter: s.Suffrage == raft.Voter, Leader: id == leader})
	}
	return members
}

func (c *Cluster) configuration() raft.Configuration {
	f := c.raft.GetConfiguration() // returns a copy without blocking
	if f.Error() != nil {
		return raft.Configuration{}
	}
	return f.Configuration()
}

// Stats returns the node's Raft statistics.
func (c *Cluster) Stats() Stats {
	s := Stats{
		State: c.raft.State().String(), Term: c.raft.CurrentTerm(), LastIndex: c.raft.LastIndex(),
		CommitIndex: c.raft.CommitIndex(), AppliedIndex: c.cfg.Machine.Applied(), Elections: c.view.elections.Load(), LeaderChanges: c.view.changesWithin(changeSpan), Step: int(c.tierState.step.Load()),
		Queued: c.queue.len(), DiskStalled: c.store.stall.stalled.Load(),
	}
	s.WriteTypical, s.WriteLongest = c.store.writes.quantiles()
	if w := c.store.highWater; w != nil { // readiness checks call Stats, so it does not read the disk
		s.SnapshotIndex = w.snapshotIndex.Load()
	} else if metas, err := c.store.snapshots.List(); err == nil && len(metas) > 0 {
		s.SnapshotIndex = metas[0].Index
	}
	return s
}

// Snapshot takes a snapshot and compacts the log now, regardless of Config.Snapshots. It returns nil if there is
// nothing new to snapshot. On a follower it fails while the last applied entry is a configuration change; the leader
// avoids that by committing a barrier first.
func (c *Cluster) Snapshot(ctx context.Context) error {
	if c.IsLeader() {
		if err := c.await(ctx, c.raft.Barrier(c.cfg.Timing.Try)); err != nil {
			return wrap("wait for pending Raft log entries to be applied", err)
		}
	}
	err := c.await(ctx, c.raft.Snapshot())
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return wrap("take a snapshot", err)
}

// Failed returns a channel that receives an error if the store fails or is found to be corrupt. The node has then
// stopped taking part in Raft, and the caller should exit with that error. No entry has been acknowledged without being
// stored.
func (c *Cluster) Failed() <-chan error { return c.life.failed }

// fail reports a store failure and stops Raft. It may run on one of Raft's goroutines, so it must not wait for any of
// them.
func (c *Cluster) fail(err error) {
	select {
	case c.life.failed <- err:
		c.log.Error("the Raft store failed", "path", c.store.path, "err", err)
	default: // a failure was already reported
	}
	c.life.stop()
	c.stopRaft()
}

// Close shuts down gracefully. A leader first transfers leadership to the most up-to-date voter, if one is available.
// Close returns when shutdown is complete, or with ctx's error if ctx is done first. It is idempotent.
func (c *Cluster) Close(ctx context.Context) error {
	if c.IsLeader() {
		if err := c.TransferLeadership(ctx); err != nil {
			c.log.Info("stopping without transferring leadership", "err", err)
		}
	}
	return c.end(ctx)
}

// Kill shuts down without transferring leadership, as if the process had crashed.
func (c *Cluster) Kill() {
	if err := c.end(context.Background()); err != nil {
		c.log.Warn("failed to stop Raft on this node", "err", err)
	}
}

func (c *Cluster) end(ctx context.Context) error {
	c.life.mu.Lock()
	first := !c.life.closing
	c.life.closing = true
	c.life.mu.Unlock()
	if first {
		go c.shutdown()
	}
	select {
	case <-c.life.ended:
		return c.life.err
	case <-ctx.Done():
		return wrap("stop Raft on this node", ctx.Err())
	}
}

// shutdown stops the cluster in four stages. First it stops this package's goroutines and the pending waits on Raft,
// because Raft resolves all futures only while it runs. Next it closes the connections, so that Raft does not block on
// a peer. Then it stops Raft, and finally it closes the stores.
func (c *Cluster) shutdown() {
	c.life.stop()
	c.settle()
	c.life.giveUp()
	c.life.done.Wait()
	stopped := c.stopRaft()
	err := c.transport.Close()
	err = errors.Join(err, stopped.Error())
	close(c.life.over)
	c.life.futures.Wait()
	c.store.running.Store(false)
	c.life.err = wrap("close the Raft log", errors.Join(err, c.store.close()))
	close(c.life.ended)
}

// settle waits up to Timing.Try for pending Raft futures, which resolve on a commit or when the lease expires.
func (c *Cluster) settle() {
	settled := make(chan struct{})
	go func() {
		c.life.futures.Wait()
		close(settled)
	}()
	limit := time.NewTimer(c.cfg.Timing.Try)
	defer limit.Stop()
	select {
	case <-settled:
	case <-limit.C:
	}
}

// spawn runs f in a goroutine that shutdown waits for. It does nothing once shutdown has begun.
func (c *Cluster) spawn(f func()) {
	c.life.mu.Lock()
	defer c.life.mu.Unlock()
	if !c.life.closing {
		c.life.done.Go(f)
	}
}

var errStopping = errs.New(errs.Unavailable, "the node is stopping").WithHint("send the request to another node")

// await waits until the future resolves or ctx is done. A future may never resolve if Raft stops.
func (c *Cluster) await(ctx context.Context, f raft.Future) error {
	c.life.mu.Lock()
	if c.life.closing {
		c.life.mu.Unlock()
		return errStopping
	}
	c.life.futures.Add(1)
	c.life.mu.Unlock()
	failOnShutdown(f, c.life.over)
	done := make(chan error, 1)
	go func() {
		defer c.life.futures.Done()
		done <- f.Error()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// wrap prefixes err with the action. It returns nil if err is nil.
func wrap(action string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("failed to %s: %w", action, err)
}
