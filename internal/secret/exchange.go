package secret

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/peer"
)

const (
	askKeyTime   = 2 * time.Second // how long another node may take to give a key
	pushKeyTime  = 5 * time.Second // to take one over
	keepKeyEvery = time.Minute
	// dropKeyAfter is for how long nothing has referred to a key before a node drops it. It is far longer than a value
	// takes from being sealed to being committed, and than a new key takes from being handed out to being the present one.
	dropKeyAfter = time.Hour
)

// keyBody is a key on its way between nodes.
type keyBody struct {
	Key []byte `json:"key"`
}

// Serve has other nodes get this node's keys and give it theirs; who may ask is for the caller to check.
func (s *Sealer) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /keys/{id}", peer.Serve(func(r *http.Request) (keyBody, error) {
		key, err := s.cfg.Keys.Key(r.PathValue("id"))
		return keyBody{key}, err
	}))
	mux.HandleFunc("PUT /keys/{id}", peer.Take(1<<10, func(r *http.Request, in keyBody) (out peer.None, err error) {
		return out, s.cfg.Keys.Add(r.PathValue("id"), in.Key)
	}))
}

// need makes a key be here, from any node that has it. When none that answers has it the error is of code KeyMissing,
// and trying again may help.
func (s *Sealer) need(ctx context.Context, id string) error {
	if s.cfg.Keys.Has(id) {
		return nil
	}
	if !ValidID(id) {
		return errs.New(errs.Invalid, "%q is not the ID of a key", errs.Clip(id)).WithHint("set the value again")
	}
	select {
	case s.asking <- struct{}{}: // one asks for all
		defer func() { <-s.asking }()
	case <-ctx.Done():
		return errs.New(errs.Timeout, "get the key %s: %w", id, ctx.Err())
	}
	if s.cfg.Keys.Has(id) {
		return nil
	}
	if err := fault.Point("secret.key.fetch.before"); err != nil {
		return err
	}
	key, err := s.askAll(ctx, id)
	if err != nil {
		return err
	}
	if err := s.cfg.Keys.Add(id, key); err != nil {
		return fmt.Errorf("keep the key %s: %w", id, err)
	}
	return fault.Point("secret.key.fetch.after")
}

// askAll asks all other nodes at once and gives the first good answer.
func (s *Sealer) askAll(ctx context.Context, id string) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		key []byte
		err error
	}
	others := s.others()
	answers := make(chan answer, len(others))
	for _, n := range others {
		go func() {
			var body keyBody
			err := s.cfg.Ask(ctx, n.ID, peer.Call{Path: "/keys/" + id, Within: askKeyTime}, &body)
			if err == nil && IDOf(body.Key) != id {
				err = errs.New(errs.Digest, "the node sent another key")
			}
			if err != nil {
				err = fmt.Errorf("node %s: %w", n.ID, err)
			}
			answers <- answer{body.Key, err}
		}()
	}
	var tried []error
	for range others {
		a := <-answers // each within seconds
		if a.err == nil {
			return a.key, nil
		}
		tried = append(tried, a.err)
	}
	return nil, errs.New(errs.KeyMissing, "the key %s is missing on all nodes that answer: %w", id, errs.Join(tried...)).
		WithHint("start a node that has it, or set the value again")
}

func (s *Sealer) others() []*fsm.Node {
	var nodes []*fsm.Node
	for n := range s.cfg.State().Nodes() {
		if n.ID != s.cfg.Node {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// spread gives a key of this node to all others, and succeeds when a majority has it. It waits for the slower ones too,
// for a while: the fewer nodes have to ask later, the better.
func (s *Sealer) spread(ctx context.Context, id string) error {
	if err := fault.Point("secret.key.spread.before"); err != nil {
		return err
	}
	key, err := s.cfg.Keys.Key(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pushKeyTime)
	defer cancel()
	others := s.others()
	failed := make([]error, len(others))
	var wg sync.WaitGroup
	for i, n := range others {
		wg.Go(func() {
			failed[i] = s.cfg.Ask(ctx, n.ID, peer.Call{Method: http.MethodPut, Path: "/keys/" + id, In: keyBody{key}}, nil)
		})
	}
	wg.Wait()
	failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil })
	have, need := 1+len(others)-len(failed), fsm.Majority(s.cfg.Voters())
	if have < need {
		return errs.New(errs.Unavailable, "the new key is on %d of the %d nodes it needs: %w", have, need, errors.Join(failed...)).
			WithHint("nothing has changed; try again when more nodes can be reached")
	}
	return fault.Point("secret.key.spread.after")
}

// Keep gets what keys this node lacks, and drops those that nothing needs, until ctx ends: now, when the present key
// changes and every minute.
func (s *Sealer) Keep(ctx context.Context, changed func() <-chan struct{}) {
	tick := time.NewTicker(keepKeyEvery)
	defer tick.Stop()
	for {
		wake, before := changed(), s.presentID()
		s.keepOnce(ctx, time.Now())
		for waiting := true; waiting && s.presentID() == before; {
			select {
			case <-wake:
				wake = changed()
			case <-tick.C:
				waiting = false
			case <-ctx.Done():
				return
			}
		}
	}
}

func (s *Sealer) presentID() string {
	if c := s.cfg.State().Cluster(); c != nil {
		return c.SecretKey
	}
	return ""
}

// keepOnce decides by the committed state alone. A state that names no present key is empty, or older than all keys, and
// no reason to drop any.
func (s *Sealer) keepOnce(ctx context.Context, now time.Time) {
	state := s.cfg.State()
	if c := state.Cluster(); c == nil || c.SecretKey == "" {
		return
	}
	needed := neededKeys(state)
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		if err := s.need(ctx, id); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("this node lacks a key that values are encrypted with, and no other node gives it", "key", id, "error", err)
		}
	}
	for _, id := range s.cfg.Keys.IDs() {
		since, known := s.unneeded[id]
		switch {
		case needed[id]:
			delete(s.unneeded, id)
		case !known:
			s.unneeded[id] = now
		case now.Sub(since) >= dropKeyAfter:
			if err := s.cfg.Keys.Drop(id); err != nil {
				s.cfg.Logger.Warn("an unused key cannot be removed", "key", id, "error", err)
				continue
			}
			delete(s.unneeded, id)
			s.cfg.Logger.Info("removed a key that no value is encrypted with any more", "key", id)
		}
	}
}

// Needed gives every key that something in the state is sealed with, from other nodes too.
func (s *Sealer) Needed(ctx context.Context, state *fsm.State) (map[string][]byte, error) {
	out := map[string][]byte{}
	for id := range neededKeys(state) {
		if err := s.need(ctx, id); err != nil {
			return nil, err
		}
		key, err := s.cfg.Keys.Key(id)
		if err != nil {
			return nil, err
		}
		out[id] = key
	}
	return out, nil
}
