package snapshotter

import (
	"context"
	"io"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/volume/snapshot"
	"kontiki/internal/volume/trash"
)

// stageWriter writes the stage of one operation on this node. The stage is deleted once fsm.State.StageInUse returns false.
type stageWriter struct {
	engine.StageWriter
	m       *Snapshotter
	project string
	id      string
	volumes []string // their names in the snapshot
	// delta, if not nil, has been loaded in advance for the snapshot with the root deltaBase.
	delta     *snapshot.Delta
	deltaBase string
	// unreadable has, by volume, the WAL file before which a partial replay stops.
	unreadable map[string]unreadableWAL
}

// withStage calls use with the writer of the named volumes for the operation id.
func (m *Snapshotter) withStage(ctx context.Context, project, id string, volumes []string, use func(*stageWriter) error) error {
	if err := m.leftovers().SetAsideUntracked(ctx, project, id); err != nil { // even a failed operation deletes its copies on this node
		return err
	}
	stage := engine.Stage{Project: project, ID: id}
	w, err := m.Engine.OpenStage(ctx, stage)
	if err != nil {
		return err
	}
	defer m.stages.Store(stage, true)
	defer w.Close()
	return use(&stageWriter{StageWriter: w, m: m, project: project, id: id, volumes: volumes})
}

func (m *Snapshotter) leftovers() trash.Leftovers {
	return trash.Leftovers{Node: m.Node, Replica: m.Replica, Propose: m.Propose, RemoveVolumes: m.Engine.RemoveVolumes}
}

// stageVersion identifies staged data.
func stageVersion(root string, volumes []string) string {
	return root + " " + strings.Join(volumes, ",")
}

// prepare does in advance what it can for replacing the staged snapshot base with a later one, and for the switch. It leaves
// errors for those steps to report.
func (w *stageWriter) prepare(ctx context.Context, base *fsm.VolumeSnapshot) {
	w.Prepare(ctx)
	if key, err := w.m.Key(ctx, w.project); err == nil && base != nil {
		w.delta, w.deltaBase = w.takeDelta(key, base.Root), base.Root
	}
}

// takeDelta returns an unused Delta for a base snapshot, or nil if that snapshot cannot be read.
func (w *stageWriter) takeDelta(key snapshot.Key, base string) *snapshot.Delta {
	delta := w.delta
	if w.delta = nil; delta != nil && w.deltaBase == base {
		return delta
	}
	delta, err := w.m.Store.NewDelta(key, base, w.volumes)
	if err != nil {
		return nil
	}
	return delta
}

// stage writes a snapshot to the stage, where no service sees it. If the stage holds another snapshot that is still in the
// store, only the differences are written.
func (w *stageWriter) stage(ctx context.Context, v *fsm.VolumeSnapshot) error {
	progress, stop := w.m.trackProgress(ctx, v)
	defer stop()
	return w.m.read(ctx, v, w.volumes, func(key snapshot.Key) error {
		return w.Write(ctx, stageVersion(v.Root, w.volumes), func(staged string) (func(io.Writer) error, bool) {
			if base, _, _ := strings.Cut(staged, " "); staged == stageVersion(base, w.volumes) {
				if delta := w.takeDelta(key, base); delta != nil {
					return func(to io.Writer) error { return delta.Export(ctx, v.Root, io.MultiWriter(to, progress)) }, true
				}
			}
			return func(to io.Writer) error {
				return w.m.Store.Export(ctx, key, v.Root, w.volumes, io.MultiWriter(to, progress))
			}, false
		})
	})
}

// replace stages a snapshot, and switches the volumes of the same names to it.
func (w *stageWriter) replace(ctx context.Context, v *fsm.VolumeSnapshot) error {
	if err := w.stage(ctx, v); err != nil {
		return err
	}
	return w.switchOrRestage(ctx, v.Root, w.volumes, func() error { return w.stage(ctx, v) })
}

// switchOrRestage is like switchTo, but calls stage and tries again if the data is gone. That happens if the staging volume, or a
// volume that an earlier attempt has switched, was removed, for example by docker volume prune.
func (w *stageWriter) switchOrRestage(ctx context.Context, root string, targets []string, stage func() error) error {
	if err := w.switchTo(ctx, root, targets); errs.CodeOf(err) != errs.NotFound {
		return err
	}
	if err := stage(); err != nil {
		return err
	}
	return w.switchTo(ctx, root, targets)
}

// read fetches the files of a snapshot's volumes that this node lacks, and calls read. Reading authenticates the data, so the files
// that the node already has are verified and repaired only if read finds damage. It is then called again.
func (m *Snapshotter) read(ctx context.Context, v *fsm.VolumeSnapshot, volumes []string, read func(snapshot.Key) error) error {
	unlock, err := m.files.Shared(ctx, "", nil)
	if err != nil {
		return err
	}
	defer unlock()
	key, err := m.Key(ctx, v.Project)
	if err != nil {
		return err
	}
	files, err := m.Store.Blobs.List()
	if err != nil {
		return err
	}
	trusted := map[string]bool{}
	for _, f := range files {
		trusted[f.Digest] = f.Digest != v.Root
	}
	if err := m.fetchVolumes(ctx, key, v, volumes, trusted); err != nil {
		return err
	}
	if err := read(key); errs.CodeOf(err) != errs.Digest {
		return err
	}
	if err := m.fetchVolumes(ctx, key, v, volumes, map[string]bool{}); err != nil {
		return err
	}
	return read(key)
}

// switchTo replaces the data of the target volumes with the staged snapshot that has the given root, and creates the volumes if
// necessary. It is durable and idempotent. It returns errs.Conflict if a container uses the volumes, and errs.NotFound if the
// snapshot is not staged.
func (w *stageWriter) switchTo(ctx context.Context, root string, targets []string) error {
	p := w.m.Replica.State().Project(w.project)
	if p == nil {
		return fsm.NotFound("project", w.project)
	}
	// No deployment owns a volume that is created here, so it is removed only with its project.
	owner := &fsm.Deployment{ID: engine.StageOwner + w.id, Project: p.Name}
	owner.CreateIndex = p.CreateIndex
	// The new data must not replace that of a deleted project with the same name.
	if err := w.m.leftovers().Collect(ctx, p.Name, p.CreateIndex); err != nil {
		return err
	}
	return w.Switch(ctx, stageVersion(root, w.volumes), owner, targets, w.volumes)
}

// listInterval is how often the sweep looks for stages that it does not know, such as one that FillVolumes has failed to discard.
const listInterval = time.Minute

// sweepStages deletes the stages that no operation needs, including those of an earlier process, until ctx ends.
func (m *Snapshotter) sweepStages(ctx context.Context) {
	var listed time.Time
	for ctx.Err() == nil {
		changed := m.Replica.Changed()
		if time.Since(listed) >= listInterval {
			stages, err := m.Engine.Stages(ctx)
			for _, stage := range stages {
				m.stages.Store(stage, true)
			}
			if err == nil { // the node reports an unreachable engine elsewhere
				listed = time.Now()
			}
		}
		for key := range m.stages.Range {
			stage := key.(engine.Stage)
			if err := m.sweep(ctx, stage); err != nil && ctx.Err() == nil {
				m.Logger.Warn("cannot delete staged volume data", "project", stage.Project, "error", err)
				changed = nil
			}
		}
		awaitChange(ctx, changed, retryDelay)
	}
}

func (m *Snapshotter) sweep(ctx context.Context, stage engine.Stage) error {
	inUse := func() bool { return m.Replica.State().StageInUse(stage.Project, stage.ID, m.Node) }
	if m.starting(stage.Project) {
		return nil // leave the engine to the services that are down
	}
	// Catch up first, because an outdated state could omit the operation. On failure, the next pass retries.
	if inUse() || m.CatchUp(ctx) != nil || inUse() {
		return nil
	}
	m.stages.Delete(stage)
	err := m.Engine.DiscardStage(ctx, stage)
	if err != nil {
		m.stages.Store(stage, true)
	}
	return err
}

// starting reports whether this node is making its first attempt to start a service of the project.
func (m *Snapshotter) starting(project string) bool {
	for order := range m.Replica.State().PendingRepairs(m.Node) {
		if order.Project == project && order.Kind == fsm.RepairPlace && order.Attempt <= 1 {
			return true
		}
	}
	return false
}
