package agent

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/volume/trash"
	"kontiki/inventory"
)

// A scan walks a container's whole file system, so the interval grows with the container's uptime.
const (
	firstScan       = time.Minute
	maxScanInterval = 6 * time.Hour
)

// DatabaseScanner finds the databases and uploads that containers have written outside their volumes. It scans one container at a time, in the
// background, so that it never delays a report.
type DatabaseScanner struct {
	find   func(ctx context.Context, container string) ([]string, error)
	logger *slog.Logger
	queue  chan string

	mu    sync.Mutex
	scans map[string]databaseScan // by container ID
}

type databaseScan struct {
	found      string
	next, seen time.Time
}

// NewDatabaseScanner returns a scanner that calls find; see engine.Engine.DatabaseFiles.
func NewDatabaseScanner(find func(ctx context.Context, container string) ([]string, error), logger *slog.Logger) *DatabaseScanner {
	return &DatabaseScanner{find: find, logger: logger, queue: make(chan string, 64), scans: map[string]databaseScan{}}
}

// Lookup returns the database files that the last scan of a container found, or "". It queues a scan if one is due.
func (s *DatabaseScanner) Lookup(c *inventory.Container, now time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	scan := s.scans[c.ID]
	if uptime := now.Sub(c.StartedAt.Std()); c.State == "running" && uptime >= firstScan && !now.Before(scan.next) {
		select {
		case s.queue <- c.ID:
			scan.next = now.Add(min(2*uptime, maxScanInterval))
			for id, other := range s.scans {
				if now.Sub(other.seen) > maxScanInterval {
					delete(s.scans, id)
				}
			}
		default: // a later report queues it
		}
	}
	if !scan.next.IsZero() {
		scan.seen = now
		s.scans[c.ID] = scan
	}
	return scan.found
}

// Run scans the queued containers until ctx is done.
func (s *DatabaseScanner) Run(ctx context.Context) {
	for {
		select {
		case id := <-s.queue:
			s.scan(ctx, id)
		case <-ctx.Done():
			return
		}
	}
}

// scan keeps the previous result if the engine fails.
func (s *DatabaseScanner) scan(ctx context.Context, id string) {
	files, err := s.find(ctx, id)
	if err != nil {
		if ctx.Err() == nil && errs.CodeOf(err) != errs.NotFound {
			s.logger.Warn("cannot check a container for databases outside its volumes", "container", id, "error", err)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	scan := s.scans[id]
	scan.found = trash.DescribePaths(files)
	s.scans[id] = scan
}
