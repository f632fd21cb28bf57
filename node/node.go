package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/agent"
	"kontiki/internal/backup/create"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/base/disk"
	"kontiki/internal/blob"
	"kontiki/internal/blob/replicate"
	"kontiki/internal/certs"
	"kontiki/internal/dashboard"
	"kontiki/internal/engine"
	"kontiki/internal/engine/teardown"
	imagetransfer "kontiki/internal/engine/transfer"
	"kontiki/internal/fence"
	"kontiki/internal/ingress"
	"kontiki/internal/logs"
	"kontiki/internal/monitor"
	"kontiki/internal/monitor/notify"
	"kontiki/internal/monitor/usage"
	"kontiki/internal/peer"
	"kontiki/internal/reconcile"
	"kontiki/internal/secret"
	"kontiki/internal/static"
	volumetransfer "kontiki/internal/volume/transfer"
	"kontiki/pki"
)

// Node is one running node.
type Node struct {
	cfg           Config
	identity      Identity // as it was at the start
	noted         noted
	peerAddresses peerAddresses
	wrote         map[string]string // last content of peersFile
	trusted       atomic.Pointer[pki.Bundle]
	gaveUp        atomic.Bool // a CA has been retired since startup
	fsm           *fsm.FSM
	port          *cluster.Port
	cluster       *cluster.Cluster
	blobs         *replicate.Store
	images        *imagetransfer.Images
	volumes       *volumetransfer.Volumes
	backupCreator *create.Creator
	containers    engine.Engine // nil if the node serves only static sites
	keys          *secret.Keyring
	secrets       *secret.Sealer
	certs         *certs.Certs
	mirror        *mirroring // nil if no mirror is configured
	notify        *notify.Notifier
	fence         *fence.Service
	backups       *schedule.Schedule
	staging       *volumetransfer.Staging // volume data that is waiting to be restored
	logs          *logs.Logs
	agent         *agent.Agent
	local         *static.Sites
	hints         *hints
	loop          atomic.Pointer[reconcile.Loop] // while this node leads
	metrics       *monitor.NodeMetrics
	level         logLevel
	usage         *usage.Meter
	led           atomic.Int64 // when this node became leader, in Unix milliseconds
	servers       []server
	ingress       *http.Server // serves once this node has caught up
	traffic       *ingress.Ingress
	ledger        *httpapi.Ledger
	engine        string
	stopping      atomic.Bool
	readBarrier   readBarrier
	began         time.Time
	letIn         atomic.Bool   // the node accepts user traffic
	caughtUp      chan struct{} // closed when what was committed before this start is applied here
	pace          pace          // measured once the node serves traffic
	ready         readiness
	states        states // while this node leads

	anew          chan struct{} // closed when the leader tells this node to resync
	startResync   func()
	divergedUntil atomic.Int64 // time after began until which this node counts as diverged
	tokens        tokenAges
	fingerprints  []byte // HMAC key for request fingerprints
	clocks        clocks

	ingressListeners
	secured
	closers []func() // in the order of opening
}

// server is an HTTP server with the listener it serves.
type server struct {
	name     string
	http     *http.Server
	listener net.Listener
}

// Open brings the node up to the point where Run can start: it checks the data directory, opens the stores and binds
// every listener.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	identity, err := LoadIdentity(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	cfg = cfg.from(identity)
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Logger = cfg.Logger.With("node", identity.NodeID)
	n := &Node{cfg: cfg, identity: identity, fsm: fsm.New(), began: time.Now(),
		caughtUp: make(chan struct{}), anew: make(chan struct{})}
	n.noted.Identity = identity
	n.startResync = sync.OnceFunc(func() { close(n.anew) })
	n.hints, n.metrics, n.level.of, n.readBarrier.ask = newHints(n), monitor.NewNodeMetrics(), cfg.LogLevel, n.catchUp
	if err := n.open(ctx); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

func (n *Node) open(ctx context.Context) error {
	if err := n.openMirror(); err != nil {
		return err
	}
	if err := n.openFence(); err != nil {
		return err
	}
	if err := n.openCluster(ctx); err != nil {
		return err
	}
	n.logs = logs.New(logs.Config{Node: n.ID(), Dir: n.cfg.path("logs"), State: n.fsm.State, Engine: n.output, Env: n.secrets.Env,
		Mask: maskSecrets, Ask: n.askPeer, Logger: n.cfg.Logger})
	if err := n.openStorage(); err != nil {
		return err
	}
	n.onClose(n.level.close)
	engine, err := n.openEngine(ctx, n.local)
	if err != nil {
		return err
	}
	n.openUsage()
	n.openTransfers()
	n.openBackups()
	if err := n.bind(); err != nil {
		return err
	}
	return n.listen(engine, sites{n.local})
}

// output returns the engine to read container logs from, or nil.
func (n *Node) output() logs.Engine {
	if n.containers == nil {
		return nil
	}
	return n.containers
}

func (n *Node) openCluster(ctx context.Context) error {
	if err := n.loadPeerAddresses(); err != nil {
		return err
	}
	for _, needed := range []string{"tls", "raft"} {
		if err := disk.Access(n.cfg.DataDir, needed); err != nil {
			return err
		}
	}
	bundle, err := pki.Load(n.cfg.path("tls"))
	if err != nil {
		return fmt.Errorf("load the node's keys: %w", err)
	}
	if bundle.ID() != n.identity.NodeID || bundle.ClusterID() != n.identity.ClusterID {
		return errs.New(errs.IdentityMismatch, "the keys in %s belong to node %q of cluster %s, and the data to node %q", n.cfg.path("tls"),
			bundle.ID(), bundle.ClusterID(), n.identity.NodeID).WithHint("restore the directory as it was, or join again under a new ID")
	}
	n.trusted.Store(bundle)
	if err := claimLog(n.cfg.path("raft"), n.identity); err != nil {
		return err
	}
	if err := n.openSecrets(); err != nil {
		return err
	}
	if err := n.openCerts(); err != nil {
		return err
	}
	n.openNotify()
	if bundle, err = bundle.Renewed(pki.Wish{Hosts: hosts(n.cfg)}); err != nil { // the node may have moved
		return fmt.Errorf("renew the node's certificate: %w", err)
	}
	if bundle != n.bundle() {
		if err := n.adopt(bundle); err != nil {
			return err
		}
	}
	if err := alone(n.identity, bundle); err != nil {
		return err
	}
	if err := n.checkDuplicateAtPeers(ctx, bundle); err != nil {
		return err
	}
	n.port, err = cluster.NewPort(cluster.PortConfig{Bind: n.cfg.ClusterAddr, Advertise: n.cfg.advertised(n.cfg.ClusterAddr), Bundle: bundle,
		Authorize: n.authorize, Elsewhere: n.whereabouts, Logger: n.cfg.Logger})
	if err != nil {
		return err
	}
	n.onClose(func() { n.warn("close the cluster port", n.port.Close()) })
	n.cluster, err = cluster.Open(cluster.Config{NodeID: n.ID(), ClusterID: n.identity.ClusterID, Dir: n.cfg.path("raft"),
		Expect: n.identity.Started, Machine: n.fsm, Network: n.port, Timing: n.cfg.Timing, Synced: n.metrics.Sync, Ready: n.readyFor, Logger: n.cfg.Logger})
	return err
}

// listen creates the HTTP handlers and the agent.
func (n *Node) listen(engine served, local sites) error {
	releases := releases{sites: engine, apps: n.containers, state: n.fsm.State, early: n.early, rules: newSiteRules(n.local.Server()),
		plain: &plainSites{changed: n.fsm.Changed}}
	in := ingress.New(ingress.Config{NodeID: n.ID(), States: n.fsm, Local: releases, Peers: peers{n}, Start: n.startOnDemand, Renew: n.Renew,
		Trusted: n.cfg.Trusted, TLSPort: n.tlsPort, Challenge: n.certs.ServeChallenge, Vouch: n.certs.Vouch,
		API: n.throughIngress(), Logger: n.cfg.Logger})
	n.traffic = in
	n.serveUsers(in.Handler())
	n.ledger = httpapi.NewLedger(replica{n.fsm, n}, n.cfg.Logger)
	n.api = dashboard.New(httpapi.New(httpapi.Deps{Replica: replica{n.fsm, n}, Uploads: n, Members: n, Ledger: n.ledger, Fencer: n.fence,
		ClientAddress: func(r *http.Request) string { return ingress.UserAddress(r, n.cfg.Trusted) },
		Logs:          n.logs, Node: n, Renew: n.Renew, MaxUpload: n.cfg.MaxUpload, Logger: n.cfg.Logger, Apps: n.apiApps(), Operations: n.apiOperations(in),
		JoinToken: func(secret string) string { return pki.FormatJoinToken(n.bundle().CA.Fingerprint(), secret) }}))
	own := n.serve("api", sniff(n.apiListener, pki.APITLS(n.bundle)), n.api)
	own.ReadTimeout, own.WriteTimeout = apiRead, apiWrite
	n.serve("cluster", n.port.HTTP(), n.peerHandler(in))
	n.agent = agent.New(agent.Config{Node: n.ID(), Replica: n.fsm, Proposer: n.cluster, Blobs: n.blobs, Sites: local, SiteServers: engine,
		Inspector: local, Prober: in.Prober(n.probed()), Logs: n.logs, Apps: n.agentApps(), Hint: n.hints.tell, Logger: n.cfg.Logger})
	return nil
}

func taken(field, addr string, err error) error {
	return errs.New(errs.Invalid, "listen on %s: %w", addr, err).WithField(field).WithHint("if another process uses the port, choose another one")
}

// serve registers a server for Run to start.
func (n *Node) serve(name string, l net.Listener, h http.Handler) *http.Server {
	n.onClose(func() { _ = l.Close() }) // a server that ran has closed it already
	s := n.httpServer(h)
	n.servers = append(n.servers, server{name: name, listener: l, http: s})
	return s
}

// httpServer returns a server with header and idle limits. Bodies have no timeout, because uploads and streams can be
// long.
func (n *Node) httpServer(h http.Handler) *http.Server {
	return &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: quiet(n.cfg.Logger)}
}

// peerHandler returns the handler for requests from other nodes, over mTLS.
func (n *Node) peerHandler(in *ingress.Ingress) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/cluster/", n.cluster.Handler())
	mux.Handle("/blobs/", blob.Handler(n.blobs.Local))
	n.logs.Serve(mux)
	mux.HandleFunc("POST "+pathWhereabouts, peer.Take(10_000, n.takeWhereabouts))
	n.images.Serve(mux)
	n.volumes.Serve(mux)
	mux.HandleFunc("GET /hash/{index}", peer.Serve(n.answerHash))
	mux.HandleFunc("POST /anew", led(n, n.handleResync))
	mux.HandleFunc("POST /astray", led(n, n.handleDiverged))
	mux.HandleFunc("GET /inventory", peer.Serve(n.answerInventory))
	mux.HandleFunc("GET /belongings", peer.Serve(func(r *http.Request) (teardown.Resources, error) { return n.ownedResources(r.Context()) }))
	mux.HandleFunc("GET /usage", peer.Serve(n.answerUsage))
	mux.HandleFunc("GET /standing", peer.Serve(n.answerStanding))
	mux.HandleFunc("POST /hint", peer.Take(1<<20, n.takeHints))
	mux.HandleFunc("PUT /log-level", peer.Take(1000, func(_ *http.Request, in api.LogLevel) (api.LogLevel, error) { return n.changeLogLevel(in) }))
	mux.HandleFunc("POST "+pathAdminToken, peer.Take(10_000, n.makeAdminToken))
	n.serveLeader(mux)
	n.secrets.Serve(mux)
	n.fence.Serve(mux)
	relay := in.RelayHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.known(r); err != nil && !(ingress.IsRelayed(r) && n.justRemoved(r)) {
			peer.Refuse(w, err) // the same error as for a new connection, so that a removed node always learns of its removal
			return
		}
		if ingress.IsRelayed(r) {
			relay.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// Addrs returns the listen addresses. ingressAddr is "" while another process holds that port.
func (n *Node) Addrs() (clusterAddr, apiAddr, ingressAddr string) {
	for _, s := range n.servers {
		if s.name == "api" {
			apiAddr = s.listener.Addr().String()
		}
	}
	return n.port.Addr(), apiAddr, n.plain.addr()
}

// TLSAddr returns the HTTPS ingress address, or "" while another process holds it.
func (n *Node) TLSAddr() string { return n.overTLS.addr() }

func (n *Node) onClose(f func()) { n.closers = append(n.closers, f) }

func (n *Node) warn(what string, err error) {
	if err != nil {
		n.cfg.Logger.Warn("a step of stopping failed", "action", what, "error", err)
	}
}

// close closes the components in the reverse order of opening.
func (n *Node) close() {
	if n.cluster != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		n.warn("close the cluster", n.cluster.Close(ctx))
	}
	for i := len(n.closers) - 1; i >= 0; i-- {
		n.closers[i]()
	}
}

// Run runs the node until ctx is cancelled or a fatal error occurs: a disk failure under the log, a log that this
// version does not support, the node's removal, or the leader's command to resync (ErrAnew). It returns nil only if ctx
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
	wg.Go(func() { n.work(run, cancel) })
	wg.Go(func() { n.introduce(run, cancel) })
	wg.Go(func() { n.tellPlatform(run) })
	wg.Go(func() { n.watch(run, cancel) })
	wg.Go(func() { n.watchMembership(run, cancel) })
	wg.Go(func() { n.keepReady(run) })
	wg.Go(func() { n.keepCertified(run) })
	wg.Go(func() { n.usage.Run(run) })
	wg.Go(func() { n.fence.Run(run) })
	wg.Go(func() { n.ledger.Run(run) })
	n.cfg.Logger.Info("node is running", "version", Version, "engine", n.engine)

	select {
	case <-ctx.Done():
		n.drainTraffic(run)
		cancel(nil)
	case <-n.anew:
		n.drainTraffic(run)
		cancel(ErrAnew)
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

// lead runs the leader's tasks, such as membership and reconciliation, while this node leads in term.
func (n *Node) lead(ctx context.Context, term uint64) {
	n.led.Store(time.Now().UnixMilli())
	n.states.begin(n.learning())
	defer n.states.begin(nil)
	var wg sync.WaitGroup
	wg.Go(func() { n.cluster.ManageMembers(ctx, n.desired, n.fsm.Changed) })
	wg.Go(func() { n.cluster.ManageTiming(ctx, term) })
	wg.Go(func() { n.secrets.Lead(ctx, term) })
	wg.Go(func() { n.certs.Lead(ctx, term) })
	wg.Go(func() { n.leadAuthorities(ctx, term) })
	wg.Go(func() { n.notify.Lead(ctx, term) })
	wg.Go(func() { n.backups.Lead(ctx, term) })
	wg.Go(func() { n.raiseLevel(ctx, term) })
	wg.Go(func() { n.compareStates(ctx) })
	wg.Go(func() { n.compareClocks(ctx) })
	wg.Go(func() { n.fence.Lead(ctx) })
	wg.Go(func() { n.raiseAlerts(ctx, term) })
	if n.mirror != nil {
		wg.Go(func() { n.mirror.lead(ctx, term) })
	}
	wg.Go(func() {
		loop := reconcile.NewLoop(reconcile.Config{Node: n.ID(), Term: term, Replica: n.fsm, Proposer: n.cluster, Silence: n.silence, Voters: n.voting,
			Inventory: n.inventoryOf, Hints: n.hints.feed, EngineHint: n.cfg.EngineHint, Full: n.cfg.FullPass, Passed: n.metrics.Pass, Logger: n.cfg.Logger.With("term", term)})
		n.loop.Store(loop)
		defer n.loop.Store(nil)
		loop.Run(ctx)
	})
	wg.Wait()
}

func (n *Node) desired() []cluster.DesiredMember {
	var out []cluster.DesiredMember
	for node := range n.fsm.State().Nodes() {
		out = append(out, cluster.DesiredMember{ID: node.ID, Addr: node.ClusterAddr, Leaving: node.State == fsm.NodeLeaving || n.states.apart(node.ID)})
	}
	return out
}

// silence returns the time since this leader's last contact with each Raft member.
func (n *Node) silence() map[string]time.Duration {
	health := n.cluster.PeerHealth()
	out := map[string]time.Duration{}
	for _, m := range n.cluster.Members() {
		out[m.ID] = health[m.ID]
	}
	return out
}

func (n *Node) voters() int { return len(n.voting()) }

// voting returns the voters, and learning the non-voters.
func (n *Node) voting() []string   { return n.members(true) }
func (n *Node) learning() []string { return n.members(false) }

func (n *Node) members(vote bool) (ids []string) {
	for _, m := range n.cluster.Members() {
		if m.Voter == vote {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
