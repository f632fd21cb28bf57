package cluster

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// StateMachine is the state that the group replicates. *fsm.FSM implements it.
type StateMachine interface {
	// Apply applies a log entry. It is called once per entry, in index order. It returns one result per command, or nil
	// if the state machine has halted and only other nodes can compute the results. It must not panic, and must depend
	// only on the entries applied so far.
	Apply(index, term uint64, entry []byte) []fsm.Result
	// Snapshot returns the current state, which may be written out concurrently with Apply.
	Snapshot() io.WriterTo
	// Restore replaces the state with a snapshot. On error the state is unchanged.
	Restore(r io.Reader) error
	// Applied returns the index of the last applied entry.
	Applied() uint64
	// Level returns the cluster's feature level in the applied state, which determines what later entries may contain.
	Level() fsm.Level
	// Wait blocks until Applied() >= index, or returns ctx's error.
	Wait(ctx context.Context, index uint64) error
}

// Config configures Open. Timing, Snapshots and Logger are optional.
type Config struct {
	// NodeID and ClusterID identify this node and its cluster.
	NodeID, ClusterID string
	// Dir holds raft.db, its high-water mark and the snapshots. It is created if it does not exist.
	Dir string
	// Memory, if not nil, is used instead of Dir. It is for tests and temporary nodes.
	Memory *MemoryStore
	// Expect means that this node previously had state, so Open rejects an empty store.
	Expect bool
	// Machine is the replicated state. Network connects to peers; the caller closes it after closing the cluster.
	Machine StateMachine
	Network Network
	// Zero fields of Timing and Snapshots take their defaults.
	Timing    Timing
	Snapshots Snapshots
	Logger    *slog.Logger
	// Synced, if not nil, is called with the duration of each log write. It runs on Raft's goroutine and must not
	// block.
	Synced func(took time.Duration)

	// Ready, if not nil, returns how long the node has been continuously ready to serve, or 0 if it is not ready.
	Ready func() time.Duration

	// wrap lets tests put failing stores between Raft and the real ones.
	wrap func(stores) stores
}

// Defaults for the timeouts that depend on the network between the nodes.
const (
	DefaultHeartbeat = 150 * time.Millisecond
	DefaultElection  = 150 * time.Millisecond
	DefaultLease     = 120 * time.Millisecond
)

// Timing holds the Raft timeouts. See withDefaults for the defaults.
type Timing struct {
	// Heartbeat is how long a follower waits for the leader before it starts an election. Election is how long a
	// candidate waits for votes. Lease is how long a leader remains leader without contact with a quorum. They must
	// satisfy Lease <= Heartbeat <= Election.
	Heartbeat, Election, Lease time.Duration
	// Commit is how often Raft resends the commit index to an idle follower. It is a fallback for lost commit
	// notifications, which the leader sends immediately (commit_notify.go).
	Commit time.Duration
	// Hold is how long proposals and reads wait for a leader before they fail with NoLeader. The default covers several
	// elections, so that a slow cluster does not reject requests just before it has a leader again.
	Hold time.Duration
	// Try is the timeout of one request to a peer. A suspended process accepts connections but never responds.
	Try time.Duration
	// Stall is how long one log write may take before a leader steps down in favor of a node with a working disk.
	Stall time.Duration
	// Lost is how long a voter must be unreachable before a non-voter replaces it.
	Lost time.Duration
}

const (
	// maxAppendEntries limits the entries in one request. An entry has up to 256 KiB, or one command of up to 1 MiB.
	maxAppendEntries = 32
	// minTrailing keeps the last entry that the leader knows a follower to have, although the follower may have stored one more
	// request. Without a common entry, the leader would send an older snapshot again and again.
	minTrailing = maxAppendEntries + 1
)

// Snapshots configures log compaction.
type Snapshots struct {
	// Threshold is the number of entries since the last snapshot that triggers a new one. Trailing is the number of
	// entries kept after compaction, so that a briefly disconnected follower can catch up from the log. An entry can be
	// up to 256 KiB. Trailing must be at least 33.
	Threshold, Trailing uint64
	// Interval is how often Threshold is checked. The default threshold is so high that snapshots are almost always
	// triggered earlier, by the amount of log to replay at startup (snapshot_trigger.go).
	Interval time.Duration
	// Retain is the number of snapshots to keep. The default is two, so that there is a fallback if the newest is
	// corrupt.
	Retain int
}

func (t Timing) withDefaults() Timing {
	election := cmp.Or(t.Election, DefaultElection)
	return Timing{
		Heartbeat: cmp.Or(t.Heartbeat, DefaultHeartbeat),
		Election:  election,
		Lease:     cmp.Or(t.Lease, DefaultLease),
		Commit:    cmp.Or(t.Commit, 500*time.Millisecond),
		Hold:      cmp.Or(t.Hold, max(5*time.Second, 4*election)),
		Try:       cmp.Or(t.Try, time.Second),
		Stall:     cmp.Or(t.Stall, 2*time.Second),
		Lost:      cmp.Or(t.Lost, 30*time.Second),
	}
}

// check rejects timeouts that Raft would reject, before anything is opened.
func (t Timing) check() error {
	if t.Lease < 5*time.Millisecond || t.Lease > t.Heartbeat || t.Heartbeat > t.Election || t.Commit < time.Millisecond {
		return errs.New(errs.Invalid, "invalid Raft timeouts: lease %s, heartbeat %s, election %s, commit %s",
			t.Lease, t.Heartbeat, t.Election, t.Commit).WithField("timing").
			WithHint("use 5ms <= lease <= heartbeat <= election, and a commit timeout of at least 1ms")
	}
	return nil
}

func (s Snapshots) withDefaults() Snapshots {
	return Snapshots{
		Threshold: cmp.Or(s.Threshold, 65536),
		Trailing:  cmp.Or(s.Trailing, 1024),
		Interval:  cmp.Or(s.Interval, 30*time.Second),
		Retain:    cmp.Or(s.Retain, 2),
	}
}

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.NodeID == "":
		return c, errs.New(errs.Invalid, "a node ID is required").WithField("node")
	case c.Dir == "" && c.Memory == nil:
		return c, errs.New(errs.Invalid, "a directory for the Raft log is required").WithField("data")
	case c.Machine == nil || c.Network == nil:
		return c, errs.New(errs.Internal, "cluster.Config requires a Machine and a Network")
	}
	c.Timing, c.Snapshots = c.Timing.withDefaults(), c.Snapshots.withDefaults()
	if err := c.Timing.check(); err != nil {
		return c, err
	}
	if c.Snapshots.Trailing < minTrailing {
		return c, errs.New(errs.Invalid, "cannot keep only %d Raft log entries after a snapshot: a follower could fail to catch up", c.Snapshots.Trailing).
			WithField("trailing").WithHint("keep at least %d entries", minTrailing)
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}
