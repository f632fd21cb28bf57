package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
)

// from fills in missing addresses from the identity, and applies the defaults.
func (c Config) from(id Identity) Config {
	c.Advertise = cmp.Or(c.Advertise, id.Advertise)
	c.ClusterAddr = cmp.Or(c.ClusterAddr, id.ClusterAddr)
	c.APIAddr = cmp.Or(c.APIAddr, id.APIAddr)
	c.IngressAddr = cmp.Or(c.IngressAddr, id.IngressAddr)
	c.IngressTLSAddr = cmp.Or(c.IngressTLSAddr, id.IngressTLSAddr)
	return c.withDefaults()
}

// introduce commits the node's current addresses, engine and version, and records that it has state. A rejection is
// fatal, because it means that the cluster does not recognise this node.
func (n *Node) introduce(ctx context.Context, fatal context.CancelCauseFunc) {
	cmd := fsm.NewCommand(n.account(), fsm.NodeActor(n.ID()))
	for ctx.Err() == nil {
		r, err := n.cluster.Propose(ctx, cmd)
		if r.Err != nil {
			fatal(r.Err) // a rejection by the state machine is final
			return
		}
		if err == nil {
			n.rememberStart(fatal)
			return
		}
		if err := n.announcer.CheckRemoved(ctx); err != nil {
			fatal(err)
			return
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}

// account returns the node's current addresses, engine and version.
func (n *Node) account() fsm.NodeUpdate {
	return fsm.NodeUpdate{ID: n.ID(), APIAddr: n.cfg.advertised(n.cfg.APIAddr), IngressAddr: n.cfg.advertised(n.cfg.IngressAddr),
		Engine: n.engine, Version: Version, Incarnation: n.identity.Incarnation}
}

// run serves until the server is shut down.
func (s server) run(fatal context.CancelCauseFunc) {
	if err := s.http.Serve(s.listener); err != nil && !errors.Is(err, http.ErrServerClosed) {
		fatal(fmt.Errorf("serve %s: %w", s.name, err))
	}
}

// work accepts user traffic once there is a state to serve it from, and starts the agent once the node has caught up.
// The state is stale while the log is replayed: routes would lead to old deployments, and the agent would repeat
// finished work.
func (n *Node) work(ctx context.Context, fatal context.CancelCauseFunc) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.readiness.CatchUpAtStart(ctx, func() { n.admission.Tokens.Start(n.fsm.Applied()) }) })
	wg.Go(func() { n.sweepCopies(ctx) })
	if !n.readiness.AwaitState(ctx) {
		return
	}
	if err := n.startIngress(ctx, &wg, fatal); err != nil {
		fatal(err)
		return
	}
	wg.Go(func() {
		if n.readiness.IsCaughtUp() { // without a leader the node starts nothing, and serves what it has
			n.readiness.AwaitProjects(ctx, n.agent.Settled, n.reconciled)
		}
		n.readiness.MarkServing()
	})
	if err := n.remember(func(id *Identity) { id.Served = true }); err != nil {
		n.cfg.Logger.Warn("failed to record in the data directory that this node has served traffic", "error", err)
	}
	wg.Go(func() { n.readiness.TrackLag(ctx) })
	select {
	case <-n.readiness.CaughtUp():
	case <-ctx.Done():
		return
	}
	wg.Go(func() {
		n.sweepPulls(ctx)
		n.agent.Run(ctx)
	})
	wg.Go(func() { n.tidyEngine(ctx) })
	wg.Go(func() {
		n.cfg.owner(n.identity.ClusterID, n.ID()).CleanFormerEngines(ctx, n.containers, n.logs.KeepOutput)
	})
	wg.Go(func() { n.traffic.Run(ctx) })
	wg.Go(func() { n.hints.Run(ctx) })
	wg.Go(func() { n.watchSites(ctx) })
	wg.Go(func() { n.watchEngine(ctx) })
	wg.Go(func() { n.logs.Sweep(ctx) })
	wg.Go(func() { n.blobs.ReportOrphans(ctx) })
	wg.Go(func() { n.secrets.Keep(ctx, n.fsm.Changed) })
	wg.Go(func() { n.certs.Run(ctx) })
	wg.Go(func() { n.backups.Run(ctx) })
	wg.Go(func() { n.volumes.PruneStaged(ctx) })
}

func (n *Node) rememberStart(fatal context.CancelCauseFunc) {
	if err := n.remember(func(id *Identity) { id.Started = true }); err != nil {
		fatal(err)
	}
}

// watch stops the node if its log fails, if the log has commands that this version does not support, or if the node is
// removed.
func (n *Node) watch(ctx context.Context, fatal context.CancelCauseFunc) {
	cut := map[string]bool{}
	for {
		changed := n.fsm.Changed()
		n.cutOff(cut)
		n.cluster.SetStep(n.fsm.Timing())
		n.admission.Tokens.Observe(n.fsm.State())
		if c := n.fsm.State().Cluster(); c != nil && c.ID != n.identity.ClusterID {
			fatal(errs.New(errs.IdentityMismatch, "this node belongs to cluster %s, and its log to cluster %s", n.identity.ClusterID, c.ID).
				WithHint("restore %s as it was", n.cfg.path("raft")))
			return
		}
		if err := n.fsm.Halted(); err != nil {
			fatal(err)
			return
		}
		if err := n.gate.Authorize(n.ID()); err != nil {
			fatal(err)
			return
		}
		select {
		case err := <-n.cluster.Failed():
			fatal(err)
			return
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// cutOff closes the Raft connections of removed nodes that are not in cut yet.
func (n *Node) cutOff(cut map[string]bool) {
	for gone := range n.fsm.State().RemovedNodes() {
		if !cut[gone.ID] {
			cut[gone.ID] = true
			n.port.Disconnect(gone.ID)
		}
	}
}

// peers reaches the other nodes for the ingress.
type peers struct{ n *Node }

// Peer implements ingress.Peers.
func (p peers) Peer(id string) (string, http.RoundTripper, bool) {
	node := p.n.fsm.State().Node(id)
	if node == nil {
		return "", nil, false
	}
	return cluster.PeerURL(id, node.ClusterAddr, ""), p.n.port.Client().Transport, true
}

// startOnDemand requests that a superseded deployment is started, because its own hostname has received a request.
func (n *Node) startOnDemand(ctx context.Context, deployment string) error {
	_, err := n.cluster.Propose(ctx, fsm.NewCommand(fsm.ReleaseWanted{ID: deployment}, fsm.NodeActor(n.ID())))
	return err
}

// quiet returns a logger that sends net/http's errors, which are mostly client disconnects, to the debug log.
func quiet(l *slog.Logger) *log.Logger {
	return slog.NewLogLogger(l.Handler(), slog.LevelDebug)
}
