package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Two processes that run as the same node, from a data directory and a copy of it, could both vote in one term. A node
// therefore refuses to start while another process responds at its previous address, or at an address that the other
// nodes have for it. A node that has moved or has no leader keeps checking (see move.go).

// clusterAddr returns the cluster address that the node advertised when it last ran.
func (id Identity) clusterAddr() string {
	return Config{Advertise: id.Advertise}.advertised(id.ClusterAddr)
}

// alone returns errs.IdentityMismatch if another process responds as this node. It must be called before this process
// listens.
func alone(id Identity, keys *pki.Bundle) error {
	d := tls.Dialer{NetDialer: &net.Dialer{}, Config: keys.ClientTLS(id.NodeID, cluster.ProtoRaft)}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", id.clusterAddr())
	if err != nil {
		return nil // nothing listens there, or an unrelated process that binding will detect
	}
	_ = conn.Close() // nothing was sent
	return duplicateNodeError(id.NodeID, id.clusterAddr())
}

// dialPeers is the dial timeout at startup, so that a machine that is down does not delay this node.
const dialPeers = time.Second

// checkDuplicateAtPeers checks, before Raft starts, that the other nodes do not reach another process as this node: a copy of the data
// may have moved since this node last ran. Each peer probes the addresses that it knows, and responds with
// errs.IdentityMismatch if it finds one. Slow peers are skipped, because the check is repeated while the node runs.
func (n *Node) checkDuplicateAtPeers(ctx context.Context, keys *pki.Bundle) error {
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	client := cluster.Visitor(keys, dialPeers)
	defer client.CloseIdleConnections()
	me := announcement{Addr: n.cfg.advertised(n.cfg.ClusterAddr), Process: rand.Text()} // matches no real process
	answers := make(chan error)
	asked := 0
	for id, addrs := range n.peerAddresses.all() {
		if id == n.ID() {
			continue
		}
		for _, addr := range addrs {
			asked++
			go func() {
				answers <- peer.Client{HTTP: client}.Ask(ctx, cluster.PeerURL(id, addr, ""), peer.Call{Method: http.MethodPost, Path: pathWhereabouts, In: me}, nil)
			}()
		}
	}
	var double error
	for range asked {
		if err := <-answers; errs.CodeOf(err) == errs.IdentityMismatch {
			double = err
			cancel()
		}
	}
	return double
}

func duplicateNodeError(node, addr string) error {
	return errs.New(errs.IdentityMismatch, "another process runs as node %q and answers at %s: a node must not run twice", node, addr).
		WithHint("do not start a copy of its data directory; to add this machine, use an empty data directory and a new ID: kontiki join")
}
