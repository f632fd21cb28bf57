package network

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/inventory"
)

// Config configures a Manager. All fields but PortHost are required.
type Config struct {
	Node     string
	Dir      string // absolute path of the shared directory; see PlanFile
	Listen   string // host:port of the cluster port; the tunnel uses the same address over UDP
	PortHost string // address on which published ports listen; "" for all
	FSM      *fsm.FSM
	Propose  func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Engine   Engine
	Routes   func() ([]Route, error) // HostRoutes, except in tests
	Changed  func()                  // called when Report changes
	Logger   *slog.Logger
}

// Manager runs a node's part of the project networks. It does nothing until a deployment needs a project network, and
// removes its containers once no deployment needs one. Its methods are safe for concurrent use.
type Manager struct {
	cfg    Config
	health atomic.Pointer[health] // nil while the network is not in use
	plan   atomic.Pointer[Plan]   // the plan that is in effect
	next   atomic.Pointer[Plan]   // the newest plan written; the router may have applied it already
	report atomic.Pointer[inventory.Network]
	// reserved holds the IDs of the one-off containers that are being created.
	reserved sync.Map

	mu      sync.Mutex // held during a pass; guards the fields below
	index   uint64     // log index of the newest state that a pass has seen
	planned *fsm.State // the state for which next was made; nil until this process has made a plan
	running *running   // nil until the containers are known to run
	// endpoints caches the peers' resolved addresses by host:port.
	endpoints map[string]resolved
}

// running describes the containers that the last pass found.
type running struct {
	RouterConfig
	pool          fsm.Pool
	identity      fsm.NetworkIdentity
	router, guard string // socket names
	applied       string // digest of the plan that the router and the guard have applied
}

type resolved struct {
	addr string
	at   time.Time
}

// NewManager returns a Manager.
func NewManager(cfg Config) *Manager { return &Manager{cfg: cfg, endpoints: map[string]resolved{}} }

const (
	checkInterval = 2 * time.Second
	maxRetryDelay = 15 * time.Second
	resolveEvery  = time.Minute
	// Minimum delays between passes, so that a burst of log entries causes only one pass. Attach is not delayed.
	activeDelay = 10 * time.Millisecond
	idleDelay   = 250 * time.Millisecond
)

// Run keeps the network in sync with the state until ctx is done. The containers keep running afterwards. Until the node has
// caught up with the log, which requires a leader, it only publishes the ports of the plan that the router already has.
func (m *Manager) Run(ctx context.Context, caughtUp <-chan struct{}) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	ports := publisher{host: m.cfg.PortHost}
	defer ports.wg.Wait()
	defer ports.update(ctx, nil)
	ports.update(ctx, m.resume())
	select {
	case <-caughtUp:
	case <-ctx.Done():
		return
	}
	for periodic, failures := true, 0; ; {
		changed := m.cfg.FSM.Changed()
		inUse, err := m.pass(ctx, periodic)
		m.publishReport(ports.update(ctx, m.plan.Load()))
		delay := idleDelay
		if inUse {
			delay = activeDelay
		}
		if failures++; err == nil {
			failures = 0
		} else {
			delay = backoff.Exponential(idleDelay, failures, maxRetryDelay)
		}
		if backoff.For(ctx, delay) != nil {
			return
		}
		select {
		case <-changed:
			periodic = false
		case <-tick.C:
			periodic = true
		case <-ctx.Done():
			return
		}
	}
}

// resume adopts the plan that an earlier process wrote, and returns the plan in effect or nil.
func (m *Manager) resume() *Plan {
	m.mu.Lock()
	defer m.mu.Unlock()
	var plan Plan
	// The file is missing if no project uses the network, and may be incomplete after a crash. The first pass writes it.
	if encoded, err := os.ReadFile(filepath.Join(m.cfg.Dir, PlanFile)); err == nil && m.next.Load() == nil && json.Unmarshal(encoded, &plan) == nil {
		m.plan.Store(&plan)
		m.next.Store(&plan)
	}
	return m.plan.Load()
}

// pass brings the network up to date. A periodic pass also checks the containers and releases unused addresses.
func (m *Manager) pass(ctx context.Context, periodic bool) (inUse bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.cfg.FSM.State()
	if s.Index < m.index || s.Node(m.cfg.Node) == nil {
		return false, nil // the node is resyncing or was removed; an older plan would cut connections
	}
	m.index = s.Index
	if !s.NetworkInUse() {
		return false, m.remove(ctx)
	}
	err = m.update(ctx, periodic)
	// Release addresses even if the update failed, because the pool cannot be changed until all of them are released.
	if periodic {
		if failed := m.release(ctx); failed != nil && ctx.Err() == nil {
			m.cfg.Logger.Debug("cannot release unused network addresses", "error", failed)
		}
	}
	return true, err
}

// Attach allocates the address of a deployment's container, and returns once the router and the guard are ready for
// that container.
func (m *Manager) Attach(ctx context.Context, deployment string) (Attachment, error) {
	return m.attach(ctx, deployment, "")
}

// AttachOneOff is like Attach for a one-off container; see fsm.Endpoint. Its address is released once ctx is done and no
// container has the address.
func (m *Manager) AttachOneOff(ctx context.Context, deployment, id string) (Attachment, error) {
	m.reserved.Store(id, true)
	context.AfterFunc(ctx, func() { m.reserved.Delete(id) })
	return m.attach(ctx, deployment, id)
}

func (m *Manager) attach(ctx context.Context, deployment, oneOff string) (Attachment, error) {
	m.mu.Lock()
	err := m.update(ctx, true)
	m.mu.Unlock()
	if err != nil {
		return Attachment{}, err
	}
	endpoint := func() (fsm.Offset, bool) {
		return m.cfg.FSM.State().Network().Nodes[m.cfg.Node].OneOffEndpoint(deployment, oneOff)
	}
	if _, ok := endpoint(); !ok {
		if err := m.commit(ctx, fsm.NetworkAttach{Node: m.cfg.Node, Deployment: deployment, OneOff: oneOff}); err != nil {
			return Attachment{}, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	offset, ok := endpoint()
	if !ok {
		return Attachment{}, errs.New(errs.Conflict, "deployment %s no longer runs on this node", deployment)
	}
	if err := m.update(ctx, false); err != nil {
		return Attachment{}, err
	}
	return Attachment{Bridge: m.running.Bridge, Address: m.running.pool.Addr(offset), Router: m.running.Address}, nil
}

// commit proposes a command and waits until this node has applied it. Tests can inject faults before and after the
// proposal; see package fault.
func (m *Manager) commit(ctx context.Context, body fsm.Body) error {
	if err := fault.Point("network.commit.before"); err != nil {
		return err
	}
	result, err := m.cfg.Propose(ctx, fsm.NewCommand(body, fsm.NodeActor(m.cfg.Node)))
	if err == nil {
		err = m.cfg.FSM.Wait(ctx, result.Index)
	}
	if err != nil {
		return err
	}
	return fault.Point("network.commit.after")
}

// update makes the router and the guard apply the current plan, and starts them if necessary. Unless check is set, it
// contacts them only if the plan has changed.
func (m *Manager) update(ctx context.Context, check bool) error {
	var h health
	if last := m.health.Load(); last != nil {
		h = *last
	}
	err := errNotRunning
	if m.running != nil {
		err = m.sync(ctx, check, &h)
	}
	if err != nil && ctx.Err() == nil {
		if m.running, err = m.start(ctx); err == nil {
			err = m.sync(ctx, true, &h)
		}
	}
	if ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	previous := h.err
	if h.err = ""; err != nil {
		h.err = errs.From(err).Message
	}
	if h.err != previous && err != nil {
		m.cfg.Logger.Warn("the project network is not available on this node", "error", err)
	}
	m.health.Store(&h)
	return err
}

var errNotRunning = errors.New("the containers that provide the project network are not running")

// sync writes the plan, and has the guard and the router apply it.
func (m *Manager) sync(ctx context.Context, check bool, h *health) error {
	r, s := m.running, m.cfg.FSM.State()
	if s.Index < m.index {
		return nil // an older plan would cut connections; see pass
	}
	plan, digest, err := m.writePlan(ctx, s)
	switch {
	case err != nil:
		return err
	case plan.Router() != r.Address || s.Network().Nodes[m.cfg.Node].NetworkIdentity != r.identity:
		return errNotRunning // restart the containers, because the pool has changed or the state was restored from a backup
	case digest == r.applied && !check:
		return nil
	}
	r.applied = ""
	for _, c := range []struct {
		name, socket string
		status       *Status
	}{{"guard", r.guard, &h.guard}, {"router", r.router, &h.router}} {
		status, err := Sync(ctx, m.cfg.Dir, c.socket)
		if err == nil {
			if *c.status = status; status.Plan != digest {
				err = errors.New(status.Error)
			}
		}
		if err != nil {
			return errs.New(errs.DockerError, "the project network's %s container did not apply its configuration: %w", c.name, err).
				WithHint("check the container's output with docker logs; the kernel must support nftables, including its bridge and arp families")
		}
	}
	r.applied = digest
	m.plan.Store(plan)
	return nil
}

func (m *Manager) writePlan(ctx context.Context, s *fsm.State) (*Plan, string, error) {
	plan := PlanFor(s, m.cfg.Node)
	if plan == nil {
		return nil, "", errNotRunning
	}
	plan.keepDeleted(s, m.next.Load(), m.planned)
	for i, peer := range plan.Peers {
		known := m.endpoints[peer.Endpoint]
		if time.Since(known.at) > resolveEvery {
			// If the lookup fails, keep the last address. The probes report the peer if it becomes unreachable.
			if addr, err := resolve(ctx, peer.Endpoint); err == nil {
				known.addr = addr.String()
			}
			known.at = time.Now()
			m.endpoints[peer.Endpoint] = known
		}
		plan.Peers[i].Endpoint = known.addr
	}
	m.next.Store(plan)
	m.planned = s
	digest, err := WritePlan(m.cfg.Dir, plan)
	return plan, digest, err
}

// start creates the bridge, joins the network and starts the containers. It skips the steps that are already done.
func (m *Manager) start(ctx context.Context) (*running, error) {
	routes, err := m.cfg.Routes()
	if err != nil {
		return nil, err
	}
	r := &running{Dir: m.cfg.Dir}
	if r.pool, err = m.pool(ctx, routes); err != nil {
		return nil, err
	}
	if r.Tunnel, err = resolve(ctx, m.cfg.Listen); err != nil {
		return nil, errs.New(errs.Invalid, "the project network requires an IPv4 cluster address: %w", err)
	}
	if err := m.join(ctx, r, routes); err != nil {
		return nil, err
	}
	plan, _, err := m.writePlan(ctx, m.cfg.FSM.State())
	if err != nil {
		return nil, err
	}
	r.Address = plan.Router()
	if r.router, r.guard, err = m.cfg.Engine.EnsureRouter(ctx, r.RouterConfig); err != nil {
		return nil, err
	}
	return r, nil
}

// pool returns the cluster's address pool. If the cluster has no pool yet, it chooses one.
func (m *Manager) pool(ctx context.Context, routes []Route) (fsm.Pool, error) {
	s := m.cfg.FSM.State()
	if s.Node(m.cfg.Node) == nil {
		return fsm.Pool{}, errs.New(errs.Conflict, "this node is not a member of the cluster")
	}
	pool, ok := s.NetworkPool()
	if !ok {
		chosen, err := choosePool(s, routes)
		if err == nil {
			err = m.commit(ctx, fsm.NetworkPoolChoose{Pool: chosen.String()})
		}
		if err != nil {
			return pool, err
		}
		return m.pool(ctx, routes) // read it back: another node may have set a pool first
	}
	bridge := BridgeName(s.Cluster().ID)
	if slices.Contains(routes, Route{bridge, pool.Prefix()}) {
		return pool, nil // the bridge already exists, and an overlapping route that was added later must not stop a working network
	}
	return pool, checkPool(pool, routes, bridge)
}

// join creates the WireGuard key and the bridge if necessary, and records this node's network identity in the state.
func (m *Manager) join(ctx context.Context, r *running, routes []Route) (err error) {
	if r.identity.PublicKey, err = EnsureKey(m.cfg.Dir); err != nil {
		return err
	}
	s := m.cfg.FSM.State()
	var advertised netip.AddrPort
	if self := s.Node(m.cfg.Node); self != nil {
		advertised, _ = resolve(ctx, self.ClusterAddr) // ignore errors: without this address, linkMTU uses the default route's interface
	}
	r.identity.MTU = linkMTU(advertised.Addr(), routes)
	if r.Bridge, err = m.cfg.Engine.EnsureBridge(ctx, r.pool, r.identity.MTU); err != nil {
		return err
	}
	r.identity.Bridge = r.Bridge
	if known := s.Network().Nodes[m.cfg.Node]; known != nil && known.NetworkIdentity == r.identity {
		return nil
	}
	return m.commit(ctx, fsm.NetworkJoin{Node: m.cfg.Node, Identity: r.identity})
}

// release releases this node's addresses, except those that a container is using or is about to use.
func (m *Manager) release(ctx context.Context) error {
	s := m.cfg.FSM.State()
	self := s.Network().Nodes[m.cfg.Node]
	pool, ok := s.NetworkPool()
	if self == nil || !ok {
		return nil
	}
	unused := slices.DeleteFunc(slices.Clone(self.Endpoints), func(e fsm.Endpoint) bool {
		_, reserved := m.reserved.Load(e.OneOff)
		return reserved || e.OneOff == "" && s.NeedsAddress(m.cfg.Node, e.Deployment)
	})
	if len(unused) == 0 {
		return nil
	}
	attached, err := m.cfg.Engine.AttachedAddresses(ctx)
	if err != nil {
		return err
	}
	if unused = slices.DeleteFunc(unused, func(e fsm.Endpoint) bool { return slices.Contains(attached, pool.Addr(e.Offset)) }); len(unused) == 0 {
		return nil
	}
	return m.commit(ctx, fsm.NetworkRelease{Node: m.cfg.Node, Endpoints: unused})
}

// remove removes the containers and the bridge. It removes the key last, because the key's presence indicates that the
// containers and the bridge may exist.
func (m *Manager) remove(ctx context.Context) error {
	m.running, m.planned = nil, nil
	m.health.Store(nil)
	m.plan.Store(nil)
	if _, err := os.Stat(filepath.Join(m.cfg.Dir, KeyFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := m.cfg.Engine.RemoveNetwork(ctx); err != nil {
		m.cfg.Logger.Debug("cannot remove the unused project network", "error", err)
		return err
	}
	if err := os.RemoveAll(m.cfg.Dir); err != nil {
		return fmt.Errorf("failed to remove the network directory: %w", err)
	}
	m.cfg.Logger.Info("project network removed, because no project uses it")
	return nil
}
