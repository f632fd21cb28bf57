package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"kontiki/errs"
)

// ErrResync is returned by Run when the leader has found that this node's state has diverged. The caller must open the node
// again, in the same or a new process. The node then starts with an empty log and receives the leader's snapshot.
var ErrResync = errors.New("the node's state differs from that of the other nodes; restarting to resync from the leader")

// Run runs the node until ctx is cancelled or a fatal error occurs: a disk failure under the log, a log that this
// version does not support, the node's removal, or the leader's command to resync (ErrResync). It returns nil only if ctx
// was cancelled.
func (n *Node) Run(ctx context.Context) error {
	run, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	var wg sync.WaitGroup
	for _, s := range n.servers {
		wg.Go(func() { s.run(cancel) })
	}
	wg.Go(func() {
		if err := n.cluster.Run(run, n.lead); err != nil && run.Err() == nil {
			cancel(fmt.Errorf("cluster: %w", err))
		}
	})
	wg.Go(func() { n.runWorkloads(run, cancel) })
	wg.Go(func() { n.register(run, cancel) })
	wg.Go(func() { n.registerPlatform(run) })
	wg.Go(func() { n.registerMachine(run) })
	wg.Go(func() { n.watchFatalErrors(run, cancel) })
	wg.Go(func() {
		if err := n.announcer.Run(run); err != nil {
			cancel(err)
		}
	})
	wg.Go(func() { n.uptime.Track(run, n.Serves) })
	wg.Go(func() { n.ca.Run(run) })
	wg.Go(func() { n.usage.Run(run) })
	wg.Go(func() { n.fence.Run(run) })
	wg.Go(func() { n.ledger.Run(run) })
	n.cfg.Logger.Info("node is running", "version", Version, "engine", n.engine)

	select {
	case <-ctx.Done():
		// Pass the ingress sockets to the next process only if this node is ready. Otherwise the next process may be
		// slow to start serving, or may be an older version that cannot inherit sockets.
		if n.Ready() == nil {
			n.storeSockets()
		}
		n.drainTraffic(run)
		cancel(nil)
	case <-n.resync:
		n.drainTraffic(run)
		cancel(ErrResync)
	case <-run.Done():
	}
	n.stop()
	wg.Wait()
	if n.removed(context.Cause(run)) {
		n.cfg.owner(n.identity.ClusterID, n.ID()).RemoveContainers(ctx)
	}
	n.close()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(run)
}

// runWorkloads accepts user traffic once the node has a state to serve from, and starts the agent once the node has caught
// up. It waits because the state is stale while the log is replayed: routes would lead to old deployments, and the agent
// would repeat finished work.
func (n *Node) runWorkloads(ctx context.Context, fatal context.CancelCauseFunc) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.readiness.CatchUpAtStart(ctx, func() { n.admission.Tokens.Start(n.fsm.Applied()) }) })
	if n.containers != nil {
		wg.Go(func() { n.sweepContainers(ctx, "volume copy", n.containers.SweepCopies) })
		wg.Go(func() { n.sweepContainers(ctx, "one-off", n.containers.SweepRuns) })
	}
	wg.Go(func() { n.runLeases(ctx) })
	if !n.readiness.AwaitState(ctx) {
		return
	}
	if err := n.startIngress(ctx, &wg, fatal); err != nil {
		fatal(err)
		return
	}
	wg.Go(func() {
		if n.readiness.IsCaughtUp() { // without a leader no container is started, so there is nothing to wait for
			n.readiness.AwaitProjects(ctx, n.agent.Settled, n.reconciled)
		}
		n.readiness.MarkServing()
	})
	if err := n.updateIdentity(func(id *Identity) { id.Served = true }); err != nil {
		n.cfg.Logger.Warn("failed to save the node's readiness marker in the data directory", "error", err)
	}
	wg.Go(func() { n.readiness.TrackLag(ctx) })
	wg.Go(func() { n.runNetwork(ctx) })
	select {
	case <-n.readiness.CaughtUp():
	case <-ctx.Done():
		return
	}
	wg.Go(func() {
		n.sweepPulls(ctx)
		n.agent.Run(ctx)
	})
	wg.Go(func() { n.groupLink.Run(ctx) })
	wg.Go(func() { n.pruneEngine(ctx) })
	if n.databases != nil {
		wg.Go(func() { n.databases.Run(ctx) })
	}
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
	wg.Go(func() { n.snapshots.Run(ctx) })
	wg.Go(func() { n.archive.Run(ctx) })
	wg.Go(func() { n.trash().Run(ctx) })
}

// watchFatalErrors stops the node if its log fails, if the log has commands that this version does not support, or if the node is
// removed.
func (n *Node) watchFatalErrors(ctx context.Context, fatal context.CancelCauseFunc) {
	disconnected := map[string]bool{}
	for {
		changed := n.fsm.Changed()
		n.disconnectRemoved(disconnected)
		n.cluster.SetStep(n.fsm.Timing())
		n.admission.Tokens.Observe(n.fsm.State())
		if c := n.fsm.State().Cluster(); c != nil && c.ID != n.identity.ClusterID {
			fatal(errs.New(errs.IdentityMismatch, "this node belongs to cluster %s, but its Raft log belongs to cluster %s", n.identity.ClusterID, c.ID).
				WithHint("restore the original contents of %s", n.cfg.path("raft")))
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

// disconnectRemoved closes the Raft connections of removed nodes. The map disconnected records the nodes that have already
// been disconnected.
func (n *Node) disconnectRemoved(disconnected map[string]bool) {
	for removed := range n.fsm.State().RemovedNodes() {
		if !disconnected[removed.ID] {
			disconnected[removed.ID] = true
			n.port.Disconnect(removed.ID)
		}
	}
}
