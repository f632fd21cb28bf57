package cluster

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// refusingNetwork reports a refused connection with the kernel's error.
type refusingNetwork struct{ Network }

func (n refusingNetwork) Raft() raft.StreamLayer { return refusingStream{n.Network.Raft()} }

type refusingStream struct{ raft.StreamLayer }

func (s refusingStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(address, timeout)
	if err != nil && strings.HasSuffix(err.Error(), syscall.ECONNREFUSED.Error()) {
		err = fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
	}
	return conn, err
}

// In a slow tier, a leader that has exited is replaced before the tier's timeout, and a silent one only after it.
func TestExitedLeaderIsReplacedEarly(t *testing.T) {
	for _, exited := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const tier = len(timeoutTiers) - 1
			g := newGroup(t, true, func(c *Config) { c.Network = refusingNetwork{c.Network} })
			g.form(3)
			for _, n := range g.nodes {
				n.SetStep(tier)
			}
			time.Sleep(time.Second) // let the new timeouts take effect
			old, began := g.leader(), time.Now()
			if exited {
				g.kill(old.id)
			} else {
				old.net.(*MemoryNode).net.Isolate(old.id)
			}
			g.until("another node leads", func() bool { return g.leader() != old })
			if took := time.Since(began); took < timeoutTiers[tier].Lease != exited { // virtual time
				t.Errorf("exited %t: the election took %s", exited, took)
			}
			g.until("the followers use the tier's timeouts again", func() bool {
				for _, n := range g.nodes {
					if n != old && n.raft.ReloadableConfig().HeartbeatTimeout < timeoutTiers[tier].Heartbeat {
						return false
					}
				}
				return true
			})
		})
	}
}
