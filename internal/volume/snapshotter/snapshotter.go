// Package snapshotter runs a node's part of volume snapshots: it creates and restores the snapshots that the state assigns to
// the node, keeps copies of other nodes' snapshots, verifies them, and collects garbage.
package snapshotter

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/lock"
	"kontiki/internal/blob"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
	"kontiki/internal/propose"
	"kontiki/internal/secret"
	"kontiki/internal/volume/snapshot"
)

// Engine is the part of a container engine that snapshots use.
type Engine interface {
	FindVolumes(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error)
	VolumeNames(ctx context.Context, project string) ([]string, error)
	StartExec(ctx context.Context, d *fsm.Deployment, c api.ExecCommand) (engine.Process, error)
	AwaitExecs(ctx context.Context, d *fsm.Deployment) error
	LastOutOfMemory(ctx context.Context, d *fsm.Deployment) (time.Time, error)
	ScanVolumes(ctx context.Context, project string, names, pausing []string, maxPause time.Duration, session engine.ScanSession) error
	PackVolumes(ctx context.Context, project string, names []string, w io.Writer) error
	PausedSince(project string, since time.Time) bool
	RemoveVolumes(ctx context.Context, project string, keep func(engine.Volume) bool) error
	VolumesBusy(ctx context.Context, project string, names []string) (bool, error)
	CheckForeignWriters(ctx context.Context, project string, names []string) error
	StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error
	engine.VolumeWriter
}

// Snapshotter manages the snapshots of one node.
type Snapshotter struct {
	Node    string // this node's ID
	Replica *fsm.FSM
	CatchUp func(ctx context.Context) error // waits until Replica has applied everything that is committed
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Peers   peer.Members
	Secrets *secret.Sealer
	Engine  Engine // nil if the node has no engine
	Store   *snapshot.Store
	// DownloadS3 calls read with a file of the snapshots in an S3 directory.
	DownloadS3 func(ctx context.Context, dir, digest string, read func(io.Reader) error) error
	// ExportBackup writes the named volumes of queued backup data as an archive for volume.Unpack.
	ExportBackup func(ctx context.Context, data fsm.KeptVolumes, names []string, w io.Writer) error
	Databases    *Databases // nil if the node cannot run supervised databases
	Logger       *slog.Logger
	// Switches has a lock for each project, which an import holds exclusively while it replaces the content of a database.
	Switches lock.Locks

	files   lock.Locks    // held exclusively during garbage collection
	retries lock.Locks    // see retryWriter
	stages  sync.Map      // the set of engine.Stage that may exist on this node
	silent  sync.Map      // by node, when a query about pauses last timed out
	stalls  stalls        // the sources that downloads avoid
	hooks   sync.Map      // the set of projects whose last hook may still be running
	imports atomic.Uint64 // number of finished uploads and backups, each of which may have left garbage
	// blocked is when a pending snapshot first prevented garbage collection, or nil if that has run since.
	blocked atomic.Pointer[fsm.Time]
}

const (
	pollInterval = 200 * time.Millisecond
	retryDelay   = 5 * time.Second
	// maxCreating limits the snapshots that a node creates at once, and thus its memory. It applies to each pool of slots.
	maxCreating = 2
)

// slots limits concurrent snapshots. Those with a hook and those of a point in time have their own pools, because they may run for hours.
// Those that a deployment or a stopped service waits for also have their own, so that a large volume's first snapshot does not delay them,
// and so do those that an automatic failover depends on.
type slots struct{ plain, hooks, recoveries, awaited, failover chan struct{} }

func newSlots() slots {
	pool := func() chan struct{} { return make(chan struct{}, maxCreating) }
	return slots{pool(), pool(), pool(), pool(), pool()}
}

// pool returns the semaphore for a snapshot. failsOver is set for a project with automatic failover, except for its first snapshot.
func (s slots) pool(v *fsm.VolumeSnapshot, r *fsm.Restore, failsOver bool) chan struct{} {
	switch {
	case v.Recovered != nil:
		return s.recoveries
	case v.Hook != nil:
		return s.hooks
	case v.Trigger == fsm.SnapshotDeployment, v.Trigger == fsm.SnapshotRestore, r.Moving() && r.Snapshot == v.Number && r.Phase != fsm.RestoreCopying:
		return s.awaited
	case failsOver:
		return s.failover
	}
	return s.plain
}

// Serve registers the handlers through which other nodes fetch snapshot files and ask about pauses.
func (m *Snapshotter) Serve(mux *http.ServeMux) {
	mux.Handle("GET /snapshots/", http.StripPrefix("/snapshots", blob.Handler(m.Store.Blobs)))
	mux.Handle("POST "+pausesPath, peer.Take(1<<10, func(_ *http.Request, q pauseQuery) (bool, error) { return m.pausedHere(q), nil }))
}

// Run works until ctx ends.
func (m *Snapshotter) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for m.reportRollback(ctx) != nil {
		if backoff.For(ctx, pollInterval) != nil {
			return
		}
	}
	wg.Go(func() { m.maintain(ctx) })
	if m.Engine != nil {
		wg.Go(func() { m.sweepStages(ctx) })
	}
	var busy sync.Map // the queues with a running job
	slots := newSlots()
	for m.Engine != nil && ctx.Err() == nil {
		changed, s := m.Replica.Changed(), m.Replica.State()
		for p := range s.Projects("") {
			for _, q := range []queue{{p.Name, false}, {p.Name, true}} {
				if m.nextJob(s, q, slots) == nil {
					continue
				}
				if _, running := busy.LoadOrStore(q, true); !running {
					wg.Go(func() {
						defer busy.Delete(q)
						m.work(ctx, q, slots)
					})
				}
			}
		}
		awaitChange(ctx, changed, retryDelay)
	}
}

// queue names jobs that run one at a time. A project's recoveries to a point in time have their own, because they can take hours and
// do not use its volumes.
type queue struct {
	project     string
	pointInTime bool
}

// awaitChange waits until the state has changed or the timeout has expired, but at least for pollInterval.
func awaitChange(ctx context.Context, changed <-chan struct{}, timeout time.Duration) {
	_ = backoff.For(ctx, pollInterval) // the caller checks ctx
	select {
	case <-changed:
	case <-time.After(timeout):
	case <-ctx.Done():
	}
}

// while returns a context that is canceled once wanted returns false. A job that outlived its project could otherwise
// read or overwrite the volumes of a new project with the same name.
func (m *Snapshotter) while(ctx context.Context, wanted func(*fsm.State) bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for changed := m.Replica.Changed(); wanted(m.Replica.State()); changed = m.Replica.Changed() {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// work runs a queue's jobs, until none is left.
func (m *Snapshotter) work(ctx context.Context, q queue, slots slots) {
	for ctx.Err() == nil {
		err := m.CatchUp(ctx) // catch up first, or an outdated state could make this node repeat a finished restore
		if err == nil {
			job := m.nextJob(m.Replica.State(), q, slots)
			if job == nil {
				return
			}
			release := snapshot.LimitHeapGrowth()
			err = job(ctx)
			release()
		}
		if err != nil && ctx.Err() == nil {
			m.Logger.Warn("snapshot operation failed; retrying", "project", q.project, "error", err)
			_ = backoff.For(ctx, retryDelay) // the loop checks ctx
		}
	}
}

// nextJob returns what this node has to do for a queue, or nil.
func (m *Snapshotter) nextJob(s *fsm.State, q queue, slots slots) func(context.Context) error {
	p := s.Project(q.project)
	if p == nil || len(p.Volumes) == 0 && p.LastSnapshot == 0 && !p.Restore.Active() {
		return nil
	}
	for _, v := range s.VolumeSnapshots(p.Name) {
		if v.Node != m.Node || v.Status != fsm.SnapshotPending {
			continue
		}
		if q.pointInTime == (v.Recovered != nil) {
			return func(ctx context.Context) error {
				return m.create(ctx, v, slots.pool(v, p.Restore, s.FailoverPolicy(p).Enabled() && m.previous(p.Name) != ""))
			}
		}
		if r := p.Restore; v.Recovered != nil && (r.Moving() && r.From == m.Node || r.Active() && r.Owner == m.Node) {
			return nil // the volumes are leaving this node, which would fail the recovery
		}
	}
	switch {
	case q.pointInTime:
	case p.Restore.Moving() && p.Restore.Node == m.Node:
		return func(ctx context.Context) error { return m.receive(ctx, s, p) }
	case p.Restore.Moving():
	case p.Failover.Active() && p.Failover.To == m.Node:
		return func(ctx context.Context) error { return m.failOver(ctx, s, p) }
	case p.Restore.Active() && p.Restore.Worker() == m.Node && !due(s, p, m.Node, fsm.Now()): // see fsm.State.RestoreBlocks
		return func(ctx context.Context) error {
			var err error
			if stale := staleToRemove(p, m.Node); stale != nil && p.Restore.Incomplete { // it is retried until it has the space
				err = m.removeStale(ctx, p, stale)
			}
			return errors.Join(m.restore(ctx, s, p), err)
		}
	case due(s, p, m.Node, fsm.Now()) && !m.waitsForCollection(s, p, fsm.Now()):
		return func(ctx context.Context) error {
			_, err := m.commit(ctx, fsm.SnapshotOrder{Project: p.Name, Node: m.Node})
			return err
		}
	}
	if stale := staleToRemove(p, m.Node); stale != nil {
		return func(ctx context.Context) error { return m.removeStale(ctx, p, stale) }
	}
	return nil
}

// commit proposes a command and waits until this node has applied it. A stale report is not an error.
func (m *Snapshotter) commit(ctx context.Context, b fsm.Body) (fsm.Result, error) {
	return propose.Report(ctx, m.Propose, m.Replica.Wait, m.Node, b)
}

// describe returns an error's message and hint for a report, or "" for nil.
func describe(err error) string {
	if err == nil {
		return ""
	}
	text := errs.Line(err.Error())
	return strings.ToValidUTF8(text[:min(len(text), fsm.MaxSnapshotError)], "")
}

// Key returns the key of a project's snapshots, and creates it if necessary.
func (m *Snapshotter) Key(ctx context.Context, project string) (key snapshot.Key, err error) {
	scope := secret.ScopeSnapshots(project)
	if p := m.Replica.State().Project(project); p != nil && p.SnapshotKey == nil {
		rand.Read(key[:])
		sealed, err := m.Secrets.SealSecret(ctx, scope, hex.EncodeToString(key[:]))
		if err != nil {
			return key, err
		}
		if _, err := m.commit(ctx, fsm.SnapshotKey{Project: project, Key: sealed}); err != nil {
			return key, err
		}
	}
	p := m.Replica.State().Project(project) // another node may have set the key first
	if p == nil || p.SnapshotKey == nil {
		return key, fsm.NotFound("project", project)
	}
	text, err := m.Secrets.OpenSecret(ctx, scope, *p.SnapshotKey)
	if err != nil {
		return key, fmt.Errorf("failed to decrypt the snapshot key: %w", err)
	}
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(key) {
		return key, errs.New(errs.StateCorrupt, "the snapshot key of project %q is invalid", project)
	}
	return snapshot.Key(b), nil
}
