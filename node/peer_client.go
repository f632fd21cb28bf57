package node

import (
	"context"
	"net/http"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/internal/peer"
)

// peerTimeout is the timeout for a peer request that needs no real work.
const peerTimeout = 2 * time.Second

// peers returns the client for other nodes. Their responses are also used to measure clock skew.
func (n *Node) peers() peer.Client {
	return peer.Client{HTTP: n.port.Client(), Answered: n.clocks.note}
}

// askPeer sends a request to another member; see peer.Client.
func (n *Node) askPeer(ctx context.Context, id string, q peer.Call, out any) error {
	node := n.fsm.State().Node(id)
	if node == nil {
		return errs.New(errs.NotFound, "node %q is no longer a member of the cluster", id)
	}
	return n.peers().Ask(ctx, cluster.PeerURL(id, node.ClusterAddr, ""), q, out)
}

// askStatus requests the Raft status from a member's address.
func (n *Node) askStatus(ctx context.Context, m cluster.Member) (out cluster.Status, err error) {
	return out, n.peers().Ask(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Path: "/cluster/status", Within: peerTimeout}, &out)
}

// led wraps a handler so that only this node's leader may call it.
func led(n *Node, f func(w http.ResponseWriter, r *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := n.ordered(r); err != nil {
			peer.Refuse(w, err)
			return
		}
		f(w, r)
	}
}
