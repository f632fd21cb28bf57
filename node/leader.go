package node

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
	"kontiki/internal/errorrate"
	"kontiki/internal/fence"
	"kontiki/internal/jobs"
	"kontiki/internal/leader"
	"kontiki/internal/member"
	"kontiki/internal/monitor"
	"kontiki/internal/preview"
	"kontiki/internal/reconcile"
	"kontiki/inventory"
)

// openLeader connects this node with the leader's reconciliation loop.
func (n *Node) openLeader() {
	n.hints = leader.NewHints(n.ID(), n.cluster, n.peers(), n.cfg.Logger)
	n.losses.Changed = func() { n.hints.Notify("", "the data of a removed container could not be saved") }
	n.inventories = &leader.Inventories{Node: n.ID(), Raft: n.cluster, Peers: n.peers(), Local: n.localInventory}
	n.errorRates = &errorrate.Watcher{Node: n.ID(), State: n.fsm.State, Propose: n.cluster.Propose, Fetch: n.responsesOf, Logger: n.cfg.Logger}
	n.leader = &leader.Leader{Node: n.ID(), Replica: n.fsm, Raft: n.cluster, Peers: n.peers(), FullPass: n.cfg.FullPass,
		Complete: func(s *api.LeaderStatus) {
			s.Mirror, s.States, s.Clocks, s.Former = n.mirror.Status(), n.stateCheck.Result(), n.clocks.Offsets(), n.fence.Former()
			s.Replication, s.ErrorRates = n.groupPoller.Latest(), n.errorRates.Found()
		}}
}

func (n *Node) localInventory(ctx context.Context, q inventory.Query) (inventory.Report, error) {
	out, err := n.agent.Inventory(ctx, q)
	out.Unserved, out.Disk.CopyStopped, out.Lost = n.unserved(), n.shortage.active(time.Now()), n.losses.Recent()
	out.OOMKills, out.Disk.LowInodes = n.oomKills.recent(time.Now()), n.lowInodes()
	n.addDockerDisk(&out.Disk)
	if s := n.fsm.State(); s.Has(feature.NodeCapacity) {
		if self := s.Node(n.ID()); self != nil && self.Info != nil {
			out.Usage = n.usage.Current(self.Info.Memory)
		}
	}
	if n.network != nil {
		out.Network = n.network.Report()
	}
	if len(q.Projects) == 0 {
		out.UnreachablePeers = n.unreachablePeers(ctx)
	}
	n.addOutages(&out)
	n.addDatabases(&out)
	return out, err
}

// leadDelayPerNode delays a new leader's tasks in a large cluster. They connect to every node, which would slow down Raft's own
// connections, and with them the first writes.
const (
	leadDelayPerNode = 15 * time.Millisecond
	maxLeadDelay     = 2 * time.Second
)

// lead runs the leader's tasks, such as membership and reconciliation, while this node is the leader in the given Raft term.
func (n *Node) lead(ctx context.Context, term uint64) {
	n.stateCheck.Reset(n.cluster.NonVoters())
	defer n.stateCheck.Reset(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.cluster.ManageTiming(ctx, term) }) // an overloaded cluster needs it at once
	if spare := len(n.cluster.Members()) - fsm.MaxVoters; spare > 0 && backoff.For(ctx, min(time.Duration(spare)*leadDelayPerNode, maxLeadDelay)) != nil {
		return
	}
	wg.Go(func() { n.cluster.ManageMembers(ctx, n.desiredMembers, n.fsm.Changed) })
	wg.Go(func() { n.secrets.Lead(ctx, term) })
	wg.Go(func() { n.ca.Lead(ctx, term) })
	wg.Go(func() { n.notify.Lead(ctx, term) })
	wg.Go(func() { n.group.RaiseLevel(ctx, term) })
	wg.Go(func() { n.stateCheck.Lead(ctx) })
	wg.Go(func() { n.clocks.Poll(ctx, n.ID(), n.fsm.State, n.peers()) })
	wg.Go(func() { n.fence.Lead(ctx) })
	wg.Go(func() { n.leadDatabases(ctx, term) })
	wg.Go(func() { n.groupPoller.Run(ctx, n.groupLink) })
	wg.Go(func() { n.errorRates.Lead(ctx, term) })
	uptime := leader.Uptime{Node: n.ID(), State: n.fsm.State, Propose: n.proposeCommand, Logger: n.cfg.Logger}
	wg.Go(func() { uptime.Lead(ctx) })
	wg.Go(func() { n.fence.Suspend(ctx, term, n.outsideTasks()...) })
	alerts := &monitor.Recorder{Node: n.ID(), State: n.fsm.State, Propose: n.cluster.Propose, View: n.leaderView, Logger: n.cfg.Logger}
	wg.Go(func() { alerts.Lead(ctx, term) })
	wg.Go(func() {
		loop := reconcile.NewLoop(reconcile.Config{Node: n.ID(), Term: term, Replica: n.fsm, Proposer: n.cluster, Silence: n.cluster.Silence, Voters: n.cluster.Voters,
			Inventory: n.inventories.Fetch, Hints: n.hints.Feed(), Booted: bootTime(), Fenced: n.fenced, EngineHint: n.cfg.EngineHint, Full: n.cfg.FullPass, Passed: n.metrics.Pass, Logger: n.cfg.Logger.With("term", term)})
		n.leader.Run(ctx, loop)
	})
}

// outsideTasks returns the leader's tasks that act on what a fenced cluster shares with the recovered one.
func (n *Node) outsideTasks() []fence.Task {
	scheduler := &jobs.Scheduler{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, Propose: n.cluster.Propose, EngineDown: n.engineDown, Logger: n.cfg.Logger}
	previews := &preview.Manager{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, Propose: n.cluster.Propose, Credential: n.secrets.Credential,
		Send: n.notify.SendGuarded, Logger: n.cfg.Logger}
	tasks := []fence.Task{n.certs.Lead, n.backups.Lead, scheduler.Lead, previews.Lead, n.s3.Lead}
	if n.mirror != nil {
		tasks = append(tasks, n.mirror.Lead)
	}
	return tasks
}

func (n *Node) desiredMembers() []cluster.DesiredMember {
	var out []cluster.DesiredMember
	for node := range n.fsm.State().Nodes() {
		out = append(out, cluster.DesiredMember{ID: node.ID, Addr: node.ClusterAddr, Leaving: node.State == fsm.NodeLeaving || n.stateCheck.Excluded(node.ID)})
	}
	return out
}

// leaderView returns the leader's view of the cluster. leads is false if this node is not the leader.
func (n *Node) leaderView(ctx context.Context) (view monitor.View, leads bool) {
	if n.leader.Loop() == nil {
		return view, false
	}
	view.Group = n.group.StatusWithin(ctx, member.StatusTimeout)
	status, stuck, leads := n.leader.Local()
	if !leads {
		return view, false
	}
	view.State, view.Leader, view.Stuck, view.Changes, view.Now = n.fsm.State(), &status, stuck, n.cluster.Stats().LeaderChanges, fsm.Now()
	monitor.Describe(view.State, view.Group.Peers, view.Leader)
	return view, ctx.Err() == nil && view.Group.Leader == n.ID()
}

// engineDown returns the nodes that last reported to this leader that their Docker engine is down.
func (n *Node) engineDown() (nodes []string) {
	if loop := n.leader.Loop(); loop != nil {
		for id, host := range loop.Status().Hosts {
			if host.Engine != "" {
				nodes = append(nodes, id)
			}
		}
	}
	return nodes
}

// reconciled reports whether this node is the leader and has completed a reconciliation pass.
func (n *Node) reconciled() bool {
	loop := n.leader.Loop()
	return loop != nil && loop.Status().Passes > 0
}

// bootTime returns when this machine started, with a monotonic reading, or zero if that is unknown.
func bootTime() time.Time {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(info.Uptime) * time.Second)
}
