package cluster

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// throttled is a network whose Raft connections to one node carry 1 Mbit/s.
type throttled struct {
	Network
	to *atomic.Value
}

func (n throttled) Raft() raft.StreamLayer { return throttledLayer{n.Network.Raft(), n.to} }

type throttledLayer struct {
	raft.StreamLayer
	to *atomic.Value
}

func (l throttledLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	id, _ := splitAddress(address)
	return throttledConn{conn, func() bool { return l.to.Load() == id }}, nil
}

type throttledConn struct {
	net.Conn
	slow func() bool
}

func (c throttledConn) Write(b []byte) (int, error) {
	if c.slow() {
		time.Sleep(time.Duration(len(b)) * time.Second / 125_000)
	}
	return c.Conn.Write(b)
}

func TestAFollowerOnASlowLinkCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := new(atomic.Value)
		g := newGroup(t, true, func(cfg *Config) { cfg.Network = throttled{cfg.Network, slow} })
		g.form(3)
		leader, far := g.leader(), g.follower()
		slow.Store(far.id)
		for i := range 8 {
			cmd := command(fmt.Sprint("large", i))
			cmd.Body = make([]byte, 250<<10)
			_, err := leader.Propose(soon(t), cmd)
			g.must(err)
		}
		time.Sleep(30 * time.Second)
		if got, want := len(far.machine.ids()), len(leader.machine.ids()); got != want {
			t.Errorf("the follower has %d of %d commands", got, want)
		}
	})
}
