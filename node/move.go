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

// A node may be started at another address than the cluster has it at: its machine was given another one, its port was taken, or its data
// went to another machine. Then it tells the others where it is, for they would look for it where it was. Whoever hears of it makes
// sure that no other process runs as that node, and reaches it there from then on. So the node gets to know the leader, and proposes
// its new address (fsm.NodeMove). When all nodes have moved, an operator says where some are (Config.Peers), and they tell each other
// the rest.
//
// Raft's configuration keeps the address that a node had when it became a member: Raft's goroutines read a member while its address is
// changed. Connections are made to wherever the node is, and each node writes down where that is: when all are started at once, none
// can have the state before it has found others.

// sightings is where nodes are said to be, beside where the state has them. A wrong one costs a connection that fails: each end of one
// shows who it is.
type sightings struct {
	mu sync.Mutex
	at map[string][]string // by node, the newest first
}

// mostSightings is how many are kept of a node.
const mostSightings = 3

func (s *sightings) note(node, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at = map[string][]string{}
	}
	others := slices.DeleteFunc(slices.Clone(s.at[node]), func(a string) bool { return a == addr })
	s.at[node] = append([]string{addr}, others[:min(len(others), mostSightings-1)]...)
}

func (s *sightings) of(node string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at[node]
}

func (s *sightings) all() map[string][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.at)
}

// peersFile says where the other nodes were when this one last knew.
const peersFile = "peers.json"

// loadSightings takes up what was written down, and what an operator says.
func (n *Node) loadSightings() error {
	text, err := os.ReadFile(n.cfg.path(peersFile))
	if err == nil {
		if err = json.Unmarshal(text, &n.wrote); err != nil { // it is written anew
			n.cfg.Logger.Warn("it is not known where the other nodes were", "path", n.cfg.path(peersFile), "error", err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read where the other nodes were: %w", err)
	}
	for _, places := range []map[string]string{n.wrote, n.cfg.Peers} {
		for id, addr := range places {
			n.sightings.note(id, addr)
		}
	}
	return nil
}

// rememberPeers writes down where the other nodes are.
func (n *Node) rememberPeers() error {
	select {
	case <-n.caughtUp:
	default: // the state is that of some time ago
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
		return fmt.Errorf("write down where the other nodes are: %w", err)
	}
	n.wrote = now
	return nil
}

// placesOf gives where a node may be: where the state and Raft's configuration have it, which may be behind, and where it was seen.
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
	for _, addr := range n.sightings.of(node) {
		add(addr)
	}
	return addrs
}

// whereabouts gives for a connection where another node may be, beside where Raft has it. It asks nothing of Raft, which makes
// connections itself.
func (n *Node) whereabouts(node string) []string {
	addrs := n.sightings.of(node)
	if known := n.fsm.State().Node(node); known != nil {
		return append([]string{known.ClusterAddr}, addrs...)
	}
	return addrs
}

// settled reports whether the others look for this node where it is.
func (n *Node) settled() bool {
	known := n.fsm.State().Node(n.ID())
	return known != nil && known.ClusterAddr == n.port.Addr()
}

// mind keeps the node in touch with its cluster. It ends the node when another process runs as it, or when it was removed and the entry
// that says so never got here: once that is applied elsewhere nobody sends it anything more, and all it sees is that there is no leader.
func (n *Node) mind(ctx context.Context, fatal context.CancelCauseFunc) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	told := ""
	tell := func(err error) { // each obstacle once
		if err != nil && err.Error() != told && ctx.Err() == nil {
			told = err.Error()
			n.cfg.Logger.Warn("this node is not where the cluster has it, or has no leader", "addr", n.port.Addr(), "error", err)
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
		err := n.doubled(ctx)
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

// bearing is what a node says of where it is.
type bearing struct {
	Addr    string `json:"addr"`
	Process string `json:"process"` // tells it from another one that runs as the same node
}

// pathWhereabouts is asked of other nodes. Earlier versions answer it with 404.
const pathWhereabouts = "/whereabouts"

// report tells the other members where this node is. reached says that one of them has reached it there, or that there are none. The error
// is that of one that refuses this node, before that of one that cannot reach it.
func (n *Node) report(ctx context.Context) (reached bool, err error) {
	type answer struct {
		places map[string][]string
		err    error
	}
	members := slices.DeleteFunc(n.cluster.Members(), func(m cluster.Member) bool { return m.ID == n.ID() || n.fence.SplitFrom(m.ID) })
	answers := make([]answer, len(members))
	me := bearing{Addr: n.port.Addr(), Process: n.cluster.Status().Process}
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			a := &answers[i]
			a.err = n.peers().Ask(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Method: http.MethodPost, Path: pathWhereabouts, In: me, Within: 2 * shortly}, &a.places)
			if refusesCertificate(a.err) {
				a.err = errs.New(errs.Unauthorized, "node %q does not take this node's certificate: %w", m.ID, a.err).
					WithHint("if the cluster has given up its authority while this node was down, remove it with `kontiki peers remove %s` on another one, and join again under a new ID", n.ID())
			}
			if errs.CodeOf(a.err) == errs.NotFound {
				a.err = errs.New(errs.UpgradePending, "node %q runs a version that does not follow nodes to another address", m.ID).
					WithHint("start this node at the address that it had until all nodes are updated: see `kontiki upgrade`")
			}
		})
	}
	wg.Wait()
	reached = len(members) == 0
	silent := 0
	for _, a := range answers { // in the members' order, so that the same trouble is the same error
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
		err = errs.From(err).WithHint("check that it runs and can be reached; if all nodes have moved at once, start this one with --peers %s=<host>:<port>, where that node is now", members[0].ID)
	}
	return reached, err
}

// unanswered reports whether a question to another node got no answer at all.
func unanswered(err error) bool {
	var failed *url.Error
	return errs.CodeOf(err) == errs.Unavailable && errors.As(err, &failed)
}

// refusesCertificate reports whether the other end has ended the handshake.
func refusesCertificate(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// learn notes where another node has the others.
func (n *Node) learn(places map[string][]string) {
	for id, addrs := range places {
		known := n.placesOf(id)
		for _, addr := range addrs {
			if id != n.ID() && !slices.Contains(known, addr) {
				n.sightings.note(id, addr)
			}
		}
	}
}

// takeWhereabouts hears where another node is, and answers where all are. It looks there, and wherever else that node may be: one that
// nobody reaches is told so, and so is one that runs twice.
func (n *Node) takeWhereabouts(r *http.Request, in bearing) (map[string][]string, error) {
	id := pki.NodeID(*r.TLS)
	if host, _, err := net.SplitHostPort(in.Addr); err != nil || host == "" || len(in.Addr) > 300 {
		return nil, errs.New(errs.Invalid, "%q is not the address of a node", errs.Clip(in.Addr)).WithField("addr")
	}
	known := n.placesOf(id)
	found := n.lookAt(r.Context(), id, append(slices.Clone(known), in.Addr))
	for addr, process := range found {
		if process != in.Process {
			return nil, twice(id, addr)
		}
	}
	if found[in.Addr] == "" {
		return nil, errs.New(errs.Unavailable, "node %q does not reach node %q at %s", n.ID(), id, in.Addr).
			WithHint("see that this is its machine's address, and that no firewall is between them; else start it with another --advertise or --cluster-addr")
	}
	if !slices.Contains(known, in.Addr) {
		n.cfg.Logger.Info("a node has moved", "peer", id, "addr", in.Addr, "from", known)
		n.sightings.note(id, in.Addr)
	}
	out := map[string][]string{}
	for _, m := range n.cluster.Members() {
		out[m.ID] = n.placesOf(m.ID)
	}
	out[n.ID()] = []string{n.port.Addr()}
	return out, nil
}

// lookAt gives the processes that answer as a node at these addresses, by address.
func (n *Node) lookAt(ctx context.Context, id string, addrs []string) map[string]string {
	found := map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	exactly := peer.Client{HTTP: n.port.Exact()}
	for _, addr := range addrs {
		wg.Go(func() {
			var s cluster.Status
			err := exactly.Ask(ctx, cluster.PeerURL(id, addr, ""), peer.Call{Path: "/cluster/status", Within: shortly}, &s)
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

// doubled reports whether another process answers as this node where the others may look for it, as an error of code IdentityMismatch.
func (n *Node) doubled(ctx context.Context) error {
	places := append(n.placesOf(n.ID()), n.identity.clusterAddr())
	places = slices.DeleteFunc(places, func(addr string) bool { return addr == n.port.Addr() })
	found := n.lookAt(ctx, n.ID(), places)
	for _, addr := range slices.Sorted(maps.Keys(found)) {
		if found[addr] != n.cluster.Status().Process {
			return twice(n.ID(), addr)
		}
	}
	return nil
}

// move has the cluster look for this node where it is.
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
	n.cfg.Logger.Info("the cluster has this node at its new address", "addr", n.port.Addr())
	return fault.Point("node.move.after")
}

// rememberAddresses has the next start take the addresses of this one, when it is given none.
func (n *Node) rememberAddresses() error {
	for _, addr := range []string{n.cfg.ClusterAddr, n.cfg.APIAddr, n.cfg.IngressAddr} {
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "0" {
			return nil // they are others at each start
		}
	}
	return n.remember(func(id *Identity) {
		id.Advertise, id.ClusterAddr, id.APIAddr = n.cfg.Advertise, n.cfg.ClusterAddr, n.cfg.APIAddr
		id.IngressAddr, id.IngressTLSAddr = n.cfg.IngressAddr, n.cfg.IngressTLSAddr
	})
}
