package cluster

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// MemoryNetwork connects nodes within one process and behaves like TCP: while a direction is cut, neither data nor a
// close is delivered, and both arrive once the connection is restored. It is for tests. It uses no real sockets or
// time, so it also works in testing/synctest bubbles.
type MemoryNetwork struct {
	mu      sync.Mutex
	nodes   map[string]*MemoryNode // keyed by node ID, which is also the address
	cut     map[[2]string]bool     // keyed by source and destination
	paused  map[string]bool        // keyed by node ID
	changed chan struct{}          // closed and replaced when one of the fields above changes
}

// NewMemoryNetwork returns an empty network.
func NewMemoryNetwork() *MemoryNetwork {
	return &MemoryNetwork{nodes: map[string]*MemoryNode{}, cut: map[[2]string]bool{}, paused: map[string]bool{}, changed: make(chan struct{})}
}

// Node adds a node to the network, with its ID as its address. Call it again to restart a closed node.
func (m *MemoryNetwork) Node(id string) *MemoryNode {
	n := &MemoryNode{id: id, net: m, http: newAcceptQueue(streamAddr(id)), open: map[*memoryConn]struct{}{}}
	n.raft = &memoryRaft{acceptQueue: newAcceptQueue(streamAddr(serverAddress(id, id))), node: n}
	n.client = newPeerClient(func(ctx context.Context, peer, addr string) (net.Conn, error) {
		return n.dial(ctx, addr, protoHTTP)
	})
	n.ctx, n.cancel = context.WithCancel(context.Background())
	m.update(func() { m.nodes[id] = n; delete(m.paused, id) })
	return n
}

// Cut blocks all traffic from one node to another, in that direction only.
func (m *MemoryNetwork) Cut(from, to string) { m.update(func() { m.cut[[2]string{from, to}] = true }) }

// Isolate blocks all traffic to and from a node.
func (m *MemoryNetwork) Isolate(id string) {
	m.update(func() {
		for other := range m.nodes {
			if other != id {
				m.cut[[2]string{id, other}], m.cut[[2]string{other, id}] = true, true
			}
		}
	})
}

// Partition separates the given nodes from all others. They can still reach each other.
func (m *MemoryNetwork) Partition(ids ...string) {
	inside := map[string]bool{}
	for _, id := range ids {
		inside[id] = true
	}
	m.update(func() {
		for a := range m.nodes {
			for b := range m.nodes {
				if inside[a] != inside[b] {
					m.cut[[2]string{a, b}] = true
				}
			}
		}
	})
}

// Heal restores traffic between all nodes.
func (m *MemoryNetwork) Heal() { m.update(func() { clear(m.cut) }) }

// IsCut reports whether traffic from one node to another is dropped.
func (m *MemoryNetwork) IsCut(from, to string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cut[[2]string{from, to}]
}

func (m *MemoryNetwork) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	close(m.changed)
	m.changed = make(chan struct{})
}

// reach reports whether from can reach to, and returns a channel that is closed at the next change.
func (m *MemoryNetwork) reach(from, to string) (ok bool, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.cut[[2]string{from, to}], m.changed
}

// MemoryNode is one node's Network in a MemoryNetwork.
type MemoryNode struct {
	id     string
	net    *MemoryNetwork
	raft   *memoryRaft
	http   *acceptQueue
	client *peerClient
	ctx    context.Context
	cancel context.CancelFunc

	mu   sync.Mutex
	open map[*memoryConn]struct{}
	shut bool
}

// Addr returns the node's ID.
func (n *MemoryNode) Addr() string { return n.id }

// Raft implements Network.
func (n *MemoryNode) Raft() raft.StreamLayer { return n.raft }

// HTTP implements Network.
func (n *MemoryNode) HTTP() net.Listener { return n.http }

// Client implements Network.
func (n *MemoryNode) Client() *http.Client { return &http.Client{Transport: n.client} }

// Close implements Network. It closes all of the node's connections.
func (n *MemoryNode) Close() error {
	n.cancel()
	n.net.update(func() {}) // wake goroutines that wait for this node to resume
	n.mu.Lock()
	n.shut = true
	open := n.open
	n.open = nil
	n.mu.Unlock()
	for c := range open {
		_ = c.Close() // cannot fail
	}
	_, _ = n.raft.acceptQueue.Close(), n.http.Close() // cannot fail
	return nil
}

// dial connects once both directions are open, as a handshake requires, and this node is not paused.
func (n *MemoryNode) dial(ctx context.Context, addr, proto string) (net.Conn, error) {
	for {
		there, changed := n.net.reach(n.id, addr)
		back, _ := n.net.reach(addr, n.id)
		if paused, _ := n.pausing(); there && back && !paused {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("dial node %s: %w", addr, ctx.Err())
		case <-n.ctx.Done():
			return nil, net.ErrClosed
		}
	}
	n.net.mu.Lock()
	peer := n.net.nodes[addr]
	n.net.mu.Unlock()
	if peer == nil {
		return nil, fmt.Errorf("dial node %s: connection refused", addr)
	}
	here, far := newMemoryConns(n, peer)
	if !n.keep(here) || !peer.keep(far) {
		_, _ = here.Close(), far.Close() // cannot fail
		return nil, fmt.Errorf("dial node %s: connection refused", addr)
	}
	queue := peer.http
	if proto == ProtoRaft {
		queue = peer.raft.acceptQueue
	}
	go queue.offer(far)
	return here, nil
}

func (n *MemoryNode) keep(c *memoryConn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shut {
		return false
	}
	n.open[c] = struct{}{}
	return true
}

func (n *MemoryNode) forget(c *memoryConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.open, c)
}

// memoryRaft is the raft.StreamLayer of a MemoryNode.
type memoryRaft struct {
	*acceptQueue
	node *MemoryNode
}

// Dial implements raft.StreamLayer.
func (r *memoryRaft) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(r.node.ctx, timeout)
	defer cancel()
	_, addr := splitAddress(address)
	return r.node.dial(ctx, addr, ProtoRaft)
}

// Close implements net.Listener. It closes all of the node's connections, as if its process had exited.
func (r *memoryRaft) Close() error { return r.node.Close() }
