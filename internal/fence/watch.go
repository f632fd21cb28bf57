package fence

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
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

const (
	checkInterval = 2 * time.Second
	// watchPeriod is how long after a recovery the former addresses are checked.
	watchPeriod = 90 * 24 * time.Hour
)

// Lead checks the former nodes and fences those that respond, until ctx is done. Only the leader calls it.
func (s *Service) Lead(ctx context.Context) {
	defer s.setSeen(nil)
	for range loop.Every(ctx, checkInterval) {
		if err := s.recordMembers(); err != nil {
			s.cfg.Logger.Warn("cannot record the members that have joined since kontiki recover; retrying", "error", err)
		}
		s.check(ctx)
	}
}

func (s *Service) setSeen(seen map[string]api.FormerNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen = seen
}

// Former returns the former nodes, sorted by ID. Only the leader knows the state of the former nodes that are still
// being checked.
func (s *Service) Former() []api.FormerNode {
	r, state := s.record.Load(), s.cfg.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []api.FormerNode
	for _, id := range slices.Sorted(maps.Keys(r.Former)) {
		f, seen := r.Former[id], s.seen[id]
		n := api.FormerNode{ID: id, Address: f.Address, RecoveredAt: f.Recovery.At, State: api.FormerUnwatched}
		if watched(state, id, f) {
			n.State, n.Reason = cmp.Or(seen.State, api.FormerUnknown), seen.Reason
		}
		out = append(out, n)
	}
	return out
}

// watched reports whether a former node's address is checked.
func watched(s *fsm.State, id string, f former) bool {
	if f.Forgotten || !s.Removed(id) { // if the recovery was interrupted, the node may still be a member
		return false
	}
	for n := range s.Nodes() {
		if n.ClusterAddr == f.Address && n.State == fsm.NodeReady { // the machine has rejoined under a new ID
			return false
		}
	}
	for a := range s.OpenAlerts() {
		if a.Kind == api.AlertFormerNode && a.Object == id {
			return true
		}
	}
	return time.Since(f.Recovery.At.Std()) < watchPeriod
}

// check probes all watched nodes once.
func (s *Service) check(ctx context.Context) {
	nodes, r := s.Former(), s.record.Load()
	var wg sync.WaitGroup
	for i := range nodes {
		n := &nodes[i]
		if n.State == api.FormerUnwatched {
			continue
		}
		wg.Go(func() {
			before := n.State
			n.State, n.Reason = s.probe(ctx, n.ID, r.Former[n.ID])
			if n.State != before && n.State.Running() {
				s.cfg.Logger.Warn("a node that was removed by kontiki recover is still running", "peer", n.ID, "addr", n.Address, "state", n.State, "reason", n.Reason)
			}
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return // the probes were cancelled
	}
	seen := map[string]api.FormerNode{}
	for _, n := range nodes {
		if n.State != api.FormerUnwatched {
			seen[n.ID] = n
		}
	}
	s.setSeen(seen)
}

var errWrongNode = errors.New("a different server is running at the address of the removed node")

// probe orders a former node to fence itself. Any other server at its address fails the handshake and is sent nothing.
func (s *Service) probe(ctx context.Context, id string, f former) (state api.FormerState, reason string) {
	// The node is verified against the CA that was in use at the recovery, because either side may have replaced it since.
	var identified atomic.Bool
	config, pinned := s.cfg.Bundle().ClientTLS(id, "http/1.1"), pki.PinnedTLS(f.CA, errWrongNode)
	config.VerifyConnection = func(cs tls.ConnectionState) error {
		if pinned.VerifyConnection(cs) != nil || pki.NodeID(cs) != id {
			return errWrongNode
		}
		identified.Store(true)
		return nil
	}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true,
		DialContext: (&net.Dialer{Timeout: requestTimeout}).DialContext, TLSHandshakeTimeout: requestTimeout}
	defer transport.CloseIdleConnections()
	var out orderResponse
	q := peer.Call{Method: http.MethodPost, Path: pathOrder, In: orderRequest{f.Recovery, f.Incarnation}, Within: requestTimeout}
	err := peer.Client{HTTP: &http.Client{Transport: transport}}.Do(ctx, "https://"+f.Address, q, &out)
	switch code := errs.CodeOf(err); {
	case !identified.Load(), code == errs.IdentityMismatch:
		return api.FormerAbsent, ""
	case err == nil && out.Lifted:
		return api.FormerUnfenced, "an operator made the node writable again"
	case err == nil:
		return api.FormerFenced, ""
	case code == errs.NotFound:
		return api.FormerUnfenced, "the node runs an older version of Kontiki that does not support read-only mode (fencing)"
	case code == errs.RemovedPeer:
		return api.FormerUnfenced, "the node rejected the request: its cluster has removed node " + f.Recovery.Survivor + " or was recovered separately"
	}
	return api.FormerUnfenced, "failed to make the node read-only (fence it), possibly because it now uses a different CA: " + errs.Clip(cause(err).Error())
}

// cause returns the innermost error, which has no ephemeral port in its text.
func cause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}
