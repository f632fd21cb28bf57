package cluster

import (
	"context"

	"github.com/hashicorp/raft"
)

// Compact takes a snapshot and removes every entry that it covers from the log. A member with an empty log then
// receives the snapshot, instead of replaying the entries that may have made it diverge. Call it only on the leader.
func (c *Cluster) Compact(ctx context.Context) error {
	keep := func(entries uint64) error {
		return c.reload(func(conf *raft.ReloadableConfig) { conf.TrailingLogs = entries })
	}
	if err := keep(0); err != nil {
		return wrap("disable trailing log entries", err)
	}
	err := c.Snapshot(ctx)
	if back := keep(c.cfg.Snapshots.Trailing); err == nil {
		err = wrap("re-enable trailing log entries", back)
	}
	return err
}
