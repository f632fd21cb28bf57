package cluster

import (
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// The slower timeout tiers protect a leader that is alive but overloaded. If the leader's process has exited, they only
// delay the election. A follower can tell the two cases apart: an overloaded leader's kernel still accepts connections,
// but refuses them once the process has exited. In that case the follower uses exitedTiming for one election. Timeouts
// affect only liveness, so a wrong guess is safe, and pre-vote keeps the follower from deposing a leader that the other
// voters can still reach.

// exitedTiming applies after the leader's process has exited. Its heartbeat timeout is two missed heartbeats.
var exitedTiming = Timing{Heartbeat: 100 * time.Millisecond, Election: DefaultElection, Lease: 100 * time.Millisecond}

// exitedFor limits how long exitedTiming applies, because overloaded nodes may need their tier's timeouts to elect a leader.
const exitedFor = time.Second

// closeWatcher is a stream layer that signals when an accepted connection is closed. Raft closes an accepted connection
// when the peer has closed its end.
type closeWatcher struct {
	raft.StreamLayer
	closed chan<- struct{}
}

// Accept implements net.Listener.
func (w closeWatcher) Accept() (net.Conn, error) {
	conn, err := w.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return watchedConn{conn, w.closed}, nil
}

type watchedConn struct {
	net.Conn
	closed chan<- struct{}
}

// Close implements net.Conn.
func (c watchedConn) Close() error {
	select {
	case c.closed <- struct{}{}:
	default:
	}
	return c.Conn.Close()
}

// runLeaderProbe checks whether the leader has exited whenever a peer closes a connection, until the cluster stops. A
// leader that merely stops responding triggers no check, because the handshakes would add to the load of a leader that
// is only slow.
func (c *Cluster) runLeaderProbe() {
	for {
		select {
		case <-c.peerClosed:
		case <-c.life.ctx.Done():
			return
		}
		leader, _, changed := c.view.current()
		if c.tierState.step.Load() == 0 || leader.ID == "" || leader.ID == c.cfg.NodeID || !slices.Contains(c.Voters(), c.cfg.NodeID) {
			continue
		}
		c.pause(c.life.ctx, changed, exitedTiming.Heartbeat+rand.N(exitedTiming.Heartbeat)) // jitter avoids split votes
		if now, _, _ := c.view.current(); now.ID == leader.ID && c.LeaderContact() >= exitedTiming.Heartbeat && c.refuses(leader) {
			c.electEarly(leader)
		}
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
