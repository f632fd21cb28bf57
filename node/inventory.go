package node

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/errs"
	"kontiki/internal/peer"
	"kontiki/inventory"
	"kontiki/pki"
)

// leaderWait is how long this node may take to learn of the leader that asks it something: a leader asks at once.
const leaderWait = time.Second

// fromLeader refuses a question that does not come from the leader, as this node knows it.
func (n *Node) fromLeader(r *http.Request) error {
	asks := pki.NodeID(*r.TLS) // there is TLS, or the request would not be here
	for end := time.Now().Add(leaderWait); ; {
		leader, _, _ := n.cluster.Leader()
		if leader == asks {
			return nil
		}
		if time.Now().After(end) {
			return errs.New(errs.NotLeader, "node %q is not the leader: node %q knows %q as the leader", asks, n.ID(), leader)
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-r.Context().Done():
			return errs.New(errs.Unavailable, "the request was cancelled")
		}
	}
}

// answerInventory tells the leader, and nobody else, what this node has: GET /inventory?deep=1&project=…&within=ms.
func (n *Node) answerInventory(r *http.Request) (out inventory.Report, err error) {
	if err := n.fromLeader(r); err != nil {
		return out, err
	}
	values := r.URL.Query()
	ctx := r.Context()
	if ms, err := strconv.ParseInt(values.Get("within"), 10, 32); err == nil {
		limited, cancel := context.WithTimeout(ctx, time.Duration(ms)*time.Millisecond)
		defer cancel()
		ctx = limited
	}
	return n.has(ctx, inventory.Query{Projects: values["project"], Deep: values.Get("deep") != ""})
}

// has says what this node has.
func (n *Node) has(ctx context.Context, q inventory.Query) (inventory.Report, error) {
	out, err := n.agent.Inventory(ctx, q)
	out.Unserved = n.unserved()
	return out, err
}

// inventoryOf asks a node, which may be this one, what it has; whatever goes wrong is an error and no empty answer.
func (n *Node) inventoryOf(ctx context.Context, id string, q inventory.Query) (out inventory.Report, err error) {
	if id == n.ID() {
		return n.has(ctx, q)
	}
	values := url.Values{"project": q.Projects}
	if q.Deep {
		values.Set("deep", "1")
	}
	if end, ok := ctx.Deadline(); ok {
		values.Set("within", strconv.FormatInt(time.Until(end).Milliseconds(), 10))
	}
	return out, n.askPeer(ctx, id, peer.Call{Path: "/inventory?" + values.Encode()}, &out)
}
