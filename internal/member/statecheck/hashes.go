package statecheck

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
)

// Hashes commits a checkpoint and compares every node's state at that checkpoint.
func (c *Checker) Hashes(ctx context.Context) (api.Hashes, error) {
	h, _, err := c.hashes(ctx, 2*time.Second)
	return h, err
}

// hashes is like Hashes, but with a custom timeout. It also returns the time that this node spent hashing.
func (c *Checker) hashes(ctx context.Context, limit time.Duration) (out api.Hashes, hashing time.Duration, err error) {
	r, err := c.Raft.Propose(ctx, fsm.NewCommand(fsm.Checkpoint{}, fsm.NodeActor(c.Node)))
	if err != nil {
		return out, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out = api.Hashes{Index: r.Index, Hashes: map[string]string{}, Errors: map[string]string{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node := range c.Replica.State().Nodes() {
		wg.Go(func() {
			began := time.Now()
			hash, err := c.hashOf(ctx, node, r.Index)
			mu.Lock()
			defer mu.Unlock()
			if node.ID == c.Node {
				hashing = time.Since(began)
			}
			if err != nil {
				out.Errors[node.ID] = err.Error()
				return
			}
			out.Hashes[node.ID] = hash
		})
	}
	wg.Wait()
	out.Equal = len(out.Errors) == 0
	for _, h := range out.Hashes {
		out.Equal = out.Equal && h == out.Hashes[c.Node]
	}
	return out, hashing, nil
}

func (c *Checker) hashOf(ctx context.Context, node *fsm.Node, index uint64) (string, error) {
	if node.ID == c.Node {
		return c.Replica.HashAt(ctx, index)
	}
	if silent := c.Raft.Silence()[node.ID]; silent >= retryInterval {
		return "", errs.New(errs.Unavailable, "node %s has been out of contact for %s", node.ID, silent.Round(time.Second))
	}
	var hash string
	return hash, c.Peers.Do(ctx, node.ID, peer.Call{Path: "/hash/" + strconv.FormatUint(index, 10)}, &hash)
}

// serveHash serves this node's state hash at a checkpoint.
func (c *Checker) serveHash(r *http.Request) (string, error) {
	index, err := strconv.ParseUint(r.PathValue("index"), 10, 64)
	if err != nil {
		return "", errs.New(errs.Invalid, "%q is not a log index", r.PathValue("index"))
	}
	ctx, cancel := context.WithTimeout(r.Context(), peer.Timeout)
	defer cancel()
	return c.Replica.HashAt(ctx, index)
}
