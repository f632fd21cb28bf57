package cluster

import (
	"context"

	"github.com/hashicorp/raft"
)

// Compact takes a snapshot and removes the start of the log, at least its first entry. A member with an empty log then
// receives the snapshot, instead of replaying the entries that may have made it diverge. Call it only on the leader.
func (c *Cluster) Compact(ctx context.Context) error {
	keep := func(entries uint64) error {
		return c.reload(func(conf *raft.ReloadableConfig) { conf.TrailingLogs = entries })
	}
	if err := keep(min(minTrailing, c.raft.LastIndex()-1)); err != nil {
		return wrap("reduce Raft log retention before compacting the log", err)
	}
	err := c.Snapshot(ctx)
	if back := keep(c.cfg.Snapshots.Trailing); err == nil {
		err = wrap("restore Raft log retention after compacting the log", back)
	}
	return err
}
