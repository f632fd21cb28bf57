package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/blob"
	"kontiki/internal/reconcile"
)

var _ agent.Blobs = (*blobs)(nil)

// blobs combines the local blob store with replication to and from other nodes.
type blobs struct {
	self   string
	store  *blob.Store
	state  func() *fsm.State
	voters func() int
	client *http.Client
	logger *slog.Logger
}

const (
	pushTime = 2 * time.Minute  // timeout for pushing a blob to another node
	dropAge  = 15 * time.Second // longer than an upload waits for its deployment to be committed
)

// Ensure implements agent.Blobs. It tries the nodes known to hold the blob first.
func (b *blobs) Ensure(ctx context.Context, digest string) error {
	_, err := b.store.Stat(digest)
	if err == nil || errs.CodeOf(err) != errs.NotFound {
		return err
	}
	return b.fromOthers(ctx, digest, func(url string) error {
		_, err := b.store.Fetch(ctx, b.client, url, digest)
		return err
	})
}

// Replace implements agent.Blobs.
func (b *blobs) Replace(ctx context.Context, digest string) error {
	return b.fromOthers(ctx, digest, func(url string) error { return b.store.Refetch(ctx, b.client, url, digest) })
}

// Verify implements agent.Blobs.
func (b *blobs) Verify(ctx context.Context, digest string, pace agent.Pace) error {
	return b.store.Verify(ctx, digest, pace)
}

// fromOthers fetches a blob from the first node that has it.
func (b *blobs) fromOthers(ctx context.Context, digest string, fetch func(url string) error) error {
	var tried []error
	for _, n := range b.others(digest) {
		url := cluster.PeerURL(n.ID, n.ClusterAddr, "")
		if _, err := blob.Size(ctx, b.client, url, digest); err != nil {
			tried = append(tried, fmt.Errorf("node %s: %w", n.ID, err))
			continue
		}
		if err := fetch(url); err != nil {
			if errs.CodeOf(err) == errs.DiskFull || ctx.Err() != nil {
				return err
			}
			tried = append(tried, fmt.Errorf("node %s: %w", n.ID, err))
			continue
		}
		return nil
	}
	return errs.New(errs.BlobMissing, "no reachable node has %s: %w", digest, errs.Join(tried...)).
		WithHint("start a node that had it, or redeploy")
}

// others lists the other nodes: ready ones that hold the digest first, then ready ones, then the rest.
func (b *blobs) others(digest string) []*fsm.Node {
	s := b.state()
	var holders []string
	if known := s.Blob(digest); known != nil {
		holders = known.Nodes
	}
	var nodes []*fsm.Node
	for n := range s.Nodes() {
		if n.ID != b.self {
			nodes = append(nodes, n)
		}
	}
	reconcile.Rank(nodes, reconcile.Prefer(func(n *fsm.Node) bool { return n.State == fsm.NodeReady }), reconcile.In(holders))
	return nodes
}

// Open implements agent.Blobs.
func (b *blobs) Open(digest string) (*os.File, error) { return b.store.Get(digest) }

// Drop implements agent.Blobs. It refuses to remove a blob that was just stored: an upload is stored before its
// deployment is committed, and may have the same content as an unused blob.
func (b *blobs) Drop(_ context.Context, digest string) error {
	at, err := b.store.Stored(digest)
	if errs.CodeOf(err) == errs.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	if age := time.Since(at); age < dropAge {
		return errs.New(errs.Conflict, "%s was stored %s ago and may be needed", digest, age.Round(time.Second))
	}
	return b.store.Remove(digest)
}

// Put implements agent.Blobs.
func (b *blobs) Put(ctx context.Context, r io.Reader) (fsm.Held, error) { return b.keep(ctx, r, 0) }

// keep stores and replicates the content of r, and returns once a majority has it. A limit of 0 means no limit.
func (b *blobs) keep(ctx context.Context, r io.Reader, limit int64) (fsm.Held, error) {
	ref, err := b.store.Put(ctx, r, limit)
	if err != nil {
		return fsm.Held{}, err
	}
	nodes, err := b.spread(ctx, ref.Digest)
	return fsm.Held{Digest: ref.Digest, Size: ref.Size, Nodes: nodes}, err
}

// spread pushes a blob to the other nodes concurrently and returns once a majority of the voters has it (all of them,
// if there are fewer than three). Slower pushes continue in the background for up to pushTime.
func (b *blobs) spread(ctx context.Context, digest string) ([]string, error) {
	held, need := []string{b.self}, fsm.Majority(b.voters())
	others := b.others(digest)
	type outcome struct {
		node string
		err  error
	}
	results := make(chan outcome, len(others))
	for _, n := range others {
		go func() {
			push, cancel := context.WithTimeout(context.WithoutCancel(ctx), pushTime)
			defer cancel()
			results <- outcome{n.ID, b.store.Push(push, b.client, cluster.PeerURL(n.ID, n.ClusterAddr, ""), digest)}
		}()
	}
	var failed []error
	for range others {
		if len(held) >= need {
			break
		}
		select {
		case r := <-results:
			if r.err == nil {
				held = append(held, r.node)
				continue
			}
			failed = append(failed, fmt.Errorf("node %s: %w", r.node, r.err))
		case <-ctx.Done():
			return nil, errs.New(errs.Timeout, "store %s on a majority: %w", digest, ctx.Err())
		}
	}
	if len(held) < need {
		return nil, errs.New(errs.Unavailable, "%s was stored on only %d of the %d required nodes: %w", digest, len(held), need, errors.Join(failed...)).
			WithHint("retry when more nodes are reachable")
	}
	slices.Sort(held)
	return held, nil
}
