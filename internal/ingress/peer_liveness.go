package ingress

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// watchLiveness checks that another node is alive while a request waits for its response. A response timeout is not
// used, because a retry would make a slow application repeat its work. But a hung node accepts requests and never
// responds, so watchLiveness pings the node and calls giveUp if there is no reply.
//
// If this is the last node to try, giveUp is called only after the leader has marked the node as unreachable and a
// ready node has a replica. The returned function stops the checks and returns false if giveUp was called.
func (g *Ingress) watchLiveness(ctx context.Context, r *http.Request, a attempt, giveUp func()) (end func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	var over atomic.Bool // set when the response starts or giveUp is called, whichever happens first
	first := time.AfterFunc(g.pingTimeout, func() {
		interval := g.pingTimeout
		if a.last {
			interval = holdRetry
		}
		for a.last && !g.replaced(r, a.node) || !a.last && g.ping(ctx, a.node) {
			select {
			case <-time.After(interval):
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

// withdrawalCheck is the interval at which a long relayed request checks whether its replica was withdrawn.
const withdrawalCheck = 500 * time.Millisecond

// watchWithdrawal calls abort if the node that serves a request stops responding and another replica has taken over.
// Unlike watchLiveness, it covers every method, and lasts until ctx is done. Otherwise the client of a WebSocket or a
// stream would keep waiting for a node that is gone. Stopping the timer saves short requests the cost of watching.
func (g *Ingress) watchWithdrawal(ctx context.Context, r *http.Request, node string, abort func()) *time.Timer {
	return time.AfterFunc(withdrawalCheck, func() {
		for silent := false; ; {
			if !g.unreachable(node) {
				silent = false
			} else if !silent {
				err := g.fetchStatus(ctx, node)
				silent = err != nil && !errors.Is(err, errStopping)
			}
			if silent && g.replaced(r, node) {
				abort()
				return
			}
			select {
			case <-time.After(withdrawalCheck):
			case <-ctx.Done():
				return
			}
		}
	})
}

// unreachable reports whether the leader has marked the node as unreachable, or the node was removed.
func (g *Ingress) unreachable(node string) bool {
	n := g.cfg.States.State().Node(node)
	return n == nil || n.State.Unreachable()
}

// UnreachablePeers returns the nodes to which this node keeps failing to forward requests although the leader reaches them. It
// pings only those nodes, so that it does not report one that has recovered since the last request.
func (g *Ingress) UnreachablePeers(ctx context.Context) []string {
	nodes := slices.DeleteFunc(g.outages.lasting(), g.unreachable)
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			if g.ping(ctx, node) {
				nodes[i] = ""
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(nodes, func(node string) bool { return node == "" })
}

// ping reports whether the node replies to a ping within the timeout.
func (g *Ingress) ping(ctx context.Context, node string) bool {
	err := g.sendPing(ctx, node)
	return err == nil || errors.Is(err, errStopping)
}

// fetchStatus pings a node and returns the result. It never reuses a ping that was sent before the call. Concurrent
// callers share one ping, because a TLS handshake for each held request would overload a node that is starting.
func (g *Ingress) fetchStatus(ctx context.Context, node string) error {
	_, err := g.pings.Do(ctx, node, func() (struct{}, error) { return struct{}{}, g.sendPing(context.Background(), node) })
	return err
}

// sendPing pings a node. It returns errStopping if the node is shutting down.
func (g *Ingress) sendPing(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, g.pingTimeout)
	defer cancel()
	return g.sendControl(ctx, node, notePing)
}

var errStopping = errors.New("the node is shutting down")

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
		return fmt.Errorf("failed to notify node %q: %w", node, err)
	}
	if err = res.Body.Close(); res.StatusCode == http.StatusServiceUnavailable {
		return errStopping
	}
	return err
}
