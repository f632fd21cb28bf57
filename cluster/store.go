package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// stores holds a node's Raft state. highWater and files may be nil.
type stores struct {
	log       raft.LogStore
	stable    raft.StableStore
	snapshots raft.SnapshotStore
	highWater *highWater
	files     *logFiles // nil for an in-memory store
	path      string    // used in error messages
	close     func() error
}

// guard wraps Raft's stores. It adds a checksum to every entry and stable value and verifies it on each read, updates
// the high-water mark, times writes, and stops Raft when a store fails.
//
// Raft panics on its own goroutine after some store errors, such as an unreadable entry or a failed write of the term.
// A panic would print a stack trace instead of a path and a hint. So once the node is running, guard reports the
// failure and exits that goroutine with runtime.Goexit, which runs Raft's deferred cleanup. Cluster then shuts Raft
// down, and the process exits.
type guard struct {
	stores
	fail    func(error)
	running atomic.Bool // false during Open, when errors can still be returned
	stall   *stallWatch
	writes  latencies
	synced  func(time.Duration)

	reservedAt atomic.Int64          // when space was last allocated for the log, in tens of seconds
	startErr   atomic.Pointer[error] // the last error before the node was running
}

// logReserve is the space that is allocated for future entries. With it, a node whose disk has been filled by others keeps its place
// in the quorum, and can commit the deletions that free space.
const logReserve = 16 << 20

// reserve renews the reserve every ten seconds at most.
func (g *guard) reserve() {
	if now := time.Now().Unix() / 10; g.files != nil && g.reservedAt.Swap(now) != now {
		disk.Preallocate(g.path, logReserve)
	}
}

var (
	_ raft.LogStore    = (*guard)(nil)
	_ raft.StableStore = (*guard)(nil)
)

// FirstIndex implements raft.LogStore.
func (g *guard) FirstIndex() (uint64, error) {
	i, err := g.log.FirstIndex()
	return i, g.failed("read the first index of", err)
}

// LastIndex implements raft.LogStore.
func (g *guard) LastIndex() (uint64, error) {
	i, err := g.log.LastIndex()
	return i, g.failed("read the last index of", err)
}

// GetLog implements raft.LogStore.
func (g *guard) GetLog(index uint64, log *raft.Log) error {
	err := g.log.GetLog(index, log)
	if errors.Is(err, raft.ErrLogNotFound) {
		return raft.ErrLogNotFound // do not wrap: Raft compares this error with ==
	}
	if err == nil {
		err = checkLog(index, log)
	}
	if err != nil {
		g.exitOnFailure(corrupt(g.path, fmt.Errorf("entry %d: %w", index, err)))
		return err
	}
	log.Extensions = nil
	return nil
}

// StoreLog implements raft.LogStore.
func (g *guard) StoreLog(log *raft.Log) error { return g.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. After an error it is unknown what was stored; Raft acknowledges none of it.
func (g *guard) StoreLogs(logs []*raft.Log) error {
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		sealed[i] = sealLog(l)
	}
	defer g.stall.watch()()
	g.reserve()
	start := time.Now()
	err := fault.Point("cluster.store.before")
	if err == nil {
		err = g.log.StoreLogs(sealed)
	}
	if err == nil {
		err = g.highWater.stored(sealed[len(sealed)-1])
	}
	if err == nil {
		err = fault.Point("cluster.store.after")
	}
	took := time.Since(start)
	g.writes.add(took)
	if g.synced != nil {
		g.synced(took)
	}
	return g.failed("write to", err)
}

// IsMonotonic implements raft.MonotonicLogStore: a snapshot from the leader empties the log, so it has no gaps.
func (g *guard) IsMonotonic() bool { return true }

// DeleteRange implements raft.LogStore.
func (g *guard) DeleteRange(first, last uint64) error {
	err := fault.Point("cluster.truncate.before")
	if err == nil {
		err = g.highWater.deleting(first, last)
	}
	if err == nil {
		err = g.log.DeleteRange(first, last)
	}
	if err == nil {
		err = fault.Point("cluster.truncate.after")
	}
	return g.failed("truncate", err)
}

// Set implements raft.StableStore.
func (g *guard) Set(key, value []byte) error {
	err := fault.Point("cluster.term.before")
	if err == nil {
		err = g.stable.Set(key, sealValue(key, value))
	}
	if err == nil {
		err = g.highWater.set(string(key), value)
	}
	if err == nil {
		err = fault.Point("cluster.term.after")
	}
	if err != nil {
		g.exitOnFailure(g.failed("write to", err))
	}
	return err
}

// Get implements raft.StableStore. It returns nil for a key that was never set.
func (g *guard) Get(key []byte) ([]byte, error) {
	sealed, err := g.stable.Get(key)
	if err != nil && err.Error() != "not found" || err == nil && len(sealed) == 0 {
		return nil, g.failed("read from", err)
	}
	if err != nil {
		return nil, nil
	}
	value, err := openValue(key, sealed)
	if err != nil {
		return nil, corrupt(g.path, err)
	}
	return value, nil
}

// SetUint64 implements raft.StableStore.
func (g *guard) SetUint64(key []byte, value uint64) error {
	return g.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (g *guard) GetUint64(key []byte) (uint64, error) {
	value, err := g.Get(key)
	if err != nil || value == nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, corrupt(g.path, fmt.Errorf("the stored value of %q has an unexpected size of %d bytes", key, len(value)))
	}
	return binary.BigEndian.Uint64(value), nil
}

// failed reports a store error and returns it with the path added. It returns nil if err is nil.
func (g *guard) failed(action string, err error) error {
	if err == nil {
		return nil
	}
	e := errs.New(storeCode(err), "failed to %s %s: %w", action, g.path, err).
		WithHint("repair the disk or free disk space, then restart the node; it catches up automatically")
	if g.running.Load() {
		g.fail(e)
	} else {
		g.startErr.Store(new(error(e)))
	}
	return e
}

// exitOnFailure reports the failure and exits the calling goroutine. It does nothing before the node is running.
func (g *guard) exitOnFailure(failure error) {
	if g.running.Load() {
		g.fail(failure)
		runtime.Goexit()
	}
}
