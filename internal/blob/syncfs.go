package blob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/coalesce"
	"kontiki/internal/base/disk"
)

// Syncer makes files durable for many writers at once. One syncfs(2) costs about as much as a few fsyncs, however many
// files are pending, so concurrent writers share one call.
type Syncer struct {
	dir  *os.File
	sync func(fd int) error

	calls       coalesce.Group[struct{}, struct{}]
	lastFailure atomic.Pointer[error]
}

// NewSyncer returns a Syncer for the file system of dir. Close it after its last use.
func NewSyncer(dir string) (*Syncer, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("failed to open data directory: %w", err)
	}
	return &Syncer{dir: d, sync: unix.Syncfs}, nil
}

// For returns s if dir is on its file system or does not exist yet, and otherwise a new Syncer, such as for a mount point.
func (s *Syncer) For(dir string) (*Syncer, error) {
	var own, other unix.Stat_t
	err := errors.Join(unix.Fstat(int(s.dir.Fd()), &own), unix.Stat(dir, &other))
	if errors.Is(err, os.ErrNotExist) || err == nil && own.Dev == other.Dev {
		return s, nil
	} else if err != nil {
		return nil, fmt.Errorf("failed to find the file system of %s: %w", dir, err)
	}
	return NewSyncer(dir)
}

// Sync returns when everything written before the call is durable, or when ctx is done. Callers that arrive during a
// sync share the next one, because the running sync may have missed their files.
func (s *Syncer) Sync(ctx context.Context) error { return s.Begin()(ctx) }

// Begin returns a function like Sync for the writes that follow. That also fails if another caller's sync has failed meanwhile: the
// kernel reports a writeback error only once, so that sync may have received the error for those writes.
func (s *Syncer) Begin() func(context.Context) error {
	before := s.lastFailure.Load()
	return func(ctx context.Context) error { return s.syncSince(ctx, before) }
}

func (s *Syncer) syncSince(ctx context.Context, before *error) error {
	_, err := s.calls.Do(ctx, struct{}{}, func() (struct{}, error) {
		if err := s.sync(int(s.dir.Fd())); err != nil {
			s.lastFailure.Store(&err)
		}
		return struct{}{}, nil
	})
	if err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	if failure := s.lastFailure.Load(); failure != before {
		return disk.Error(*failure, "sync file system of %s", s.dir.Name())
	}
	return nil
}

// Close waits for a running sync and frees the Syncer.
func (s *Syncer) Close() error {
	s.calls.Wait()
	if err := s.dir.Close(); err != nil {
		return fmt.Errorf("failed to close data directory: %w", err)
	}
	return nil
}
