package cluster

import (
	"net"
	"net/http"
	"strings"

	"github.com/hashicorp/raft"

	"kontiki/internal/peer"
)

// Network connects a node to its peers. It carries Raft and node-to-node HTTP on one address. Port is the real
// implementation and MemoryNode the simulated one.
type Network interface {
	// Addr returns the host:port that peers dial.
	Addr() string
	// Raft returns the stream layer for Raft. Closing it closes all Raft connections, but not the HTTP ones.
	Raft() raft.StreamLayer
	// HTTP returns the listener for node-to-node HTTP, which the caller serves.
	HTTP() net.Listener
	// Client returns a client for URLs built by PeerURL. It rejects any node other than the one in the URL.
	Client() *http.Client
	// Close shuts down the network.
	Close() error
}

var (
	_ Network = (*Port)(nil)
	_ Network = (*MemoryNode)(nil)
)

// PeerURL returns the URL of a path on a peer, for use with Network.Client. An empty nodeID accepts any node at that
// address.
func PeerURL(nodeID, addr, path string) string { return peer.URL(nodeID, addr) + path }

// serverAddress returns the address that Raft stores: <node ID>@<host:port>. Raft dials by address only, and the ID
// ensures that a connection reaches the intended node even if another node now has that address.
func serverAddress(id, addr string) raft.ServerAddress { return raft.ServerAddress(id + "@" + addr) }

func splitAddress(a raft.ServerAddress) (id, addr string) {
	id, addr, _ = strings.Cut(string(a), "@")
	return id, addr
}

// streamAddr is a net.Addr in the form that serverAddress returns. In a MemoryNetwork it can also be a bare node ID.
type streamAddr string

func (streamAddr) Network() string  { return "kontiki" }
func (a streamAddr) String() string { return string(a) }
