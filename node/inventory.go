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

// leaderWait is how long to wait to learn of a new leader, which sends its first requests immediately after the
// election.
const leaderWait = time.Second

// fromLeader returns an error unless the request comes from the leader that this node knows.
func (n *Node) fromLeader(r *http.Request) error {
	asks := pki.NodeID(*r.TLS) // peer requests always use TLS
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

// answerInventory serves GET /inventory?deep=1&project=…&within=ms, to the leader only.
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

// has returns this node's inventory.
func (n *Node) has(ctx context.Context, q inventory.Query) (inventory.Report, error) {
	out, err := n.agent.Inventory(ctx, q)
	out.Unserved = n.unserved()
	return out, err
}

// inventoryOf returns the inventory of any node. A failure is always an error, never an empty report.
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
