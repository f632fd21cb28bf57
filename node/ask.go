package node

import (
	"context"
	"net/http"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/internal/peer"
)

// shortly is how long another node may take for an answer that it has at hand.
const shortly = 2 * time.Second

// peers gives the client for other nodes. What they answer says what time it is there, too.
func (n *Node) peers() peer.Client {
	return peer.Client{HTTP: n.port.Client(), Answered: n.clocks.note}
}

// askPeer puts a question to another member; see peer.Client.
func (n *Node) askPeer(ctx context.Context, id string, q peer.Call, out any) error {
	node := n.fsm.State().Node(id)
	if node == nil {
		return errs.New(errs.NotFound, "node %q is no longer a member of the cluster", id)
	}
	return n.peers().Ask(ctx, cluster.PeerURL(id, node.ClusterAddr, ""), q, out)
}

// askStatus asks whoever is at a member's address how it stands.
func (n *Node) askStatus(ctx context.Context, m cluster.Member) (out cluster.Status, err error) {
	return out, n.peers().Ask(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Path: "/cluster/status", Within: shortly}, &out)
}

// led makes a handler of what only this node's leader may order.
func led(n *Node, f func(w http.ResponseWriter, r *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := n.ordered(r); err != nil {
			peer.Refuse(w, err)
			return
		}
		f(w, r)
	}
}
