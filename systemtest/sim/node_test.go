package sim

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/database/groups"
	"kontiki/internal/jobs"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/transfer"
	"kontiki/inventory"
)

// node is a simulated node. store and disk survive a kill -9; the other fields belong to the process.
type node struct {
	w       *world
	id      string
	store   *cluster.MemoryStore
	disk    *disk
	machine *machine // nil unless the node runs containers
	known   bool     // it has had state before

	paused bool      // used only by the fault schedule
	gone   time.Time // do not restart before this time

	delays  delays
	removed atomic.Bool // it has left the cluster, and stays off

	up        atomic.Bool
	fsm       *fsm.FSM
	cluster   *cluster.Cluster
	agent     *agent.Agent
	net       *cluster.MemoryNode
	seam      seam
	volumes   *transfer.Volumes // nil unless the node runs containers
	recovery  *remote.Uploader  // the same; without S3, it only starts the restores of missing volumes
	groupLink *groups.Link      // the same
	ctx       context.Context
	cancel    context.CancelFunc
	wg        *sync.WaitGroup
}

// timing is slower than the default, so that the simulation sends fewer messages and takes less real time.
var timing = cluster.Timing{Heartbeat: 600 * time.Millisecond, Election: 600 * time.Millisecond, Lease: 500 * time.Millisecond,
	Commit: 100 * time.Millisecond, Hold: 3 * time.Second}

// raftSnapshots makes Raft snapshots frequent. Trailing is the lowest that cluster.Open accepts.
var raftSnapshots = cluster.Snapshots{Threshold: 100, Trailing: 33, Interval: 5 * time.Second}

// start starts the node's process, as node.Open and Run do.
func (n *node) start() {
	if n.removed.Load() {
		return
	}
	n.w.book.logStep("%s starts", n.id)
	n.fsm, n.wg = fsm.New(), &sync.WaitGroup{}
	n.net, n.paused = n.w.net.Node(n.id), false
	n.seam = seam{n.net, n.w.tally}
	n.disk.begin(n.seam)
	logger := slog.New(slog.NewTextHandler(childLog{}, &slog.HandlerOptions{Level: slog.LevelDebug})).With("on", n.id)
	c, err := cluster.Open(cluster.Config{NodeID: n.id, ClusterID: "sim", Memory: n.store, Expect: n.known, Network: n.net, Timing: timing,
		Machine: n.w.book.checker(n.id, n.fsm, n.seam), Snapshots: raftSnapshots, Logger: logger})
	if err != nil {
		n.w.fatalf("start %s: %v", n.id, err)
	}
	n.cluster = c
	ctx, cancel := context.WithCancel(context.Background())
	n.ctx, n.cancel = ctx, cancel
	blobs := &blobs{n: n, client: n.net.Client()}
	mux := http.NewServeMux()
	mux.Handle("/cluster/", c.Handler())
	mux.Handle("/blobs/", n.disk)
	mux.HandleFunc("/inventory", n.serveInventory)
	server := &http.Server{Handler: mux}
	apps := n.disk.apps()
	if n.w.engines != nil {
		apps = n.startEngine(ctx, mux, logger)
	}
	n.agent = agent.New(agent.Config{Node: n.id, Replica: n.fsm, Proposer: n.reporter(), Blobs: blobs, Sites: n.disk, SiteServers: n.disk, Prober: n.disk, Logs: n.disk,
		Inspector: n.disk, Apps: apps, Logger: logger, Heartbeat: 5 * time.Second})
	n.wg.Go(func() { _ = server.Serve(n.net.HTTP()) })    // ends with the network
	n.wg.Go(func() { <-ctx.Done(); _ = server.Close() })  // cannot fail here
	n.wg.Go(func() { _ = c.Run(ctx, n.lead(c, logger)) }) // ends with ctx
	a := n.agent
	n.wg.Go(func() { n.work(ctx, c, n.fsm, a) })
	n.wg.Go(func() { n.introduce(ctx, proposer{c, n.seam, "report"}) })
	n.up.Store(true)
}

// work starts the agent once the node has applied all previously committed entries.
func (n *node) work(ctx context.Context, c *cluster.Cluster, f *fsm.FSM, a *agent.Agent) {
	for ctx.Err() == nil {
		if index, err := c.ReadIndex(ctx); err == nil && f.Wait(ctx, index) == nil {
			a.Run(ctx)
			return
		}
		pause(ctx, 20*time.Millisecond)
	}
}

func (n *node) introduce(ctx context.Context, c proposer) {
	update := fsm.NodeUpdate{ID: n.id, Version: "sim", Incarnation: n.id}
	if n.w.engines != nil {
		update.Engine = fsm.EngineDocker
	}
	cmd := fsm.NewCommand(update, fsm.NodeActor(n.id))
	for ctx.Err() == nil {
		if r, err := c.Propose(ctx, cmd); err == nil || r.Err != nil {
			return
		}
		pause(ctx, time.Second)
	}
}

// lead is the leader's role, as in package node.
func (n *node) lead(c *cluster.Cluster, logger *slog.Logger) func(ctx context.Context, term uint64) {
	f, process := n.fsm, n.seam
	desired := func() (out []cluster.DesiredMember) {
		for m := range f.State().Nodes() {
			out = append(out, cluster.DesiredMember{ID: m.ID, Addr: m.ClusterAddr, Leaving: m.State == fsm.NodeLeaving})
		}
		return out
	}
	silence := func() map[string]time.Duration {
		health, out := c.PeerHealth(), map[string]time.Duration{}
		for _, m := range c.Members() {
			out[m.ID] = health[m.ID]
		}
		return out
	}
	voters := func() (ids []string) {
		for _, m := range c.Members() {
			if m.Voter {
				ids = append(ids, m.ID)
			}
		}
		return ids
	}
	client := n.net.Client()
	ask := func(ctx context.Context, id string, q inventory.Query) (r inventory.Report, err error) {
		return r, requestInventory(ctx, client, f.State().Node(id), q, &r)
	}
	return func(ctx context.Context, term uint64) {
		var wg sync.WaitGroup
		wg.Go(func() { c.ManageMembers(ctx, desired, f.Changed) })
		decisions := proposer{c, process, "decision"}
		loop := reconcile.NewLoop(reconcile.Config{Node: n.id, Term: term, Replica: f, Proposer: decisions, Silence: silence, Voters: voters, Inventory: ask, Logger: logger})
		wg.Go(func() { loop.Run(ctx) })
		if n.w.engines != nil {
			scheduler := &jobs.Scheduler{Node: n.id, State: f.State, Changed: f.Changed, Propose: decisions.Propose, Logger: logger,
				EngineDown: func() []string { return enginesDown(loop) }}
			wg.Go(func() { scheduler.Lead(ctx, term) })
			wg.Go(func() { n.recovery.Lead(ctx, term) })
			databases := &groups.Leader{Node: n.id, Replica: f, Fetch: n.groupLink.Fetch, Propose: decisions.Propose, Logger: logger,
				Hosts: func() map[string]placement.Host { return loop.Status().Hosts }}
			wg.Go(func() { databases.Lead(ctx, term) })
		}
		wg.Wait()
	}
}

func enginesDown(loop *reconcile.Loop) (nodes []string) {
	for id, host := range loop.Status().Hosts {
		if host.Engine != "" {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

func (n *node) serveInventory(w http.ResponseWriter, r *http.Request) {
	values := r.URL.Query()
	report, err := n.agent.Inventory(r.Context(), inventory.Query{Projects: values["project"], Deep: values.Get("deep") != ""})
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(report) // fails only if the client has disconnected
}

// requestInventory requests a node's inventory. It always uses the network, which may be partitioned, even for the local
// node.
func requestInventory(ctx context.Context, client *http.Client, peer *fsm.Node, q inventory.Query, out *inventory.Report) error {
	if peer == nil {
		return errors.New("no such node")
	}
	values := url.Values{"project": q.Projects}
	if q.Deep {
		values.Set("deep", "1")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, cluster.PeerURL(peer.ID, peer.ClusterAddr, "/inventory?"+values.Encode()), nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// kill stops the process immediately. Anything not yet stored or sent is lost.
func (n *node) kill() {
	if !n.up.Swap(false) {
		return
	}
	n.w.book.logStep("%s is killed", n.id)
	_ = n.net.Close() // cannot fail
	n.cancel()
	n.cluster.Kill()
	n.wg.Wait()
}

// close stops the process gracefully, resuming it first if it is paused.
func (n *node) close() {
	n.resume()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if !n.up.Swap(false) {
		return
	}
	n.w.book.logStep("%s shuts down", n.id)
	if err := n.cluster.TransferLeadership(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		n.w.tally.count("nobody to hand over to")
	}
	n.cancel()
	_ = n.cluster.Close(ctx) // a partitioned node cannot transfer leadership, but still stops
	_ = n.net.Close()        // cannot fail
	n.cluster.Kill()
	n.wg.Wait()
}

func (n *node) running() bool { return n.up.Load() }

func (n *node) leads() bool { return n.up.Load() && n.cluster.IsLeader() }

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
