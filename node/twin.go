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

// Two processes that run as one node, from one data directory and a copy of it, could both vote in one term. So none starts
// while another one answers where the node was at its last start, or where the other nodes have it by now, and one that runs elsewhere, or
// is alone, keeps looking (move.go).

// clusterAddr is where the other nodes looked for this one when it last ran.
func (id Identity) clusterAddr() string {
	return Config{Advertise: id.Advertise}.advertised(id.ClusterAddr)
}

// alone makes sure, before anything of this process listens, that no other one answers as this node; the error is of code
// IdentityMismatch.
func alone(id Identity, keys *pki.Bundle) error {
	d := tls.Dialer{NetDialer: &net.Dialer{}, Config: keys.ClientTLS(id.NodeID, cluster.ProtoRaft)}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", id.clusterAddr())
	if err != nil {
		return nil // nobody is there, or somebody else, whom the listener will meet
	}
	_ = conn.Close() // nothing was said
	return twice(id.NodeID, id.clusterAddr())
}

// dialPeers is how long another node's machine may take to answer at the start: one that is off must not hold this node up.
const dialPeers = time.Second

// missed makes sure, before Raft begins, that the other nodes do not reach another process as this one: a copy of the data may have moved
// since this node last ran. Each of them looks wherever it has this node, and says so in an error of code IdentityMismatch. Those that do
// not answer shortly are not waited for; this node looks again while it runs.
func (n *Node) missed(ctx context.Context, keys *pki.Bundle) error {
	ctx, cancel := context.WithTimeout(ctx, shortly)
	defer cancel()
	client := cluster.Visitor(keys, dialPeers)
	defer client.CloseIdleConnections()
	me := bearing{Addr: n.cfg.advertised(n.cfg.ClusterAddr), Process: rand.Text()} // no process has that name
	answers := make(chan error)
	asked := 0
	for id, addrs := range n.sightings.all() {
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

func twice(node, addr string) error {
	return errs.New(errs.IdentityMismatch, "another process runs as node %q and answers at %s: a node must not run twice", node, addr).
		WithHint("do not start a copy of its data directory; to add this machine, use an empty data directory and a new ID: kontiki join")
}
