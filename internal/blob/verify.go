package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/iofunc"
)

// Verify reads a blob and returns a Digest error if its content does not match its digest, or if the disk reports it as
// damaged. pace, if not nil, is called with the size of each read and may block to limit the rate.
func (s *Store) Verify(ctx context.Context, digest string, pace func(ctx context.Context, bytes int) error) error {
	err := s.verify(ctx, digest, pace)
	if disk.IsDamaged(err) {
		return damaged(digest, err)
	}
	return err
}

func (s *Store) verify(ctx context.Context, digest string, pace func(ctx context.Context, bytes int) error) error {
	f, err := s.Get(digest)
	if err != nil {
		return err
	}
	defer f.Close()
	hash := sha256.New()
	size, err := copyLimited(ctx, hash, iofunc.Throttled(ctx, f, pace), 0)
	if err != nil {
		return fmt.Errorf("failed to verify %s: %w", digest, err)
	}
	if got := prefix + hex.EncodeToString(hash.Sum(nil)); got != digest {
		return errs.New(errs.Digest, "stored blob %s is damaged: its %d bytes have digest %s", digest, size, got).
			WithHint("remove the blob and fetch it from another node")
	}
	return nil
}

// Refetch replaces a corrupt local blob with another node's copy, once that copy has been completely received and
// verified. This also repairs the other blobs that share a damaged chunk with it.
func (s *Store) Refetch(ctx context.Context, client *http.Client, baseURL, digest string) error {
	if err := fault.Point("artifact.refetch.before"); err != nil {
		return err
	}
	if _, err := s.fetch(ctx, client, baseURL, digest, false); err != nil {
		return fmt.Errorf("failed to fetch blob: %w", err)
	}
	return fault.Point("artifact.refetch.after")
}
