package snapshotter

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// retryIdle is how long a retried recovery that writes nothing can keep the others waiting.
const retryIdle = 5 * time.Minute

// retriesRecovery reports whether the project's restore repeats a recovery that has failed.
func retriesRecovery(p *fsm.Project) bool {
	return p.Restore.Recovery && slices.ContainsFunc(p.Volumes, func(v fsm.VolumeRecord) bool {
		return v.RestoreError != "" && slices.Contains(p.Restore.Volumes, v.Name)
	})
}

// retryWriter stages a retried recovery. A node stages these one at a time, because together they may have filled its disk. The lock is
// acquired at the first Write, so downloads delay no other recovery.
type retryWriter struct {
	engine.StageWriter
	m      *Snapshotter
	unlock func()
	idle   *time.Timer // calls unlock; nil until the lock is acquired
}

// Write implements engine.StageWriter.
func (w *retryWriter) Write(ctx context.Context, version string, source volume.Source) error {
	if w.idle == nil {
		unlock, err := w.m.retries.Exclusive(ctx, "", nil)
		if err != nil {
			return err
		}
		w.unlock = sync.OnceFunc(unlock)
		w.idle = time.AfterFunc(retryIdle, w.unlock)
	}
	return w.StageWriter.Write(ctx, version, func(staged string) (func(io.Writer) error, bool) {
		write, incremental := source(staged)
		return func(to io.Writer) error {
			return write(iofunc.AfterWrite(to, func(int64) { w.idle.Reset(retryIdle) }))
		}, incremental
	})
}

// finish releases the lock, if it was acquired. The stage must be closed. After a failure, finish first frees the stage's space,
// or a recovery that does not fit would make the next one fail every time.
func (w *retryWriter) finish(ctx context.Context, stage engine.Stage, failed bool) {
	if w.idle == nil {
		return
	}
	if failed {
		_ = w.m.Engine.DiscardStage(ctx, stage) // the sweep tries again, and logs the error
	}
	w.idle.Stop()
	w.unlock()
}
