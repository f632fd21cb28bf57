package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/volume/trash"
	"kontiki/inventory"
)

// A scan walks a container's whole file system, so the interval grows with the container's uptime.
const (
	firstScan       = time.Minute
	maxScanInterval = 6 * time.Hour
	scanOverdue     = 5 * time.Minute // limits how long a slow engine keeps the leader waiting
)

// DatabaseScanner finds the databases and uploads that containers have written outside their volumes. It scans one container at a time, in the
// background, so that it never delays a report.
type DatabaseScanner struct {
	// Lost is called if a container with such data has disappeared without a call of Removing. It may be nil.
	Lost func(d *fsm.Deployment, paths []string, cause error)

	find    func(ctx context.Context, container string) ([]string, error)
	hint    func(project, what string)
	logger  *slog.Logger
	queue   chan string
	created fsm.Time

	mu    sync.Mutex
	scans map[string]databaseScan // by container ID
}

type databaseScan struct {
	deployment        *fsm.Deployment
	paths             []string
	found             string // describes paths
	removed           bool
	unscanned         inventory.ScanState
	first, next, seen time.Time // first is when the first scan was queued
}

// NewDatabaseScanner returns a scanner that calls find; see engine.Engine.DatabaseFiles. It calls hint when a result changes; see Config.Hint.
func NewDatabaseScanner(find func(ctx context.Context, container string) ([]string, error), hint func(project, what string), logger *slog.Logger) *DatabaseScanner {
	return &DatabaseScanner{find: find, hint: hint, logger: logger, created: fsm.Now(), queue: make(chan string, 1024), scans: map[string]databaseScan{}}
}

// Lookup returns the database files that the last scan of a container found, or the reason why there is no result. It queues a scan
// if one is due. An unknown container is scanned at once, even if it is stopped, if its deployment is older than the scanner: it may have data
// from before the node restarted.
func (s *DatabaseScanner) Lookup(d *fsm.Deployment, c *inventory.Container, now time.Time) (string, inventory.ScanState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	scan, known := s.scans[c.ID]
	if !known {
		if c.ID == "" || c.State == stateMissing || c.Finished {
			return "", ""
		}
		scan = databaseScan{deployment: d, first: now}
		s.recheckEarlier(d)
		if known = d.CreatedAt > s.created; !known {
			scan.unscanned = inventory.ScanPending
		}
	}
	uptime := now.Sub(c.StartedAt.Std())
	if due := c.State == "running" && uptime >= firstScan && !now.Before(scan.next); due || !known {
		select {
		case s.queue <- c.ID:
			if known = true; due {
				scan.next = now.Add(min(2*uptime, maxScanInterval))
			}
			for id, other := range s.scans {
				if now.Sub(other.seen) > maxScanInterval {
					delete(s.scans, id)
				}
			}
		default: // a later report queues it
		}
	}
	if scan.unscanned == inventory.ScanPending && now.Sub(scan.first) >= scanOverdue {
		scan.unscanned = inventory.ScanFailed
	}
	if known {
		scan.seen = now
		s.scans[c.ID] = scan
	}
	return scan.found, scan.unscanned
}

// recheckEarlier queues the deployment's earlier containers that had data, to find out whether they have disappeared. The caller holds mu.
func (s *DatabaseScanner) recheckEarlier(d *fsm.Deployment) {
	for id, scan := range s.scans {
		if scan.deployment.ID == d.ID && scan.found != "" && !scan.removed {
			select {
			case s.queue <- id:
			default:
			}
		}
	}
}

// Removing records that the node itself removes a container, and has taken care of its data.
func (s *DatabaseScanner) Removing(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if scan, known := s.scans[id]; known {
		scan.removed = true
		s.scans[id] = scan
	}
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

// scan keeps the previous result if the engine fails. Without one, it retries sooner.
func (s *DatabaseScanner) scan(ctx context.Context, id string) {
	files, err := s.find(ctx, id)
	if err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.NotFound {
		s.logger.Warn("cannot check a container for databases outside its volumes", "container", id, "error", err)
	}
	s.mu.Lock()
	before, known := s.scans[id]
	scan := before
	if err == nil {
		scan.paths, scan.found, scan.unscanned = files, trash.DescribePaths(files), ""
	} else if errs.CodeOf(err) == errs.NotFound && scan.found != "" {
		scan.removed = true
	} else if scan.unscanned != "" {
		scan.unscanned, scan.next = inventory.ScanFailed, scan.seen.Add(min(firstScan+scan.seen.Sub(scan.first), maxScanInterval))
	}
	if known {
		s.scans[id] = scan
	}
	s.mu.Unlock()
	if scan.removed && !before.removed && s.Lost != nil {
		s.Lost(scan.deployment, scan.paths, errors.New("the container was removed outside Kontiki, or Docker's storage has changed"))
	}
	if known && (scan.found != before.found || scan.unscanned != before.unscanned) {
		s.hint(scan.deployment.Project, "a container was scanned for data outside its volumes")
	}
}
