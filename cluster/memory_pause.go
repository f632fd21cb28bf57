package cluster

import "net"

// Pause suspends a node like SIGSTOP: it sends and receives nothing, but no data is lost. Data already sent is
// delivered. Connections to the node are accepted and stay open, as they would for a stopped process, and incoming data
// is buffered. What the node writes while paused is sent in order after Continue.
//
// The node's timers keep running, because a goroutine's clock cannot be stopped. So a paused node times out or steps
// down during the pause instead of right after it, and what it wrote before the timeout is still sent after Continue.
func (m *MemoryNetwork) Pause(id string) { m.update(func() { m.paused[id] = true }) }

// Continue resumes a paused node.
func (m *MemoryNetwork) Continue(id string) { m.update(func() { delete(m.paused, id) }) }

// pausing reports whether the node is paused, and returns a channel that is closed at the next change. A closed node is
// not paused, just as SIGKILL ends a stopped process.
func (n *MemoryNode) pausing() (paused bool, changed <-chan struct{}) {
	n.net.mu.Lock()
	defer n.net.mu.Unlock()
	return n.net.paused[n.id] && n.ctx.Err() == nil, n.net.changed
}

// Hold blocks while the node is paused, so that tests can also pause the work that the node does outside the network.
// It reports whether it blocked, and returns net.ErrClosed if the node was closed before it was resumed.
func (n *MemoryNode) Hold() (held bool, err error) {
	for {
		paused, changed := n.pausing()
		switch {
		case n.ctx.Err() != nil:
			return held, net.ErrClosed
		case !paused:
			return held, nil
		}
		held = true
		select {
		case <-changed:
		case <-n.ctx.Done():
		}
	}
}
