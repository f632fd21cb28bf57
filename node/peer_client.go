package node

import (
	"context"
	"net/http"

	"kontiki/cluster"
	"kontiki/internal/peer"
)

// peers returns the client for other members. Their responses are also used to measure clock skew.
func (n *Node) peers() peer.Members {
	return peer.Members{Client: peer.Client{HTTP: n.port.Client(), Answered: n.clocks.note}, Addr: func(id string) (string, bool) {
		if node := n.fsm.State().Node(id); node != nil {
			return node.ClusterAddr, true
		}
		return "", false
	}}
}

// askPeer sends a request to another member. Components that are opened before the cluster port use it.
func (n *Node) askPeer(ctx context.Context, id string, q peer.Call, out any) error {
	return n.peers().Ask(ctx, id, q, out)
}

// askStatus requests the Raft status from a member's address.
func (n *Node) askStatus(ctx context.Context, m cluster.Member) (out cluster.Status, err error) {
	return out, n.peers().Client.Ask(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Path: "/cluster/status", Within: peer.Timeout}, &out)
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
