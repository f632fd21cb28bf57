package cluster

import "time"

// LeaderContact returns the time since this node last heard from a leader, by its own clock. It returns 0 on the
// leader, and -1 if there has been no contact since startup.
func (c *Cluster) LeaderContact() time.Duration {
	if c.IsLeader() {
		return 0
	}
	last := c.raft.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}
