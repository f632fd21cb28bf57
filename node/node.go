package node

import (
	"context"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/agent"
	"kontiki/internal/agent/sites"
	"kontiki/internal/backup/create"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/base/listen"
	"kontiki/internal/blob/replicate"
	"kontiki/internal/carotate"
	"kontiki/internal/certs"
	"kontiki/internal/dashboard"
	"kontiki/internal/database/groups"
	"kontiki/internal/database/wal"
	"kontiki/internal/engine"
	imagetransfer "kontiki/internal/engine/transfer"
	"kontiki/internal/errorrate"
	"kontiki/internal/exec"
	"kontiki/internal/fence"
	"kontiki/internal/ingress"
	"kontiki/internal/ingress/proxy"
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
	"kontiki/internal/network"
	"kontiki/internal/secret"
	"kontiki/internal/static"
	"kontiki/internal/volume/lease"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/snapshotter"
	volumetransfer "kontiki/internal/volume/transfer"
	"kontiki/internal/volume/trash"
	"kontiki/pki"
)

// Node is one running node.
type Node struct {
	cfg      Config
	identity Identity // the identity at startup; see updateIdentity
	stored   storedIdentity

	// Raft and membership.
	fsm         *fsm.FSM
	port        *cluster.Port
	cluster     *cluster.Cluster
	readBarrier *readBarrier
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
	fence       *fence.Service

	// Deployments.
	leader      *leader.Leader
	hints       *leader.Hints
	inventories *leader.Inventories
	agent       *agent.Agent
	engine      string // EngineDocker or EngineEmbedded
	exec        *exec.Service
	containers  engine.Engine          // nil if the node serves only static sites
	network     *network.Manager       // nil without an engine
	proxy       *proxy.Proxy           // forwards requests to containers; nil without an engine
	databases   *agent.DatabaseScanner // nil without an engine
	groupLink   *groups.Link
	groupPoller groups.Poller
	responses   errorrate.Counters
	errorRates  *errorrate.Watcher
	local       *static.Sites
	images      *imagetransfer.Images
	blobs       *replicate.Store

	// Secrets and backups.
	keys          *secret.Keyring
	secrets       *secret.Sealer
	fingerprints  []byte // HMAC key for request fingerprints
	backups       *schedule.Schedule
	backupCreator *create.Creator
	volumes       *volumetransfer.Volumes
	snapshots     *snapshotter.Snapshotter
	archive       *wal.Archive
	leases        *lease.Keeper // nil without a Docker engine
	s3            *remote.Uploader
	staging       *volumetransfer.Staging // volume data that is waiting to be restored
	shortage      diskShortage
	oomKills      oomKills
	dockerVolumes atomic.Pointer[string] // the directory of a local engine's volumes, once it is known
	losses        trash.Losses

	// Monitoring.
	logs     *logs.Logs
	logLevel *loglevel.Setter
	metrics  *monitor.NodeMetrics
	usage    *usage.Meter
	requests *monitor.TrafficHistory
	notify   *notify.Notifier
	mirror   *mirror.Reporter // nil if no mirror is configured

	// Serving.
	servers []server
	traffic *ingress.Ingress
	certs   *certs.Certs
	ledger  *httpapi.Ledger
	ingressListeners
	apiServer

	closers []func() // in the order of opening
}

// Open prepares the node for Run: it checks the data directory, opens the stores and binds every listener.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	identity, err := LoadIdentity(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	cfg = cfg.withIdentity(identity)
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Logger = cfg.Logger.With("node", identity.NodeID)
	n := &Node{cfg: cfg, identity: identity, fsm: fsm.New(), metrics: monitor.NewNodeMetrics(), resync: make(chan struct{})}
	n.stored.Identity = identity
	n.readBarrier = newReadBarrier(n.catchUp)
	if err := n.open(ctx); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

func (n *Node) open(ctx context.Context) error {
	n.openSocketStore()
	if err := n.openMirror(); err != nil {
		return err
	}
	if err := n.openFence(); err != nil {
		return err
	}
	if err := n.openKeys(); err != nil {
		return err
	}
	n.openCerts()
	n.openNotify()
	if err := n.openCluster(ctx); err != nil {
		return err
	}
	n.openMembership()
	n.openLeader()
	n.logs = logs.New(logs.Config{Node: n.ID(), Dir: n.cfg.path("logs"), State: n.fsm.State, Engine: n.output, Env: n.secrets.Env,
		Mask: maskSecrets, CallPeer: n.callPeer, Logger: n.cfg.Logger})
	if err := n.openStorage(); err != nil {
		return err
	}
	n.logLevel = &loglevel.Setter{Node: n.ID(), Var: n.cfg.LogLevel, Peers: n.peers(), Logger: n.cfg.Logger}
	n.onClose(n.logLevel.Close)
	servers, err := n.openEngine(ctx)
	if err != nil {
		return err
	}
	n.openGroupLink()
	n.openUsage()
	n.openTransfers()
	n.openBackups()
	if err := n.openS3(); err != nil {
		return err
	}
	n.openArchive()
	if err := n.bind(); err != nil {
		return err
	}
	return n.openServers(servers)
}

// output returns the engine to read container logs from, or nil.
func (n *Node) output() logs.Engine {
	return n.containers
}

// openServers creates the HTTP handlers and the agent.
func (n *Node) openServers(servers engine.SiteServers) error {
	var accessLog *ingress.AccessLog
	if n.cfg.AccessLog != "" {
		var err error
		if accessLog, err = ingress.OpenAccessLog(n.cfg.AccessLog, n.cfg.Logger); err != nil {
			return err
		}
	}
	n.requests = monitor.NewTrafficHistory(n.fsm.State)
	in := ingress.New(ingress.Config{NodeID: n.ID(), States: n.fsm, Local: n.localServer(), Peers: peers{n}, Start: n.startOnDemand, ReadBarrier: n.Renew,
		Trusted: n.cfg.Trusted, TLSPort: n.tlsPort, Challenge: n.certs.ServeChallenge, CheckOnDemandTLS: n.certs.CheckOnDemand,
		API: n.apiOnIngress(), Observe: n.observeRequest, Responses: &n.responses, AccessLog: accessLog, Logger: n.cfg.Logger})
	n.traffic = in
	n.onClose(in.Close)
	n.createIngressServers(in.Handler())
	n.openExec()
	n.ledger = httpapi.NewLedger(replica{n.fsm, n}, n.cfg.Logger)
	n.api = dashboard.New(httpapi.New(httpapi.Deps{Replica: replica{n.fsm, n}, Uploads: n, Members: members{n.admission, n.group, n.stateCheck}, Ledger: n.ledger, Fencer: n.fence,
		ClientAddress: func(r *http.Request) string { return ingress.UserAddress(r, n.cfg.Trusted) },
		AwaitReplay:   func(ctx context.Context) error { return n.readiness.AwaitReplay(ctx) },
		Logs:          n.logs, Node: n, Renew: n.Renew, Current: func() bool { return n.readiness.Current() }, MaxUpload: n.cfg.MaxUpload, Logger: n.cfg.Logger, Apps: n.apiApps(), Operations: n.apiOperations(in),
		JoinToken: func(secret string) string { return pki.FormatJoinToken(n.bundle().CA.Fingerprint(), secret) }}))
	apiServer := n.serve("api", listen.TLSOrLoopback(n.apiListener, pki.APITLS(n.bundle)), n.api)
	apiServer.ReadTimeout, apiServer.WriteTimeout = apiReadTimeout, apiWriteTimeout
	n.serve("cluster", n.port.HTTP(), n.peerHandler(in)).ConnContext = ingress.ConnContext
	store := sites.Store{Sites: n.local}
	n.agent = agent.New(agent.Config{Node: n.ID(), Replica: n.fsm, Proposer: n.cluster, Blobs: n.blobs, Sites: store, SiteServers: servers,
		Inspector: store, Prober: in.Prober(n.probeAddr()), Logs: n.logs, Apps: n.agentApps(), Hint: n.hints.Notify, Logger: n.cfg.Logger,
		Fenced: n.fenced, ChecksDir: n.cfg.path(checksDir)})
	return nil
}

func (n *Node) onClose(f func()) { n.closers = append(n.closers, f) }

func (n *Node) warn(what string, err error) {
	if err != nil {
		n.cfg.Logger.Warn("a shutdown step failed", "action", what, "error", err)
	}
}

// close closes the components in the reverse order of opening.
func (n *Node) close() {
	if n.cluster != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		n.warn("stop Raft on this node", n.cluster.Close(ctx))
	}
	for _, closer := range slices.Backward(n.closers) {
		closer()
	}
}
