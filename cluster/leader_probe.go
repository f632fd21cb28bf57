package cluster

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"time"
)

// The slower timeout tiers protect a leader that is alive but overloaded. They only delay the election when its process
// has exited, which a follower can tell: an overloaded leader's kernel still accepts connections, and a dead one's refuses
// them. The follower then uses exitedTiming for one election. Timeouts affect only liveness, so a wrong guess is safe, and
// pre-vote keeps it from deposing a leader that the other voters still hear.

// exitedTiming applies after the leader's process has exited. Its heartbeat timeout is two missed heartbeats.
var exitedTiming = Timing{Heartbeat: 100 * time.Millisecond, Election: DefaultElection, Lease: 100 * time.Millisecond}

// exitedFor limits how long exitedTiming applies, because overloaded nodes may need their tier's timeouts to elect a leader.
const exitedFor = time.Second

// runLeaderProbe watches for the exit of the leader's process while a slower tier applies, until the cluster stops.
func (c *Cluster) runLeaderProbe() {
	for c.life.ctx.Err() == nil {
		leader, _, changed := c.view.current()
		if c.tierState.step.Load() == 0 || leader.ID == "" || leader.ID == c.cfg.NodeID {
			c.pause(c.life.ctx, changed, followerCheckInterval)
			continue
		}
		if c.LeaderContact() >= exitedTiming.Heartbeat && c.refuses(leader) {
			c.electEarly(leader)
		}
		c.pause(c.life.ctx, changed, exitedTiming.Heartbeat/4+rand.N(exitedTiming.Heartbeat)) // jitter avoids split votes
	}
}

// refuses reports whether nothing listens on the member's cluster port.
func (c *Cluster) refuses(m Member) bool {
	conn, err := c.cfg.Network.Raft().Dial(serverAddress(m.ID, m.Addr), c.cfg.Timing.Try)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// electEarly applies exitedTiming until another leader is known, or for exitedFor.
func (c *Cluster) electEarly(exited Member) {
	c.log.Info("the leader refuses connections; starting an election early", "leader", exited.ID)
	c.setLeaderExited(true)
	defer c.setLeaderExited(false)
	for deadline := time.Now().Add(exitedFor); c.life.ctx.Err() == nil && time.Now().Before(deadline); {
		leader, _, changed := c.view.current()
		if leader.ID != "" && leader.ID != exited.ID {
			return
		}
		c.pause(c.life.ctx, changed, time.Until(deadline))
	}
}

func (c *Cluster) setLeaderExited(exited bool) {
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	c.tierState.leaderExited = exited
	c.applyTiming()
}
