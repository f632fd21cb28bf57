package member

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// A node may start at a different address from the one in the cluster state: its IP address changed, its port was
// taken, or its data moved to another machine. It then announces its address to the other nodes. Each of them checks
// that no other process runs as that node, and uses the new address from then on. The moved node can then find the
// leader and propose its new address (fsm.NodeMove). If all nodes have moved, an operator supplies some addresses
// (--peers) and the nodes exchange the rest.
//
// Raft's configuration keeps the address that a node joined with, because changing the address there would race with
// Raft's goroutines, which read it. Connections are dialled to the current address instead. Each node also saves the
// addresses to disk, because when all nodes start at once, no node can load the state before it has found the other
// nodes.

// Port is the part of cluster.Port that an Announcer uses.
type Port interface {
	Addr() string
	// Exact returns a client that dials only the address in a request's URL.
	Exact() *http.Client
}

// Announcer announces this node's address to the other members, and handles their announcements.
type Announcer struct {
	Node, Incarnation string
	PreviousAddr      string // the cluster address at which this node last ran
	Book              *AddressBook
	Replica           *fsm.FSM
	Raft              Raft
	Port              Port
	Client            peer.Client
	SplitFrom         func(node string) bool // reports whether a recovery has separated this node from another
	CaughtUp          func() bool            // reports whether the state is current
	// SaveAddrs saves this node's own addresses for its next start, once the cluster has recorded them.
	SaveAddrs func() error
	Logger    *slog.Logger
}

// Serve registers the handler for other nodes' announcements.
func (a *Announcer) Serve(mux *http.ServeMux) {
	mux.HandleFunc("POST "+pathAnnounce, peer.Take(10_000, a.handleAnnouncement))
}

// addressesOf returns a node's candidate addresses: those in the state and in Raft's configuration, which may be stale,
// and those that were announced.
func (a *Announcer) addressesOf(node string, members []cluster.Member) (addrs []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	if known := a.Replica.State().Node(node); known != nil {
		add(known.ClusterAddr)
	}
	for _, m := range members {
		if m.ID == node {
			add(m.Addr)
		}
	}
	for _, addr := range a.Book.of(node) {
		add(addr)
	}
	return addrs
}

// addressCommitted reports whether the state has this node's current address.
func (a *Announcer) addressCommitted() bool {
	known := a.Replica.State().Node(a.Node)
	return known != nil && known.ClusterAddr == a.Port.Addr()
}

// moved reports whether the cluster may know this node at another address.
func (a *Announcer) moved() bool {
	known := a.Replica.State().Node(a.Node)
	return a.PreviousAddr != a.Port.Addr() && !a.addressCommitted() || known != nil && known.ClusterAddr != a.Port.Addr()
}

// maxAnnounceDelay is the longest time between two announcements.
const maxAnnounceDelay = 15 * time.Second

// others returns the members other than this node, and other than those that a recovery has separated from it.
func (a *Announcer) others(members []cluster.Member) []cluster.Member {
	return slices.DeleteFunc(members, func(m cluster.Member) bool { return m.ID == a.Node || a.SplitFrom(m.ID) })
}

// Run announces this node's address for as long as the node has moved or has no leader. It returns nil when ctx is
// cancelled, and an error if another process runs as the same node or if the node was removed. A removed node may never
// receive the entry that removes it, and would otherwise see only that there is no leader.
func (a *Announcer) Run(ctx context.Context) error {
	logged := ""
	warn := func(err error) { // do not log the same error twice in a row
		if err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			a.Logger.Warn("cannot announce the address of this node to its peers", "addr", a.Port.Addr(), "error", err)
		}
	}
	rounds, next := 0, time.Time{}
	for range loop.AfterEvery(ctx, time.Second) {
		leader, _, _ := a.Raft.Leader()
		if leader != "" && a.addressCommitted() {
			rounds, next = 0, time.Time{}
			warn(a.saveAll())
			continue
		}
		// In a large cluster the nodes back off, and let most elections finish first: their handshakes could starve the voters.
		if large := len(a.Raft.Members()) > fsm.MaxVoters; large && (leader == "" || !a.moved()) {
			if time.Now().Before(next) {
				continue
			}
			rounds++
			if next = time.Now().Add(backoff.Jitter(backoff.Exponential(4*time.Second, rounds, maxAnnounceDelay))); rounds == 1 && !a.moved() {
				continue
			}
		}
		err := a.checkDuplicate(ctx)
		reached := false
		if err == nil {
			reached, err = a.Announce(ctx)
		}
		switch errs.CodeOf(err) {
		case errs.IdentityMismatch, errs.RemovedPeer:
			return err
		}
		if err == nil && reached && leader != "" {
			err = a.commitAddress(ctx)
		}
		warn(err)
	}
	return nil
}

// announcement is a node's announcement of its address.
type announcement struct {
	Addr    string `json:"addr"`
	Process string `json:"process"` // distinguishes processes that run as the same node
}

// pathAnnounce is the peer endpoint for address announcements. Earlier versions respond with 404.
const pathAnnounce = "/whereabouts"

// Announce announces this node's address to the other members. reached is true if one of them could connect to that
// address, or if there are no other members. An error that rejects this node takes precedence over a connection error.
func (a *Announcer) Announce(ctx context.Context) (reached bool, err error) {
	type response struct {
		addrs map[string][]string
		err   error
	}
	members := a.others(a.Raft.Contacts())
	if a.moved() { // any member may have become the leader, which must learn the new address
		members = a.others(a.Raft.Members())
	}
	responses := make([]response, len(members))
	self := announcement{Addr: a.Port.Addr(), Process: a.Raft.Status().Process}
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			r := &responses[i]
			r.err = a.Client.Do(ctx, peer.URL(m.ID, m.Addr), peer.Call{Method: http.MethodPost, Path: pathAnnounce, In: self, Within: 2 * peer.Timeout}, &r.addrs)
			if rejectsCertificate(r.err) {
				r.err = errs.New(errs.Unauthorized, "node %q rejects this node's certificate: %w", m.ID, r.err).
					WithHint("if the cluster CA was replaced while this node was down, run `kontiki peers remove %s` on another node, then rejoin with a new node ID", a.Node)
			}
			if errs.CodeOf(r.err) == errs.NotFound {
				r.err = errs.New(errs.UpgradePending, "node %q runs a version that does not support address changes", m.ID).
					WithHint("start this node at its previous address until all nodes are updated: see `kontiki upgrade`")
			}
		})
	}
	wg.Wait()
	reached = len(members) == 0
	unreachable := 0
	for _, r := range responses { // in member order, so that the same problem yields the same error
		if noResponse(r.err) {
			unreachable++
		}
		switch code := errs.CodeOf(r.err); {
		case r.err == nil:
			reached = true
			a.learn(r.addrs)
		case err == nil, code == errs.IdentityMismatch, code == errs.RemovedPeer:
			err = r.err
		}
	}
	if code := errs.CodeOf(err); reached && code != errs.IdentityMismatch && code != errs.RemovedPeer {
		err = nil
	}
	if unreachable > 0 && unreachable == len(members) {
		err = errs.From(err).WithHint("check that the other node is running and reachable. If all node addresses changed at once, start this node with --peers %s=<host>:<port>, using the other node's new address", members[0].ID)
	}
	return reached, err
}

// noResponse reports whether a peer request failed without any response.
func noResponse(err error) bool {
	var failed *url.Error
	return errs.CodeOf(err) == errs.Unavailable && errors.As(err, &failed)
}

// rejectsCertificate reports whether the peer aborted the TLS handshake.
func rejectsCertificate(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// learn records the peer addresses that another node returned.
func (a *Announcer) learn(byNode map[string][]string) {
	members := a.Raft.Members()
	for id, addrs := range byNode {
		known := a.addressesOf(id, members)
		for _, addr := range addrs {
			if id != a.Node && !slices.Contains(known, addr) {
				a.Book.add(id, addr)
			}
		}
	}
}

// handleAnnouncement handles an address announcement and returns the addresses of all nodes. It probes the announced and
// all known addresses of the node, and returns an error if the node is unreachable or is running twice.
func (a *Announcer) handleAnnouncement(r *http.Request, in announcement) (map[string][]string, error) {
	id := pki.NodeID(*r.TLS)
	if host, _, err := net.SplitHostPort(in.Addr); err != nil || host == "" || len(in.Addr) > 300 {
		return nil, errs.New(errs.Invalid, "%q is not a valid node address", errs.Clip(in.Addr)).WithField("addr")
	}
	members := a.Raft.Members()
	known := a.addressesOf(id, members)
	found := a.probe(r.Context(), id, append(slices.Clone(known), in.Addr))
	for addr, process := range found {
		if process != in.Process {
			return nil, duplicateNodeError(id, addr)
		}
	}
	if found[in.Addr] == "" {
		return nil, errs.New(errs.Unavailable, "node %q cannot reach node %q at %s", a.Node, id, in.Addr).
			WithHint("check that the address belongs to the node's machine and is not blocked by a firewall. To change it, start the node with a different --advertise or --cluster-addr")
	}
	if !slices.Contains(known, in.Addr) {
		a.Logger.Info("a node has changed its address", "peer", id, "addr", in.Addr, "from", known)
		a.Book.add(id, in.Addr)
	}
	out := map[string][]string{}
	for _, m := range members {
		out[m.ID] = a.addressesOf(m.ID, members)
	}
	out[a.Node] = []string{a.Port.Addr()}
	return out, nil
}

// probe probes the addresses and returns the IDs of the processes that respond as the node, by address.
func (a *Announcer) probe(ctx context.Context, id string, addrs []string) map[string]string {
	found := map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	exact := peer.Client{HTTP: a.Port.Exact()}
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(addrs))) {
		wg.Go(func() {
			var s cluster.Status
			err := exact.Do(ctx, peer.URL(id, addr), peer.Call{Path: "/cluster/status", Within: peer.Timeout}, &s)
			if err != nil || s.NodeID != id {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			found[addr] = s.Process
		})
	}
	wg.Wait()
	return found
}

// checkDuplicate returns errs.IdentityMismatch if another process responds as this node at one of its other known addresses.
func (a *Announcer) checkDuplicate(ctx context.Context) error {
	addrs := append(a.addressesOf(a.Node, a.Raft.Members()), a.PreviousAddr)
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == a.Port.Addr() })
	found := a.probe(ctx, a.Node, addrs)
	for _, addr := range slices.Sorted(maps.Keys(found)) {
		if found[addr] != a.Raft.Status().Process {
			return duplicateNodeError(a.Node, addr)
		}
	}
	return nil
}

// commitAddress commits this node's current address.
func (a *Announcer) commitAddress(ctx context.Context) error {
	if a.addressCommitted() || a.Replica.State().Node(a.Node) == nil { // a new node has yet to receive its own record
		return nil
	}
	if err := fault.Point("node.move.before"); err != nil {
		return err
	}
	cmd := fsm.NewCommand(fsm.NodeMove{ID: a.Node, Incarnation: a.Incarnation, ClusterAddr: a.Port.Addr()}, fsm.NodeActor(a.Node))
	r, err := a.Raft.Propose(ctx, cmd)
	if err == nil && r.Err != nil {
		err = r.Err
	}
	if err != nil {
		return err
	}
	a.Logger.Info("the cluster has recorded this node's new address", "addr", a.Port.Addr())
	return fault.Point("node.move.after")
}

// CheckRemoved asks other members whether this node was removed. No leader contacts a removed node, and its own log
// may end before its removal.
func (a *Announcer) CheckRemoved(ctx context.Context) error {
	for _, m := range a.others(a.Raft.Contacts()) {
		err := a.Client.Do(ctx, peer.URL(m.ID, m.Addr), peer.Call{Path: "/cluster/status", Within: peer.Timeout}, nil)
		if errs.CodeOf(err) == errs.RemovedPeer {
			return err
		}
	}
	return nil
}

// saveAll saves this node's addresses and, if the state is current, those of the other nodes.
func (a *Announcer) saveAll() error {
	if !a.CaughtUp() {
		return a.SaveAddrs()
	}
	return errors.Join(a.SaveAddrs(), a.Book.save())
}
