package sim

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
)

func digestOf(b []byte) string {
	sum := sha256.Sum256(b)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// blobs gives one process access to the blobs on its own disk and, over the network, on other nodes.
type blobs struct {
	n      *node
	client *http.Client
}

// Ensure implements agent.Blobs.
func (b *blobs) Ensure(ctx context.Context, digest string) error {
	if b.n.disk.has(digest) {
		return nil
	}
	for _, other := range b.n.w.nodes {
		if other.id == b.n.id {
			continue
		}
		content, err := b.ask(ctx, http.MethodGet, other.id, digest, nil)
		if err == nil && digestOf(content) == digest {
			return b.n.disk.do(ctx, func() error { b.n.disk.blobs[digest] = content; return nil })
		}
	}
	return errs.New(errs.BlobMissing, "nobody who answers has %s", digest)
}

func (b *blobs) ask(ctx context.Context, method, other, digest string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, cluster.PeerURL(other, other, "/blobs/"+digest), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := b.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // it was read
	content, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("node %s answers %s", other, resp.Status)
	}
	return content, err
}

// Open implements agent.Blobs. The simulation never reads the content.
func (b *blobs) Open(digest string) (agent.Blob, error) {
	if !b.n.disk.has(digest) {
		return nil, errs.New(errs.NotFound, "no blob %s", digest)
	}
	return os.Open(os.DevNull)
}

// Put implements agent.Blobs. It succeeds once enough nodes have the blob.
func (b *blobs) Put(ctx context.Context, r io.Reader) (fsm.Held, error) {
	content, err := io.ReadAll(r)
	if err != nil {
		return fsm.Held{}, err
	}
	held := fsm.Held{Digest: digestOf(content), Size: int64(len(content)), Nodes: []string{b.n.id}}
	if err := b.n.disk.hold(); err != nil {
		return fsm.Held{}, err
	}
	b.n.disk.put(held.Digest, content)
	need := fsm.Copies(len(b.n.w.nodes))
	for _, other := range b.n.w.nodes {
		if other.id == b.n.id || len(held.Nodes) == need {
			continue
		}
		if _, err := b.ask(ctx, http.MethodPut, other.id, held.Digest, content); err == nil {
			held.Nodes = append(held.Nodes, other.id)
		}
	}
	slices.Sort(held.Nodes)
	if len(held.Nodes) < need {
		return fsm.Held{}, errs.New(errs.Unavailable, "%s is on %v only", held.Digest, held.Nodes)
	}
	return held, nil
}

// upload stores a client's upload.
func (n *node) upload(content string) (fsm.Held, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	return (&blobs{n: n, client: n.net.Client()}).Put(ctx, strings.NewReader(content))
}

// Drop implements agent.Blobs. Like the real store, it keeps a blob that was just stored, whose deployment may not be committed yet.
func (b *blobs) Drop(ctx context.Context, digest string) error {
	return b.n.disk.do(ctx, func() error {
		if time.Since(b.n.disk.storedAt[digest]) < 15*time.Second {
			return errs.New(errs.Conflict, "blob %s was just stored and may still be needed", digest)
		}
		delete(b.n.disk.blobs, digest)
		return nil
	})
}

// Verify implements agent.Blobs. Simulated blobs are never corrupt.
func (b *blobs) Verify(ctx context.Context, digest string, _ agent.Throttle) error {
	return b.n.disk.do(ctx, func() error {
		if b.n.disk.blobs[digest] == nil {
			return errs.New(errs.NotFound, "blob %s is not here", digest)
		}
		return nil
	})
}

// Replace implements agent.Blobs.
func (b *blobs) Replace(ctx context.Context, digest string) error { return b.Ensure(ctx, digest) }
