package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// A node may start at a different address from the one in the cluster state: its IP address changed, its port was
// taken, or its data moved to another machine. It then announces its address to the other nodes. Each one checks that
// no other process runs as that node, and uses the new address from then on. The node thereby finds the leader and
// proposes its new address (fsm.NodeMove). If all nodes have moved, an operator supplies some addresses (Config.Peers)
// and the nodes exchange the rest.
//
// Raft's configuration keeps the address that a node joined with, because Raft's goroutines would read it while it
// changes. Connections are dialled to the current address instead. Each node also saves the addresses to disk, because
// when all nodes start at once, none can load the state before it has found the others.

// peerAddresses holds candidate peer addresses in addition to those in the state. A wrong one costs only a failed
// connection, because both ends authenticate.
type peerAddresses struct {
	mu sync.Mutex
	at map[string][]string // by node, the newest first
}

// maxPeerAddresses is the number of addresses kept per node.
const maxPeerAddresses = 3

func (s *peerAddresses) note(node, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at = map[string][]string{}
	}
	others := slices.DeleteFunc(slices.Clone(s.at[node]), func(a string) bool { return a == addr })
	s.at[node] = append([]string{addr}, others[:min(len(others), maxPeerAddresses-1)]...)
}

func (s *peerAddresses) of(node string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at[node]
}

func (s *peerAddresses) all() map[string][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.at)
}

// peersFile stores the last known addresses of the other nodes.
const peersFile = "peers.json"

// loadPeerAddresses loads the addresses from peersFile and Config.Peers.
func (n *Node) loadPeerAddresses() error {
	text, err := os.ReadFile(n.cfg.path(peersFile))
	if err == nil {
		if err = json.Unmarshal(text, &n.wrote); err != nil { // the file is rewritten later
			n.cfg.Logger.Warn("cannot parse the saved peer addresses", "path", n.cfg.path(peersFile), "error", err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the saved peer addresses: %w", err)
	}
	for _, places := range []map[string]string{n.wrote, n.cfg.Peers} {
		for id, addr := range places {
			n.peerAddresses.note(id, addr)
		}
	}
	return nil
}

// rememberPeers saves the other nodes' addresses to peersFile.
func (n *Node) rememberPeers() error {
	select {
	case <-n.caughtUp:
	default: // the state is still stale
		return nil
	}
	now := map[string]string{}
	for other := range n.fsm.State().Nodes() {
		if other.ID != n.ID() {
			now[other.ID] = other.ClusterAddr
		}
	}
	if maps.Equal(now, n.wrote) {
		return nil
	}
	text, err := json.MarshalIndent(now, "", "  ")
	if err == nil {
		err = disk.Replace(n.cfg.path(peersFile), append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("save the peer addresses: %w", err)
	}
	n.wrote = now
	return nil
}

// placesOf returns a node's candidate addresses: those in the state and in Raft's configuration, which may be stale,
// and those that were announced.
func (n *Node) placesOf(node string) (addrs []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	if known := n.fsm.State().Node(node); known != nil {
		add(known.ClusterAddr)
	}
	if n.cluster != nil {
		for _, m := range n.cluster.Members() {
			if m.ID == node {
				add(m.Addr)
			}
		}
	}
	for _, addr := range n.peerAddresses.of(node) {
		add(addr)
	}
	return addrs
}

// whereabouts returns the addresses to dial in addition to the one in Raft's configuration. It must not call into Raft,
// because Raft itself dials connections.
func (n *Node) whereabouts(node string) []string {
	addrs := n.peerAddresses.of(node)
	if known := n.fsm.State().Node(node); known != nil {
		return append([]string{known.ClusterAddr}, addrs...)
	}
	return addrs
}

// settled reports whether the state has this node's current address.
func (n *Node) settled() bool {
	known := n.fsm.State().Node(n.ID())
	return known != nil && known.ClusterAddr == n.port.Addr()
}

// watchMembership announces this node's address while it has moved or has no leader. It stops the node if another process runs as
// the same node, or if the node was removed. A removed node may never receive the entry that removes it, and would
// otherwise see only that there is no leader.
func (n *Node) watchMembership(ctx context.Context, fatal context.CancelCauseFunc) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	told := ""
	tell := func(err error) { // do not log the same error twice in a row
		if err != nil && err.Error() != told && ctx.Err() == nil {
			told = err.Error()
			n.cfg.Logger.Warn("this node has changed address or has no leader", "addr", n.port.Addr(), "error", err)
		}
	}
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		leader, _, _ := n.cluster.Leader()
		if leader != "" && n.settled() {
			tell(errors.Join(n.rememberAddresses(), n.rememberPeers()))
			continue
		}
		err := n.checkDuplicate(ctx)
		reached := false
		if err == nil {
			reached, err = n.report(ctx)
		}
		switch errs.CodeOf(err) {
		case errs.IdentityMismatch, errs.RemovedPeer:
			fatal(err)
			return
		}
		if err == nil && reached && leader != "" {
			err = n.move(ctx)
		}
		tell(err)
	}
}

// announcement is a node's announcement of its address.
type announcement struct {
	Addr    string `json:"addr"`
	Process string `json:"process"` // distinguishes processes that run as the same node
}

// pathWhereabouts is the peer endpoint for address announcements. Earlier versions respond with 404.
const pathWhereabouts = "/whereabouts"

// report announces this node's address to the other members. reached is true if one of them could connect to it, or if
// there are none. An error that rejects this node takes precedence over a connection error.
func (n *Node) report(ctx context.Context) (reached bool, err error) {
	type answer struct {
		places map[string][]string
		err    error
	}
	members := slices.DeleteFunc(n.cluster.Members(), func(m cluster.Member) bool { return m.ID == n.ID() || n.fence.SplitFrom(m.ID) })
	answers := make([]answer, len(members))
	me := announcement{Addr: n.port.Addr(), Process: n.cluster.Status().Process}
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			a := &answers[i]
			a.err = n.peers().Client.Ask(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Method: http.MethodPost, Path: pathWhereabouts, In: me, Within: 2 * peer.Timeout}, &a.places)
			if refusesCertificate(a.err) {
				a.err = errs.New(errs.Unauthorized, "node %q rejects this node's certificate: %w", m.ID, a.err).
					WithHint("if the cluster replaced its CA while this node was down, run `kontiki peers remove %s` on another node, and join again under a new ID", n.ID())
			}
			if errs.CodeOf(a.err) == errs.NotFound {
				a.err = errs.New(errs.UpgradePending, "node %q runs a version that does not support address changes", m.ID).
					WithHint("start this node at its previous address until all nodes are updated: see `kontiki upgrade`")
			}
		})
	}
	wg.Wait()
	reached = len(members) == 0
	silent := 0
	for _, a := range answers { // in member order, so that the same problem yields the same error
		if unanswered(a.err) {
			silent++
		}
		switch code := errs.CodeOf(a.err); {
		case a.err == nil:
			reached = true
			n.learn(a.places)
		case err == nil, code == errs.IdentityMismatch, code == errs.RemovedPeer:
			err = a.err
		}
	}
	if code := errs.CodeOf(err); reached && code != errs.IdentityMismatch && code != errs.RemovedPeer {
		err = nil
	}
	if silent > 0 && silent == len(members) {
		err = errs.From(err).WithHint("check that it is running and reachable; if all nodes have moved at once, start this one with --peers %s=<host>:<port>, using that node's new address", members[0].ID)
	}
	return reached, err
}

// unanswered reports whether a peer request failed without any response.
func unanswered(err error) bool {
	var failed *url.Error
	return errs.CodeOf(err) == errs.Unavailable && errors.As(err, &failed)
}

// refusesCertificate reports whether the peer aborted the TLS handshake.
func refusesCertificate(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// learn records the peer addresses that another node returned.
func (n *Node) learn(places map[string][]string) {
	for id, addrs := range places {
		known := n.placesOf(id)
		for _, addr := range addrs {
			if id != n.ID() && !slices.Contains(known, addr) {
				n.peerAddresses.note(id, addr)
			}
		}
	}
}

// takeWhereabouts handles an address announcement and returns the addresses of all nodes. It probes the announced and
// all known addresses of the node, and returns an error if the node is unreachable or is running twice.
func (n *Node) takeWhereabouts(r *http.Request, in announcement) (map[string][]string, error) {
	id := pki.NodeID(*r.TLS)
	if host, _, err := net.SplitHostPort(in.Addr); err != nil || host == "" || len(in.Addr) > 300 {
		return nil, errs.New(errs.Invalid, "%q is not the address of a node", errs.Clip(in.Addr)).WithField("addr")
	}
	known := n.placesOf(id)
	found := n.lookAt(r.Context(), id, append(slices.Clone(known), in.Addr))
	for addr, process := range found {
		if process != in.Process {
			return nil, duplicateNodeError(id, addr)
		}
	}
	if found[in.Addr] == "" {
		return nil, errs.New(errs.Unavailable, "node %q cannot reach node %q at %s", n.ID(), id, in.Addr).
			WithHint("check that this is its machine's address and that no firewall blocks it; otherwise start it with another --advertise or --cluster-addr")
	}
	if !slices.Contains(known, in.Addr) {
		n.cfg.Logger.Info("a node has moved", "peer", id, "addr", in.Addr, "from", known)
		n.peerAddresses.note(id, in.Addr)
	}
	out := map[string][]string{}
	for _, m := range n.cluster.Members() {
		out[m.ID] = n.placesOf(m.ID)
	}
	out[n.ID()] = []string{n.port.Addr()}
	return out, nil
}

// lookAt probes the addresses and returns the IDs of the processes that respond as the node, by address.
func (n *Node) lookAt(ctx context.Context, id string, addrs []string) map[string]string {
	found := map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	exactly := peer.Client{HTTP: n.port.Exact()}
	for _, addr := range addrs {
		wg.Go(func() {
			var s cluster.Status
			err := exactly.Ask(ctx, cluster.PeerURL(id, addr, ""), peer.Call{Path: "/cluster/status", Within: peer.Timeout}, &s)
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
func (n *Node) checkDuplicate(ctx context.Context) error {
	places := append(n.placesOf(n.ID()), n.identity.clusterAddr())
	places = slices.DeleteFunc(places, func(addr string) bool { return addr == n.port.Addr() })
	found := n.lookAt(ctx, n.ID(), places)
	for _, addr := range slices.Sorted(maps.Keys(found)) {
		if found[addr] != n.cluster.Status().Process {
			return duplicateNodeError(n.ID(), addr)
		}
	}
	return nil
}

// move commits this node's current address.
func (n *Node) move(ctx context.Context) error {
	if n.settled() {
		return nil
	}
	if err := fault.Point("node.move.before"); err != nil {
		return err
	}
	cmd := fsm.NewCommand(fsm.NodeMove{ID: n.ID(), Incarnation: n.identity.Incarnation, ClusterAddr: n.port.Addr()}, fsm.NodeActor(n.ID()))
	r, err := n.cluster.Propose(ctx, cmd)
	if err == nil && r.Err != nil {
		err = r.Err
	}
	if err != nil {
		return err
	}
	n.cfg.Logger.Info("the cluster has recorded this node's new address", "addr", n.port.Addr())
	return fault.Point("node.move.after")
}

// rememberAddresses saves the current addresses as the defaults for the next start.
func (n *Node) rememberAddresses() error {
	for _, addr := range []string{n.cfg.ClusterAddr, n.cfg.APIAddr, n.cfg.IngressAddr} {
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "0" {
			return nil // ephemeral ports change at every start
		}
	}
	return n.remember(func(id *Identity) {
		id.Advertise, id.ClusterAddr, id.APIAddr = n.cfg.Advertise, n.cfg.ClusterAddr, n.cfg.APIAddr
		id.IngressAddr, id.IngressTLSAddr = n.cfg.IngressAddr, n.cfg.IngressTLSAddr
	})
}
