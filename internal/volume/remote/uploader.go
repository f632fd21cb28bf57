package remote

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup/store"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/loop"
	"kontiki/internal/blob"
	"kontiki/internal/propose"
	"kontiki/internal/volume/remote/layout"
)

// Uploader keeps the snapshots in S3 in line with the state, and starts the recovery of missing volumes. It runs on the leader.
type Uploader struct {
	*Storage
	Node    string // this node's ID
	Replica *fsm.FSM
	CatchUp func(ctx context.Context) error // waits until Replica has applied everything that is committed
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// OpenFile opens a snapshot file on a node.
	OpenFile func(ctx context.Context, node, digest string) (io.ReadCloser, error)
	Logger   *slog.Logger

	checking sync.Mutex
	checked  string // the endpoint and URL of the last generation that passed checkGeneration
}

const (
	pollInterval   = 200 * time.Millisecond
	idleInterval   = 5 * time.Second
	firstRetry     = 2 * time.Second
	maxRetry       = time.Minute
	verifyInterval = 24 * time.Hour
	// reportAfter is the number of consecutive failures after which a project's uploads count as failing.
	reportAfter = 3
	// maxProjects limits the projects that are synchronized at once. Each buffers one file. They take turns after each upload.
	maxProjects = 3
)

// progress holds a project's upload state between passes. It exists only in the leader's memory.
type progress struct {
	running  sync.Mutex
	synced   string    // fingerprint of the state at the last successful pass
	verified time.Time // when a pass last read a sample of the files
	sampling bool      // that pass could not read the whole sample, so the next one continues
	failures int
	retryAt  time.Time
	catalog  string                // the directory and content of the last catalog written
	contents *contents             // nil if the last full pass left work to do
	roots    map[string][]blob.Ref // the files of each snapshot whose root has been read, by digest
	// good holds inventory.good by URL while passes fail, so that a retry does not read the same files back again.
	good map[string]map[string]bool
	// resume is the newest snapshot of the last pass, if its upload failed after some progress. It goes first, or none would be completed
	// on a link that fails more often than an upload takes.
	resume uint64
	yield  func() // if set, lets the projects that wait for a slot go first
	// idle is the last state that was seen without a pending snapshot of the project. Lead also sets it while a pass is running.
	idle atomic.Pointer[history]
}

// history is a project's snapshots at one log index.
type history struct {
	snapshots []*fsm.VolumeSnapshot
	last      uint64 // fsm.Project.LastSnapshot
}

func pending(v *fsm.VolumeSnapshot) bool { return v.Status == fsm.SnapshotPending }

// observe records the project's snapshots, unless one is pending.
func (w *progress) observe(s *fsm.State, p *fsm.Project) {
	if all := s.VolumeSnapshots(p.Name); !slices.ContainsFunc(all, pending) {
		w.idle.Store(&history{all, p.LastSnapshot})
	}
}

// Lead works until ctx ends.
func (u *Uploader) Lead(ctx context.Context, term uint64) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { u.expireLoop(ctx) })
	wg.Go(func() { u.recoverLoop(ctx, term) })
	slots, projects := make(chan struct{}, maxProjects), map[string]*progress{}
	for range u.passes(ctx) {
		if u.copied(u.Replica.State()) {
			if _, err := u.checkGeneration(ctx, true); err != nil && ctx.Err() == nil {
				u.Logger.Warn("cannot start a new generation in S3; retrying", "error", err)
			}
		}
		s := u.Replica.State()
		known := projects
		projects = map[string]*progress{}
		for p := range s.Projects("") {
			if p.SnapshotKey == nil || s.Settings().BackupCredential == "" {
				continue
			}
			w := known[projectDir(p)]
			if w == nil {
				w = &progress{yield: func() { <-slots; slots <- struct{}{} }}
			}
			w.observe(s, p)
			if projects[projectDir(p)] = w; !w.running.TryLock() {
				continue
			}
			if time.Now().Before(w.retryAt) || w.synced == fingerprint(s, p) && time.Since(w.verified) < verifyInterval {
				w.running.Unlock()
				continue
			}
			wg.Go(func() {
				defer w.running.Unlock()
				slots <- struct{}{}
				defer func() { <-slots }()
				u.update(ctx, p.Name, w)
			})
		}
	}
}

// checkGeneration returns the directory to write to, or "". It starts a new generation if the leader may be a copy, or if the current one has a foreign
// catalog. The state has then been rolled back, for example with the disk of a virtual
// machine, and lacks snapshots that must not be deleted. Unless force is set, it checks each generation only once.
func (u *Uploader) checkGeneration(ctx context.Context, force bool) (string, error) {
	u.checking.Lock()
	defer u.checking.Unlock()
	if err := u.disownIfCopied(ctx); err != nil {
		return "", err
	}
	s := u.Replica.State()
	url := layout.OwnGeneration(s)
	if url == "" || !force && u.checked == s.S3Endpoint()+url {
		return url, nil
	}
	u.checked = ""
	dir, err := u.open(ctx, url)
	if err != nil {
		return "", err
	}
	catalogs, err := allCatalogs(ctx, dir)
	if err == nil {
		err = u.CatchUp(ctx)
	}
	if err != nil {
		return "", err
	}
	if !slices.ContainsFunc(catalogs, u.foreign) {
		u.checked = s.S3Endpoint() + url
		return url, nil
	}
	u.Logger.Warn("S3 has snapshots that are newer than the cluster's state; to list them, run kontiki volume import-snapshots", "directory", url)
	if err := u.commit(ctx, fsm.SnapshotsDisown{}); err != nil {
		return "", err
	}
	return layout.OwnGeneration(u.Replica.State()), nil
}

func (u *Uploader) disownIfCopied(ctx context.Context) error {
	if !u.copied(u.Replica.State()) {
		return nil
	}
	if err := u.CatchUp(ctx); err != nil || !u.copied(u.Replica.State()) {
		return err
	}
	u.Logger.Warn("the leader was moved or copied to another machine, and the original may still be running, so the existing backups and snapshots in S3 are no longer deleted. " +
		"Create a backup. If this is an older image of the machine, run kontiki volume import-snapshots to list any newer snapshots")
	if err := u.commit(ctx, fsm.BackupDisown{}); err != nil { // first, because the next command ends the retries
		return err
	}
	return u.commit(ctx, fsm.SnapshotsDisown{})
}

// foreign reports whether a catalog was written after log entries that the state does not have.
func foreign(replica *fsm.FSM, catalog store.Entry) bool {
	return catalogIndex(catalog) > replica.Applied() || replica.Lacks(catalogLogID(catalog))
}

func (u *Uploader) foreign(catalog store.Entry) bool { return foreign(u.Replica, catalog) }

func (u *Uploader) passes(ctx context.Context) iter.Seq[*loop.Pace] {
	return loop.Pace{Interval: idleInterval, MinDelay: pollInterval, Changed: u.Replica.Changed}.Passes(ctx)
}

// fingerprint summarizes the parts of the state that determine what S3 should have for a project.
func fingerprint(s *fsm.State, p *fsm.Project) string {
	sum := sha256.New()
	fmt.Fprintln(sum, layout.OwnGeneration(s), s.S3Endpoint(), p.LastSnapshot)
	for _, r := range p.Volumes {
		fmt.Fprintln(sum, r.Name, r.Node)
	}
	for _, v := range s.VolumeSnapshots(p.Name) {
		fmt.Fprintln(sum, v.Number, v.Status, v.S3, len(v.Copies) > 0, v.Discarded, v.Forked)
	}
	return string(sum.Sum(nil))
}

// attempt runs one pass for a project, and records in the state when passes start or stop failing.
func (u *Uploader) attempt(ctx context.Context, project string, w *progress) {
	err := u.sync(ctx, project, w)
	p := u.Replica.State().Project(project)
	if ctx.Err() != nil || p == nil {
		return
	}
	status := fsm.SnapshotS3Status{Project: project}
	if err == nil {
		w.failures = 0
	} else {
		u.Logger.Warn("cannot store snapshots in S3; retrying", "project", project, "error", err)
		w.failures++
		w.synced, w.retryAt = "", time.Now().Add(backoff.Exponential(firstRetry, w.failures, maxRetry))
		text := errs.Line(strings.TrimSuffix(err.Error()+"; "+errs.From(err).Hint, "; "))
		status.Error = strings.ToValidUTF8(text[:min(len(text), fsm.MaxSnapshotError)], "")
	}
	if w.failures == reportAfter || w.failures > reportAfter && p.SnapshotUploadError == "" || err == nil && p.SnapshotUploadError != "" {
		if err := u.commit(ctx, status); err != nil {
			u.Logger.Warn("cannot record the status of snapshot uploads", "project", project, "error", err)
			w.synced = ""
		}
	}
}

// commit proposes a command and waits until this node has applied it. A stale report is not an error.
func (u *Uploader) commit(ctx context.Context, b fsm.Body) error {
	_, err := propose.Report(ctx, u.Propose, u.Replica.Wait, u.Node, b)
	return err
}
