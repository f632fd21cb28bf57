package node

import (
	"context"
	"slices"
	"sync"
	"time"
)

// streamGrace is how long streaming responses, such as event and log streams, may continue during shutdown.
const streamGrace = 3 * time.Second

// drainTraffic marks the node as not ready and keeps serving normally until load balancers have moved its traffic, for at
// most half of StopWithin.
func (n *Node) drainTraffic(ctx context.Context) {
	n.readiness.MarkStopping()
	if len(n.cluster.Members()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.StopWithin/2)
	defer cancel()
	n.traffic.AwaitDeparture(ctx)
}

// stop shuts the node down. It transfers leadership first, so that the cluster continues without delay, and tells the
// other nodes to stop relaying to it. Requests in flight then get the other half of StopWithin. Raft is closed without
// waiting for them, because the leader keeps assigning work to a node while it is reachable.
func (n *Node) stop() {
	n.readiness.MarkStopping()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if n.cluster.IsLeader() && len(n.cluster.Members()) > 1 {
		n.warn("hand over leadership", n.cluster.TransferLeadership(ctx))
	}
	inFlight, abort := context.WithTimeout(context.Background(), n.cfg.StopWithin/2)
	defer abort()
	var wg sync.WaitGroup
	wg.Go(func() { n.shutdown(inFlight, "ingress") })
	wg.Go(func() {
		leaving, cancelLeave := context.WithTimeout(inFlight, n.cfg.StopWithin/4) // otherwise an open relayed stream would prevent the other nodes from confirming that they have stopped relaying
		n.traffic.Leave(leaving)
		cancelLeave()
		go func() {
			n.traffic.Finish(inFlight)
			time.AfterFunc(streamGrace, abort)
		}()
		n.shutdown(inFlight, "cluster")
	})
	apiCtx, cancel := context.WithTimeout(ctx, streamGrace)
	defer cancel()
	n.shutdown(apiCtx, "api")
	n.cancelAPI()
	n.warn("close the cluster", n.cluster.Close(ctx))
	wg.Wait()
}

// shutdown gracefully shuts down the named servers, and closes any connections that remain when ctx ends.
func (n *Node) shutdown(ctx context.Context, names ...string) {
	var wg sync.WaitGroup
	for _, s := range append(slices.Clip(n.servers), server{name: "ingress", http: n.ingress}, server{name: "ingress", http: n.ingressTLS}) {
		if !slices.Contains(names, s.name) {
			continue
		}
		wg.Go(func() {
			if err := s.http.Shutdown(ctx); err != nil {
				n.cfg.Logger.Info("closing connections that are still open at shutdown", "server", s.name, "error", err)
				n.warn("close connections of "+s.name, s.http.Close())
			}
		})
	}
	wg.Wait()
}
