package cluster

import "time"

const (
	// lagCheckInterval is how often a node without a leader checks whether it is being scheduled on time.
	lagCheckInterval = 50 * time.Millisecond
	// lateChecks is the number of checks that must run late before a node moves to the next slower timeout tier.
	lateChecks = 3
	// floorHolds is how long a node keeps its floor (see below) after a leader is elected. That gives the leader time
	// to commit a slower timeout tier if one is needed.
	floorHolds = time.Minute
)

// Only a leader can commit a timeout tier. If the nodes are too starved of CPU for the current tier, none can become
// leader, or stay leader long enough to commit a slower one. So a node that has no leader and notices that its timers
// fire late moves to the next slower tier on its own. This locally chosen minimum tier is called the floor. Nodes do
// not need to use the same timeouts.

// awaitLeader waits for a leader change, and raises the floor while there is no leader.
func (c *Cluster) awaitLeader() {
	leader, since, changed := c.view.current()
	for late := 0; leader.ID == "" && c.life.ctx.Err() == nil && !c.IsLeader(); leader, since, changed = c.view.current() {
		if c.applySuffrage(); c.isSpare() { // it starts no election, so it needs no floor
			break
		}
		due := time.Now().Add(lagCheckInterval)
		c.pause(c.life.ctx, changed, lagCheckInterval)
		if time.Since(due) > c.timing().Lease/3 {
			late++
		}
		if late >= lateChecks {
			late = 0
			c.setFloor(int(c.tierState.step.Load()) + 1)
		}
	}
	if c.IsLeader() {
		return
	}
	if time.Since(since) > floorHolds {
		c.setFloor(0)
	}
	c.pause(c.life.ctx, changed, followerCheckInterval) // the timeout guards against a missed leader change
}
