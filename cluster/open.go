package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"kontiki/errs"
)

// Open opens the node's stores and starts Raft. It returns a StateCorrupt error if the stored state is damaged, or is
// missing although Config.Expect is set, and a Conflict error if another process has it open. Open never creates a
// group: a node with an empty store waits for Bootstrap, or for a leader to add it.
func Open(cfg Config) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := newCluster(cfg)
	if err := c.openStores(); err != nil {
		return nil, err
	}
	if err := c.start(); err != nil {
		return nil, errors.Join(err, c.store.close())
	}
	return c, nil
}

func (c *Cluster) openStores() error {
	var s stores
	if c.cfg.Memory != nil {
		s = c.cfg.Memory.stores()
	} else {
		var err error
		if s, err = openDisk(c.cfg); err != nil {
			return err
		}
	}
	if c.cfg.wrap != nil {
		s = c.cfg.wrap(s)
	}
	c.machine = c.marked(&s)
	c.store.stores = s
	if err := c.store.checkState(c.cfg.Expect && !s.files.inProgress()); err != nil {
		return errors.Join(err, s.close())
	}
	c.machine.beforeStart = c.markedIndex()
	return nil
}

// checkState verifies every stored value, and that the log, the snapshots and the high-water mark are consistent.
func (g *guard) checkState(expect bool) error {
	metas, err := g.snapshots.List()
	if err != nil {
		return fmt.Errorf("failed to list the snapshots for %s: %w", g.path, err)
	}
	var snapshot uint64
	if len(metas) > 0 {
		snapshot = metas[0].Index
	}
	first, last, err := g.checkLogs(snapshot)
	if err != nil {
		return asCorrupt(g.path, err)
	}
	known, err := g.checkTerms()
	if err != nil {
		return asCorrupt(g.path, err)
	}
	if expect && last == 0 && snapshot == 0 {
		return corrupt(g.path, errors.New("the Raft log is empty, but it should contain this node's earlier entries"))
	}
	if last > 0 && first > snapshot+1 {
		return corrupt(g.path, fmt.Errorf("Raft log entries are missing: the log begins at entry %d, but the newest valid snapshot ends at %d", first, snapshot))
	}
	if g.highWater == nil {
		return nil
	}
	was := g.highWater.seen
	if reach := max(last, snapshot); reach < max(was.last, was.snapshot) {
		return corrupt(g.path, fmt.Errorf("Raft log entries are missing: the log ends at entry %d, but entry %d was previously stored", reach, max(was.last, was.snapshot)))
	}
	if known.term < was.term || known.vote < was.vote {
		return corrupt(g.path, fmt.Errorf("the Raft log is out of date: it has term %d and last vote term %d, but this node previously had term %d and last vote term %d",
			known.term, known.vote, was.term, was.vote))
	}
	return nil
}

// checkTerms reads and verifies the stored term and vote.
func (g *guard) checkTerms() (known seen, err error) {
	if known.term, err = g.GetUint64([]byte("CurrentTerm")); err != nil {
		return known, err
	}
	if known.vote, err = g.GetUint64([]byte("LastVoteTerm")); err != nil {
		return known, err
	}
	_, err = g.Get([]byte("LastVoteCand"))
	return known, err
}

// asCorrupt converts a read error into a StateCorrupt error, unless it already has a more specific code.
func asCorrupt(path string, err error) error {
	if code := errs.CodeOf(err); code == errs.StateCorrupt || code == errs.DiskFull || code == errs.UnknownCommand {
		return err
	}
	return corrupt(path, err)
}

// start creates the transport and starts Raft and the background goroutines.
func (c *Cluster) start() error {
	t, log := c.cfg.Timing, raftLogger(c.cfg.Logger)
	c.transport = newTransport(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  closeWatcher{slowLinks{c.cfg.Network.Raft(), t.Try}, c.peerClosed},
		Logger:  log,
		MaxPool: 4,
		// Pipelining is disabled. With pipelining, one failed write to a follower's store can block that follower
		// permanently. Sending one request at a time costs no more than the variance of two syncs.
		MaxRPCsInFlight:         1,
		Timeout:                 t.Try,
		MsgpackUseNewTimeFormat: true,
	}), c.store.stall, &c.voteGuard, c.life.ctx.Done())
	c.transport.onHeartbeat = c.view.recordHeartbeat
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(c.cfg.NodeID)
	conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = t.Heartbeat, t.Election, t.Lease
	conf.CommitTimeout = t.Commit
	conf.MaxAppendEntries = maxAppendEntries
	conf.ShutdownOnRemove = false
	conf.SnapshotInterval = c.cfg.Snapshots.Interval
	conf.SnapshotThreshold, conf.TrailingLogs = c.cfg.Snapshots.Threshold, c.cfg.Snapshots.Trailing
	conf.NoLegacyTelemetry = true
	conf.Logger = log
	cache, err := raft.NewLogCache(16, c.store) // holds the entries that followers need next; small because entries are large
	if err != nil {
		return fmt.Errorf("failed to create the Raft log cache: %w", err)
	}
	c.raft, err = c.newRaft(conf, cache)
	if err != nil {
		return errors.Join(err, c.transport.Close())
	}
	c.store.running.Store(true)
	c.transport.relay.start(c.raft)
	c.begin()
	return nil
}

// newRaft calls raft.NewRaft and converts a panic into an error, because the constructor reads stored state that may be
// corrupt.
func (c *Cluster) newRaft(conf *raft.Config, log raft.LogStore) (r *raft.Raft, err error) {
	defer func() {
		switch p, failed := recover(), c.store.startErr.Load(); {
		case p != nil && failed != nil: // it also writes the term, which fails on a full disk
			err = *failed
		case p != nil:
			err = corrupt(c.store.path, fmt.Errorf("failed to start Raft: %v", p))
		}
	}()
	r, err = raft.NewRaft(conf, c.machine, log, c.store, c.store.snapshots, c.transport)
	if err != nil {
		return nil, asCorrupt(c.store.path, fmt.Errorf("failed to start Raft: %w", err))
	}
	return r, nil
}
