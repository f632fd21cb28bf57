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
	"kontiki/internal/base/loop"
	"kontiki/internal/peer"
)

const (
	fetchKeyTimeout = 2 * time.Second // timeout for fetching a key from a node
	pushKeyTimeout  = 5 * time.Second // timeout for sending a key to the nodes
	keySyncInterval = time.Minute
	// dropKeyAfter is how long a key must be unused before a node deletes it. It far exceeds the time between sealing
	// and committing a value, and between distributing and activating a new key.
	dropKeyAfter = time.Hour
)

// keyBody carries a key between nodes.
type keyBody struct {
	Key []byte `json:"key"`
}

// Serve registers the handlers through which nodes exchange keys. The caller must authenticate the requests.
func (s *Sealer) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /keys/{id}", peer.Serve(func(r *http.Request) (keyBody, error) {
		key, err := s.cfg.Keys.Key(r.PathValue("id"))
		return keyBody{key}, err
	}))
	mux.HandleFunc("PUT /keys/{id}", peer.Take(1<<10, func(r *http.Request, in keyBody) (out peer.None, err error) {
		return out, s.cfg.Keys.Add(r.PathValue("id"), in.Key)
	}))
}

// need ensures that this node has a key, fetching it from another node if necessary. If no reachable node has it, need
// returns KeyMissing, and a retry may succeed.
func (s *Sealer) need(ctx context.Context, id string) error {
	if s.cfg.Keys.Has(id) {
		return nil
	}
	if !ValidID(id) {
		return errs.New(errs.Invalid, "%q is not a valid key ID", errs.Clip(id)).WithHint("set the variable or credential again")
	}
	select {
	case s.fetching <- struct{}{}: // one fetch at a time
		defer func() { <-s.fetching }()
	case <-ctx.Done():
		return errs.New(errs.Timeout, "failed to get the key %s: %w", id, ctx.Err())
	}
	if s.cfg.Keys.Has(id) {
		return nil
	}
	if err := fault.Point("secret.key.fetch.before"); err != nil {
		return err
	}
	key, err := s.fetchFromPeers(ctx, id)
	if err != nil {
		return err
	}
	if err := s.cfg.Keys.Add(id, key); err != nil {
		return fmt.Errorf("failed to store the key %s: %w", id, err)
	}
	return fault.Point("secret.key.fetch.after")
}

// fetchFromPeers requests a key from the other nodes, a few at a time, and returns the first valid response.
func (s *Sealer) fetchFromPeers(ctx context.Context, id string) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		key []byte
		err error
	}
	others := s.others()
	answers, slots := make(chan answer, len(others)), make(chan struct{}, fsm.MaxVoters)
	for _, n := range others {
		go func() {
			slots <- struct{}{} // after the first valid response, the remaining requests fail at once
			defer func() { <-slots }()
			var body keyBody
			err := s.cfg.CallPeer(ctx, n.ID, peer.Call{Path: "/keys/" + id, Within: fetchKeyTimeout}, &body)
			if err == nil && IDOf(body.Key) != id {
				err = errs.New(errs.Digest, "the other node sent the wrong encryption key")
			}
			if err != nil {
				err = fmt.Errorf("node %s: %w", n.ID, err)
			}
			answers <- answer{body.Key, err}
		}()
	}
	var tried []error
	for range others {
		a := <-answers // does not block for long: each request times out after fetchKeyTimeout
		if a.err == nil {
			return a.key, nil
		}
		tried = append(tried, a.err)
	}
	return nil, errs.New(errs.KeyMissing, "the encryption key %s is missing on all reachable nodes: %w", id, errs.Join(tried...)).
		WithHint("start a node that has the key, or set the affected variable or credential again to encrypt it with the current key")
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

// distribute sends a key to all other nodes and succeeds if a majority has it. It also waits for slower nodes, up to
// pushKeyTimeout, so that fewer have to fetch it later.
func (s *Sealer) distribute(ctx context.Context, id string) error {
	if err := fault.Point("secret.key.spread.before"); err != nil {
		return err
	}
	key, err := s.cfg.Keys.Key(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pushKeyTimeout)
	defer cancel()
	others := s.others()
	failed := make([]error, len(others))
	var wg sync.WaitGroup
	for i, n := range others {
		wg.Go(func() {
			failed[i] = s.cfg.CallPeer(ctx, n.ID, peer.Call{Method: http.MethodPut, Path: "/keys/" + id, In: keyBody{key}}, nil)
		})
	}
	wg.Wait()
	failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil })
	have, need := 1+len(others)-len(failed), fsm.Majority(s.cfg.Voters())
	if have < need {
		return errs.New(errs.Unavailable, "the new encryption key was copied to only %d of the %d required nodes: %w", have, need, errors.Join(failed...)).
			WithHint("nothing has changed; try again when more nodes are reachable")
	}
	return fault.Point("secret.key.spread.after")
}

// Keep fetches missing keys and deletes unused ones until ctx is done. It runs immediately, whenever the current key
// changes, and every minute.
func (s *Sealer) Keep(ctx context.Context, changed func() <-chan struct{}) {
	for ctx.Err() == nil {
		before := s.currentID()
		s.keepOnce(ctx, time.Now())
		loop.Await(ctx, keySyncInterval, changed, func() bool { return s.currentID() != before })
	}
}

func (s *Sealer) currentID() string {
	if c := s.cfg.State().Cluster(); c != nil {
		return c.SecretKey
	}
	return ""
}

// keepOnce fetches missing keys and deletes unused keys, based only on the committed state. If the state has no current
// key, keepOnce deletes nothing, because that state is empty or older than the keys on disk.
func (s *Sealer) keepOnce(ctx context.Context, now time.Time) {
	state := s.cfg.State()
	if c := state.Cluster(); c == nil || c.SecretKey == "" {
		return
	}
	needed := neededKeys(state)
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		if err := s.need(ctx, id); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("an encryption key is missing and could not be fetched from another node", "key", id, "error", err)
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
				s.cfg.Logger.Warn("failed to remove an unused encryption key", "key", id, "error", err)
				continue
			}
			delete(s.unneeded, id)
			s.cfg.Logger.Info("removed an unused encryption key", "key", id)
		}
	}
}

// Needed returns all keys that the state uses, fetching them from other nodes if necessary.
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
