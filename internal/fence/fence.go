// Package fence keeps the nodes that `kontiki recover` left behind from operating as a second cluster.
//
// The leader of the recovered cluster checks their addresses and orders those that respond to fence themselves. A fenced node refuses
// changes through the API, and leaves shared outside services to the recovered cluster, but keeps its containers running.
//
// Both clusters keep a record of recoveries in a file, which each member pushes to the others. The record is
// deliberately not part of the replicated state: a backup does not contain it, so a restored copy never fences
// anything, and fencing works at every feature level and without a quorum.
//
// A Service is safe for concurrent use.
package fence

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Paths on the cluster port. Earlier versions respond with 404.
const (
	pathOrder  = "/fence/order"
	pathRecord = "/fence/record"
)

const (
	pushInterval   = time.Second
	requestTimeout = 3 * time.Second
)

// Config connects a Service to its node.
type Config struct {
	DataDir, Node, Incarnation string
	State                      func() *fsm.State
	Bundle                     func() *pki.Bundle
	HasLeader                  func() bool
	// CallPeer sends a request to another member.
	CallPeer func(ctx context.Context, node string, q peer.Call, out any) error
	Logger   *slog.Logger
}

// Service implements fencing on one node, both in the recovered cluster and in the cluster that the recovery left
// behind.
type Service struct {
	cfg    Config
	record atomic.Pointer[record]
	saving sync.Mutex // serializes updates of record

	mu      sync.Mutex
	changed chan struct{}             // closed when record changes
	pushed  map[string]*record        // the record that each member last acknowledged
	seen    map[string]api.FormerNode // results of the leader's last check
}

// Open reads the node's record. The error is errs.StateCorrupt if the file cannot be decoded.
func Open(cfg Config) (*Service, error) {
	r, err := load(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	s := &Service{cfg: cfg, changed: make(chan struct{}), pushed: map[string]*record{}}
	s.record.Store(&r)
	return s, nil
}

// update merges a change into the record, and saves the result to disk before using it.
func (s *Service) update(change record) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	old, before := s.record.Load(), s.Fence()
	next := old.merge(change)
	if next.equal(*old) {
		return nil
	}
	if err := next.save(s.cfg.DataDir); err != nil {
		return err
	}
	s.record.Store(&next)
	s.mu.Lock()
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	switch now := s.Fence(); {
	case before == nil && now != nil:
		s.cfg.Logger.Warn("this node is now read-only (fenced), because kontiki recover created a replacement cluster on another node", "recovered_on", now.RecoveredOn)
	case before != nil && now == nil:
		s.cfg.Logger.Warn("this node is no longer read-only (fenced), and accepts changes again")
	}
	return nil
}

// Fence returns the most recent fence that is in effect on this node, or nil.
func (s *Service) Fence() (f *api.Fence) {
	for _, o := range s.record.Load().Orders {
		if !o.Lifted && (f == nil || o.Recovery.At > f.RecoveredAt) {
			f = &api.Fence{RecoveredOn: o.Recovery.Survivor, RecoveredAt: o.Recovery.At}
		}
	}
	return f
}

// Removed reports whether a recovery removed a node from this cluster. Unlike the replicated state, the result is
// accurate before the log is replayed.
func (s *Service) Removed(node string) bool {
	_, ok := s.record.Load().Former[node]
	return ok
}

// AuthorizeRaft rejects a node that is not known to have been a member since the last recovery. It may have joined the old cluster in
// the log entries that the recovery lost, and would overwrite this node's log if it led that cluster. A node that has missed a join
// learns of it from the record that the members push.
func (s *Service) AuthorizeRaft(node string) error {
	if r := s.record.Load(); r.Members[node] < r.recoveredAt() && s.cfg.State().Node(node) == nil {
		return errs.New(errs.Forbidden, "node %q has not been a member of this cluster since kontiki recover", node)
	}
	return nil
}

// recordMembers adds the nodes that have joined since the last recovery to the record.
func (s *Service) recordMembers() error {
	r, members := s.record.Load(), map[string]fsm.Time{}
	for n := range s.cfg.State().Nodes() {
		if at := r.recoveredAt(); at > 0 && !s.Removed(n.ID) {
			members[n.ID] = at
		}
	}
	return s.update(record{Members: members})
}

// SplitFrom reports whether a member has left to form a recovered cluster while this cluster continued without it. Such
// a member claims that this node was removed, but this node must not stop because of that claim.
func (s *Service) SplitFrom(node string) bool {
	for _, o := range s.record.Load().Orders {
		if o.Split && o.Recovery.Survivor == node {
			return true
		}
	}
	return false
}

// Lift permanently lifts the fences on this cluster, and returns the members that have not received the change yet.
// The error is errs.Conflict if this node was never fenced.
func (s *Service) Lift(ctx context.Context) (pending []string, err error) {
	r := s.record.Load()
	if len(r.Orders) == 0 {
		return nil, errs.New(errs.Conflict, "node %q is not read-only (fenced)", s.cfg.Node).WithHint("send the request to a fenced node: kontiki fence lift --server https://<node>:7400")
	}
	if err := s.update(r.lifted()); err != nil {
		return nil, err
	}
	return s.push(ctx), nil
}

// Forget permanently stops watching a former node, and returns the members that have not received the change yet.
// The error is errs.NotFound if there is no such former node.
func (s *Service) Forget(ctx context.Context, node string) (pending []string, err error) {
	f, ok := s.record.Load().Former[node]
	if !ok {
		return nil, errs.New(errs.NotFound, "%q is not one of the nodes that kontiki recover removed", errs.Clip(node)).WithHint("list the removed nodes with: kontiki fence")
	}
	f.Forgotten = true
	if err := s.update(record{Former: map[string]former{node: f}}); err != nil {
		return nil, err
	}
	return s.push(ctx), nil
}

// Serve registers the handlers for other nodes. mux must be reachable only with a node certificate.
func (s *Service) Serve(mux *http.ServeMux) {
	mux.HandleFunc("POST "+pathOrder, peer.Take(10_000, s.receiveOrder))
	mux.HandleFunc("POST "+pathRecord, peer.Take(1<<20, s.receiveRecord))
}

// orderRequest orders one node to fence itself. It names the node's data directory, so it has no effect on another node
// with the same ID.
type orderRequest struct {
	Recovery    recovery `json:"recovery"`
	Incarnation string   `json:"incarnation"`
}

type orderResponse struct {
	Lifted bool `json:"lifted"`
}

func (s *Service) receiveOrder(_ *http.Request, in orderRequest) (out orderResponse, err error) {
	if in.Incarnation != s.cfg.Incarnation {
		return out, errs.New(errs.IdentityMismatch, "cannot make this node read-only (fenced): the request is for a different node that also has the ID %q", s.cfg.Node)
	}
	// The survivor is the node on which the recovery ran. A cluster that has removed the survivor has knowingly
	// continued without it, and may itself be a recovered cluster.
	if survivor := in.Recovery.Survivor; survivor == s.cfg.Node || s.cfg.State().Removed(survivor) {
		return out, errs.New(errs.RemovedPeer, "node %q is not a peer of node %q", errs.Clip(survivor), s.cfg.Node)
	}
	key := in.Recovery.key()
	if err := s.update(record{Orders: map[string]order{key: {Recovery: in.Recovery, Split: s.cfg.HasLeader()}}}); err != nil {
		return out, err
	}
	return orderResponse{Lifted: s.record.Load().Orders[key].Lifted}, nil
}

// recordRequest carries a member's record. Both clusters may have a node with the sender's ID; the incarnation, which
// identifies the sender's data directory, tells the two nodes apart.
type recordRequest struct {
	Record      record `json:"record"`
	Incarnation string `json:"incarnation"`
}

func (s *Service) receiveRecord(r *http.Request, in recordRequest) (peer.None, error) {
	id := pki.NodeID(*r.TLS)
	// A node that was away may not know the sender yet. Only members of the recovered cluster are listed with the recovery's time.
	at, sender := s.record.Load().recoveredAt(), s.cfg.State().Node(id)
	if joined := sender == nil && at > 0 && in.Record.Members[id] == at; !joined && (sender == nil || sender.Incarnation != in.Incarnation) {
		return peer.None{}, errs.New(errs.Forbidden, "node %q is not a member of this cluster", id)
	}
	return peer.None{}, s.update(in.Record)
}

// Run pushes the record to members that do not have it, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	for range loop.AfterEvery(ctx, pushInterval) {
		if s.record.Load().equal(record{}) {
			continue
		}
		// Every node does this after its start, so each pass contacts only a few members.
		nodes := slices.Collect(s.cfg.State().Nodes())
		rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		s.pushTo(ctx, nodes[:min(len(nodes), fsm.MaxVoters)])
	}
}

// push sends the record to the members that have not acknowledged it, and returns the sorted members whose
// acknowledgement is still missing.
func (s *Service) push(ctx context.Context) (pending []string) {
	return s.pushTo(ctx, slices.Collect(s.cfg.State().Nodes()))
}

func (s *Service) pushTo(ctx context.Context, nodes []*fsm.Node) (pending []string) {
	r := s.record.Load()
	if r.equal(record{}) {
		return nil
	}
	var wg sync.WaitGroup
	for _, n := range nodes {
		s.mu.Lock()
		current := s.pushed[n.ID] == r
		s.mu.Unlock()
		if current || n.ID == s.cfg.Node || s.SplitFrom(n.ID) {
			continue
		}
		wg.Go(func() {
			q := peer.Call{Method: http.MethodPost, Path: pathRecord, In: recordRequest{*r, s.cfg.Incarnation}, Within: requestTimeout}
			err := s.cfg.CallPeer(ctx, n.ID, q, nil)
			s.mu.Lock()
			defer s.mu.Unlock()
			if err != nil {
				pending = append(pending, n.ID)
				return
			}
			s.pushed[n.ID] = r
		})
	}
	wg.Wait()
	slices.Sort(pending)
	return pending
}
