package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/peer"
)

// Verify reads a blob and compares its content with its name; damage is an error of code Digest. pace is told how many bytes
// were read and returns when more may be; nil lets it read as fast as it can.
func (s *Store) Verify(ctx context.Context, digest string, pace func(ctx context.Context, bytes int) error) error {
	f, err := s.Get(digest)
	if err != nil {
		return err
	}
	defer f.Close()
	hash := sha256.New()
	size, err := copyLimited(ctx, hash, paced{ctx, f, pace}, 0)
	if err != nil {
		return fmt.Errorf("verify %s: %w", digest, err)
	}
	if got := prefix + hex.EncodeToString(hash.Sum(nil)); got != digest {
		return errs.New(errs.Digest, "stored blob %s is damaged: its %d bytes have digest %s", digest, size, got).
			WithHint("remove it and fetch it from another node")
	}
	return nil
}

type paced struct {
	ctx  context.Context
	r    io.Reader
	pace func(ctx context.Context, bytes int) error
}

func (p paced) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if n > 0 && err == nil && p.pace != nil {
		err = p.pace(p.ctx, n)
	}
	return n, err
}

// Refetch is Fetch for a blob that is damaged here: the other node's copy takes its place when it is complete and verified.
func (s *Store) Refetch(ctx context.Context, client *http.Client, baseURL, digest string) error {
	if err := fault.Point("artifact.refetch.before"); err != nil {
		return err
	}
	res, err := call(ctx, client, baseURL, peer.Call{Path: blobPath + digest})
	if err != nil {
		return fmt.Errorf("fetch blob: %w", err)
	}
	defer res.Body.Close()
	if _, err := s.put(ctx, res.Body, want{digest: digest, size: res.ContentLength}); err != nil {
		return fmt.Errorf("fetch blob: %w", err)
	}
	return fault.Point("artifact.refetch.after")
}
