package ingress

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// watchLiveness monitors the liveness of another node until its response starts. There is no response timeout here, because a
// retry would make a slow application repeat its work. But a hung node accepts requests and never responds, so the node
// is pinged, and giveUp is called if it does not reply. The returned function stops monitoring and reports false if
// giveUp was called.
func (g *Ingress) watchLiveness(ctx context.Context, node string, giveUp func()) (end func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	var over atomic.Bool // set by whichever comes first: the response or giveUp
	first := time.AfterFunc(g.patience, func() {
		for g.ping(ctx, node) {
			select {
			case <-time.After(g.patience):
			case <-ctx.Done():
				return
			}
		}
		if over.CompareAndSwap(false, true) {
			giveUp()
		}
	})
	return func() bool {
		answered := over.CompareAndSwap(false, true)
		first.Stop()
		cancel()
		return answered
	}
}

// ping reports whether the node replies to a ping within the timeout.
func (g *Ingress) ping(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, g.patience)
	defer cancel()
	return g.sendControl(ctx, node, noteThere) == nil
}

// sendControl sends a control message to another node's ingress and waits for the reply.
func (g *Ingress) sendControl(ctx context.Context, node, note string) error {
	base, transport, ok := g.cfg.Peers.Peer(node)
	if !ok {
		return fmt.Errorf("unknown node %q: %w", node, errUnsent)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base, nil)
	if err != nil {
		return fmt.Errorf("address of node %q: %w", node, err)
	}
	req.Header.Set(headerNote, note)
	req.Header.Set(HeaderNode, g.cfg.NodeID)
	res, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("notify node %q: %w", node, err)
	}
	return res.Body.Close()
}
