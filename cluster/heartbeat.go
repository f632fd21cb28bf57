package cluster

import "time"

const (
	// heartbeatsPerTimeout is the number of heartbeats that a follower receives per leader timeout in the fastest
	// timeout tier.
	heartbeatsPerTimeout = 3
	// followerCheckInterval is how often a leader without followers checks for new ones.
	followerCheckInterval = time.Second
)

// runHeartbeats makes a leader send its heartbeats to all followers at the same moment, until the cluster stops.
//
// By itself Raft sends each follower ten heartbeats per timeout, on separate timers, and an idle leader's CPU cost
// depends on how often it wakes up. So while this node is the leader, Raft gets a longer timeout (Timing.leading),
// which makes it send fewer heartbeats. Periodic VerifyLeader calls then trigger one heartbeat to every follower at
// once. Raft's own heartbeats still suffice while its main loop waits for the disk.
func (c *Cluster) runHeartbeats() {
	for c.life.ctx.Err() == nil {
		c.applySuffrage()
		if c.IsLeader() {
			c.applyRoleTimeouts(true)
			c.sendHeartbeats()
			c.applyRoleTimeouts(false)
		}
		c.awaitLeader()
	}
}

// sendHeartbeats triggers heartbeats until this node is no longer the leader.
func (c *Cluster) sendHeartbeats() {
	every := c.cfg.Timing.Lease / heartbeatsPerTimeout
	if c.cfg.Timing.tiered() { // all tiers use the heartbeat interval of the fastest tier
		every = DefaultHeartbeat / heartbeatsPerTimeout
	}
	for c.IsLeader() && c.life.ctx.Err() == nil {
		c.applySuffrage()
		pause := followerCheckInterval
		if len(c.configuration().Servers) > 1 {
			c.raft.VerifyLeader() // called only to trigger the heartbeats
			pause = every
		}
		due := time.Now().Add(pause)
		c.pause(c.life.ctx, nil, pause)
		c.transport.delays.add(c.cfg.NodeID, time.Since(due))
	}
}

// leading returns the timeouts that Raft uses on a leader. Raft waits up to a fifth of the heartbeat timeout between
// heartbeats, and the lease must not expire in that time.
func (t Timing) leading() Timing {
	t.Heartbeat = max(t.Heartbeat, min(t.Heartbeat*10/heartbeatsPerTimeout, 4*t.Lease))
	t.Election = max(t.Election, t.Heartbeat)
	return t
}
