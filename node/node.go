package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/agent"
	"kontiki/internal/backup/create"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/base/listen"
	"kontiki/internal/blob"
	"kontiki/internal/blob/replicate"
	"kontiki/internal/carotate"
	"kontiki/internal/certs"
	"kontiki/internal/dashboard"
	"kontiki/internal/engine"
	"kontiki/internal/engine/teardown"
	imagetransfer "kontiki/internal/engine/transfer"
	"kontiki/internal/fence"
	"kontiki/internal/ingress"
	"kontiki/internal/leader"
	"kontiki/internal/logs"
	"kontiki/internal/member"
	"kontiki/internal/member/readiness"
	"kontiki/internal/member/statecheck"
	"kontiki/internal/mirror"
	"kontiki/internal/monitor"
	"kontiki/internal/monitor/loglevel"
	"kontiki/internal/monitor/notify"
	"kontiki/internal/monitor/usage"
	"kontiki/internal/peer"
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
	mirror        *mirror.Reporter // nil if no mirror is configured
	notify        *notify.Notifier
	fence         *fence.Service
	backups       *schedule.Schedule
	staging       *volumetransfer.Staging // volume data that is waiting to be restored
	logs          *logs.Logs
	agent         *agent.Agent
	local         *static.Sites
	metrics       *monitor.NodeMetrics
	usage         *usage.Meter
	servers       []server
	ingress       *http.Server // serves once this node has caught up
	traffic       *ingress.Ingress
	ledger        *httpapi.Ledger
	engine        string
	readBarrier   readBarrier

	fingerprints []byte // HMAC key for request fingerprints

	ca          *carotate.Rotator
	addresses   *member.AddressBook
	gate        *member.Gate
	admission   *member.Admission
	announcer   *member.Announcer
	group       *member.Group
	clocks      member.Clocks
	stateCheck  *statecheck.Checker
	resync      chan struct{} // closed when the leader tells this node to resync
	readiness   *readiness.Tracker
	uptime      readiness.Uptime
	leader      *leader.Leader
	hints       *leader.Hints
	inventories *leader.Inventories
	logLevel    *loglevel.Setter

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
	n := &Node{cfg: cfg, identity: identity, fsm: fsm.New(), metrics: monitor.NewNodeMetrics(), resync: make(chan struct{})}
	n.noted.Identity = identity
	n.readBarrier.ask = n.catchUp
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
	if err := n.openKeys(); err != nil {
		return err
	}
	if err := n.openCerts(); err != nil {
		return err
	}
	n.openNotify()
	if err := n.openCluster(ctx); err != nil {
		return err
	}
	n.openMembership()
	n.openLeader()
	n.logs = logs.New(logs.Config{Node: n.ID(), Dir: n.cfg.path("logs"), State: n.fsm.State, Engine: n.output, Env: n.secrets.Env,
		Mask: maskSecrets, Ask: n.askPeer, Logger: n.cfg.Logger})
	if err := n.openStorage(); err != nil {
		return err
	}
	n.logLevel = &loglevel.Setter{Node: n.ID(), Var: n.cfg.LogLevel, Peers: n.peers(), Logger: n.cfg.Logger}
	n.onClose(n.logLevel.Close)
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
	return n.openServers(engine, sites{n.local})
}

// output returns the engine to read container logs from, or nil.
func (n *Node) output() logs.Engine {
	if n.containers == nil {
		return nil
	}
	return n.containers
}

// openServers creates the HTTP handlers and the agent.
func (n *Node) openServers(engine served, local sites) error {
	releases := releases{sites: engine, apps: n.containers, state: n.fsm.State, early: n.early, rules: newSiteRules(n.local.Server()),
		plain: &plainSites{changed: n.fsm.Changed}}
	in := ingress.New(ingress.Config{NodeID: n.ID(), States: n.fsm, Local: releases, Peers: peers{n}, Start: n.startOnDemand, Renew: n.Renew,
		Trusted: n.cfg.Trusted, TLSPort: n.tlsPort, Challenge: n.certs.ServeChallenge, Vouch: n.certs.CheckOnDemand,
		API: n.throughIngress(), Logger: n.cfg.Logger})
	n.traffic = in
	n.serveUsers(in.Handler())
	n.ledger = httpapi.NewLedger(replica{n.fsm, n}, n.cfg.Logger)
	n.api = dashboard.New(httpapi.New(httpapi.Deps{Replica: replica{n.fsm, n}, Uploads: n, Members: members{n.admission, n.group, n.stateCheck}, Ledger: n.ledger, Fencer: n.fence,
		ClientAddress: func(r *http.Request) string { return ingress.UserAddress(r, n.cfg.Trusted) },
		Logs:          n.logs, Node: n, Renew: n.Renew, MaxUpload: n.cfg.MaxUpload, Logger: n.cfg.Logger, Apps: n.apiApps(), Operations: n.apiOperations(in),
		JoinToken: func(secret string) string { return pki.FormatJoinToken(n.bundle().CA.Fingerprint(), secret) }}))
	own := n.serve("api", listen.TLSOrLoopback(n.apiListener, pki.APITLS(n.bundle)), n.api)
	own.ReadTimeout, own.WriteTimeout = apiRead, apiWrite
	n.serve("cluster", n.port.HTTP(), n.peerHandler(in))
	n.agent = agent.New(agent.Config{Node: n.ID(), Replica: n.fsm, Proposer: n.cluster, Blobs: n.blobs, Sites: local, SiteServers: engine,
		Inspector: local, Prober: in.Prober(n.probed()), Logs: n.logs, Apps: n.agentApps(), Hint: n.hints.Notify, Logger: n.cfg.Logger})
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
	n.announcer.Serve(mux)
	n.images.Serve(mux)
	n.volumes.Serve(mux)
	n.stateCheck.Serve(mux)
	n.inventories.Serve(mux)
	mux.HandleFunc("GET /belongings", peer.Serve(func(r *http.Request) (teardown.Resources, error) { return n.ownedResources(r.Context()) }))
	mux.HandleFunc("GET /usage", peer.Serve(n.answerUsage))
	mux.HandleFunc("GET /standing", peer.Serve(n.answerStanding))
	mux.HandleFunc("POST "+pathAdminToken, peer.Take(10_000, n.makeAdminToken))
	n.hints.Serve(mux)
	n.leader.Serve(mux)
	mirrorAPI{n}.serve(mux)
	n.logLevel.Serve(mux)
	n.secrets.Serve(mux)
	n.fence.Serve(mux)
	relay := in.RelayHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.gate.AuthorizeRequest(r); err != nil && !(ingress.IsRelayed(r) && n.gate.JustRemoved(r)) {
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
	wg.Go(func() { n.work(run, cancel) })
	wg.Go(func() { n.introduce(run, cancel) })
	wg.Go(func() { n.tellPlatform(run) })
	wg.Go(func() { n.watch(run, cancel) })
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

// ErrResync is returned by Run when the leader has found that this node's state has diverged. The caller must open the
// node again, in the same or a new process. It then starts with an empty log and receives the leader's snapshot.
var ErrResync = errors.New("the node's state differs from that of the other nodes: it is started again to resync from the leader")
