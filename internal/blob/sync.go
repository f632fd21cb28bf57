package blob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/disk"
)

// Syncer makes files durable for many writers at once. One syncfs(2) costs about as much as a few fsyncs, however many
// files are pending, so concurrent writers share one call.
type Syncer struct {
	dir  *os.File
	sync func(fd int) error

	mu      sync.Mutex
	waiting *round // callers that arrived since the running sync started, or nil
	running bool
	idle    sync.WaitGroup
}

// round is one sync, shared by the callers that wait for it.
type round struct {
	done chan struct{}
	err  error
}

// NewSyncer returns a Syncer for the file system of dir. Close it after its last use.
func NewSyncer(dir string) (*Syncer, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	return &Syncer{dir: d, sync: unix.Syncfs}, nil
}

// Sync returns when everything written before the call is durable, or when ctx is done. Callers that arrive during a
// sync share the next one, because the running one may have missed their files.
func (s *Syncer) Sync(ctx context.Context) error {
	r := s.join()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return fmt.Errorf("sync: %w", ctx.Err())
	}
}

func (s *Syncer) join() *round {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		s.waiting = &round{done: make(chan struct{})}
	}
	r := s.waiting
	if !s.running {
		s.running = true
		s.idle.Go(s.run)
	}
	return r
}

// run performs rounds until no caller is waiting. The kernel reports a writeback error only once, possibly to a round
// that started before the affected writer arrived, so a failure is also reported to the next round.
func (s *Syncer) run() {
	var before error
	for {
		s.mu.Lock()
		r := s.waiting
		s.waiting = nil
		s.running = r != nil
		s.mu.Unlock()
		if r == nil {
			return
		}
		err := s.sync(int(s.dir.Fd()))
		if either := errors.Join(err, before); either != nil {
			r.err = disk.Error(either, "sync file system of %s", s.dir.Name())
		}
		before = err
		close(r.done)
	}
}

// Close waits for a running sync and frees the Syncer.
func (s *Syncer) Close() error {
	s.idle.Wait()
	if err := s.dir.Close(); err != nil {
		return fmt.Errorf("close data directory: %w", err)
	}
	return nil
}
