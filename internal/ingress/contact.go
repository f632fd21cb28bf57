package ingress

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// vigil looks after an attempt on another node until its answer begins. How long that takes is the application's affair: sent
// elsewhere, the request would have it do its work again. But a node that hangs takes requests and never answers, so the node
// itself is asked whether it is there, and given up when it does not say so. The function ends the vigil, and reports false
// when the node had been given up.
func (g *Ingress) vigil(ctx context.Context, node string, giveUp func()) (end func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	var over atomic.Bool // the answer has begun or the node is given up, whichever was first
	first := time.AfterFunc(g.patience, func() {
		for g.isThere(ctx, node) {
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

// isThere reports whether the node answers at all while the patience lasts.
func (g *Ingress) isThere(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, g.patience)
	defer cancel()
	return g.tell(ctx, node, noteThere) == nil
}

// tell gives another node's ingress a note and waits until it has it.
func (g *Ingress) tell(ctx context.Context, node, note string) error {
	base, transport, ok := g.cfg.Peers.Peer(node)
	if !ok {
		return fmt.Errorf("node %q is not known: %w", node, errUnsent)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base, nil)
	if err != nil {
		return fmt.Errorf("address of node %q: %w", node, err)
	}
	req.Header.Set(headerNote, note)
	req.Header.Set(HeaderNode, g.cfg.NodeID)
	res, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("tell node %q: %w", node, err)
	}
	return res.Body.Close()
}
