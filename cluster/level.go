package cluster

import (
	"context"
	"slices"
	"sync"

	"kontiki/fsm"
)

// allowed returns an error if the feature level that a command needs is above the cluster's feature level. The error
// names the members that still run an older version. This node may be lagging, so it catches up with the leader and
// checks again before it fails.
func (c *Cluster) allowed(ctx context.Context, needs fsm.Level) error {
	if needs <= c.cfg.Machine.Level() {
		return nil
	}
	index, err := c.ReadIndex(ctx)
	if err == nil {
		err = c.cfg.Machine.Wait(ctx, index)
	}
	if err != nil {
		return err
	}
	has := c.cfg.Machine.Level()
	if needs <= has {
		return nil
	}
	var waiting []string
	for id, s := range c.Statuses(ctx, c.Members()) {
		if s == nil || max(s.Level, fsm.Level1) < needs {
			waiting = append(waiting, id)
		}
	}
	slices.Sort(waiting)
	return fsm.UpgradePending(needs, has, waiting)
}

// Statuses requests the status of the members concurrently and waits at most Timing.Try. The result is keyed by ID,
// with nil for a member that did not respond.
func (c *Cluster) Statuses(ctx context.Context, members []Member) map[string]*Status {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timing.Try)
	defer cancel()
	all := make([]*Status, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == c.cfg.NodeID {
			own := c.Status()
			all[i] = &own
			continue
		}
		wg.Go(func() {
			var s Status
			if c.queryPeer(ctx, m, pathStatus, &s) == nil && s.NodeID == m.ID && s.ClusterID == c.cfg.ClusterID {
				all[i] = &s
			}
		})
	}
	wg.Wait()
	out := map[string]*Status{}
	for i, m := range members {
		out[m.ID] = all[i]
	}
	return out
}
