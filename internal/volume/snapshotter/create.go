package snapshotter

import (
	"context"
	"io"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/volume/snapshot"
)

// scanRetries is how often a snapshot starts over, for example because a container started during the pause.
const scanRetries = 2

// retryFailed is how long a failed snapshot delays the next scheduled one, unless the interval is shorter.
const retryFailed = fsm.Millis(10 * 60_000)

// due reports whether a node should create a scheduled snapshot of a project.
func due(s *fsm.State, p *fsm.Project, node string, now fsm.Time) bool {
	policy, n := s.SnapshotPolicy(p), s.Node(node)
	if !policy.Enabled() || p.Restore.Active() || len(p.Kept) > 0 || n == nil || n.State != fsm.NodeReady || len(s.SnapshotVolumes(p, node)) == 0 {
		return false
	}
	for _, v := range slices.Backward(s.VolumeSnapshots(p.Name)) {
		if v.Node != node || v.Trigger != fsm.SnapshotSchedule {
			continue
		}
		if v.Status == fsm.SnapshotFailed {
			return now >= v.FinishedAt+fsm.Time(min(policy.Every, retryFailed))
		}
		return v.Status == fsm.SnapshotComplete && now >= v.CreatedAt+fsm.Time(policy.Every)
	}
	return true
}

// create creates a pending snapshot and reports the result. If the node stops first, it starts over after the restart.
func (m *Snapshotter) create(ctx context.Context, v *fsm.VolumeSnapshot) error {
	ctx, cancel := m.while(ctx, func(s *fsm.State) bool {
		now := s.VolumeSnapshot(v.Project, v.Number)
		return now != nil && now.Ref() == v.Ref()
	})
	defer cancel()
	m.files.RLock()
	defer m.files.RUnlock()
	report, err := m.scan(ctx, v)
	for retries := scanRetries; retries > 0 && (errs.CodeOf(err) == errs.Conflict || errs.CodeOf(err) == errs.DockerError); retries-- {
		report, err = m.scan(ctx, v)
	}
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		m.Logger.Warn("snapshot failed", "project", v.Project, "snapshot", v.Number, "error", err)
		report = fsm.SnapshotReport{Ref: v.Ref(), Error: describe(err)}
	}
	if err := fault.Point("snapshot.report.before"); err != nil {
		return err
	}
	_, err = m.commit(ctx, report)
	return err
}

func (m *Snapshotter) scan(ctx context.Context, v *fsm.VolumeSnapshot) (report fsm.SnapshotReport, err error) {
	key, err := m.key(ctx, v.Project)
	if err != nil {
		return report, err
	}
	// Skip the check for the snapshot before a restore, which must save the volumes in whatever state they are.
	if v.Trigger != fsm.SnapshotRestore {
		if err := m.checkVolumes(ctx, v); err != nil {
			return report, err
		}
	}
	var previous string
	for _, old := range m.Replica.State().VolumeSnapshots(v.Project) {
		if slices.Contains(old.Copies, m.Node) && (old.Node == m.Node || previous == "") {
			previous = old.Root
		}
	}
	builder := m.Store.NewBuilder(ctx, key, previous)
	var result snapshot.Result
	paused, err := m.Engine.ScanVolumes(ctx, v.Project, v.Volumes, v.MaxPause.Std(), func(in io.Writer, out io.Reader, pause func(func() error) error) (err error) {
		result, err = builder.Create(ctx, in, out, pause)
		return err
	})
	return fsm.SnapshotReport{Ref: v.Ref(), Root: result.Root, Size: result.Size, Added: result.Added, Pause: fsm.Millis(paused.Milliseconds())}, err
}

// checkVolumes returns an error if a volume was lost or replaced, so that snapshots of an empty volume do not displace
// those with the data.
func (m *Snapshotter) checkVolumes(ctx context.Context, v *fsm.VolumeSnapshot) error {
	found, err := m.Engine.FindVolumes(ctx, v.Project, v.Volumes)
	if err != nil {
		return err
	}
	s := m.Replica.State()
	for _, r := range s.Volumes(s.Project(v.Project)) {
		if i := slices.Index(v.Volumes, r.Name); i >= 0 && r.Node == m.Node {
			if r.Missing = r.Mismatch(found[i]); r.Missing != "" {
				return fsm.VolumeMissing(v.Project, r)
			}
		}
	}
	return nil
}

// BeforeDeployment snapshots the project's volumes once per deployment, and waits until that is done. d must not be a
// child. It returns the numbers of the snapshots.
func (m *Snapshotter) BeforeDeployment(ctx context.Context, d *fsm.Deployment) ([]uint64, error) {
	result, err := m.commit(ctx, fsm.SnapshotOrder{Project: d.Project, Deployment: d.ID})
	if err != nil {
		return nil, err
	}
	var created fsm.SnapshotsCreated
	if err := result.Decode(&created); err != nil {
		return nil, err
	}
	for waiting := created.Numbers; len(waiting) > 0; {
		changed, s := m.Replica.Changed(), m.Replica.State()
		switch v := s.VolumeSnapshot(d.Project, waiting[0]); {
		case v == nil || v.Status == fsm.SnapshotComplete:
			waiting = waiting[1:]
		case v.Status == fsm.SnapshotFailed:
			return nil, errs.New(errs.Conflict, "the snapshot before the deployment failed: %s", v.Error).
				WithHint("fix the cause and redeploy, or set snapshots: off to deploy without a snapshot")
		case ctx.Err() != nil:
			return nil, ctx.Err()
		default:
			awaitChange(ctx, changed, retryDelay)
		}
	}
	return created.Numbers, nil
}
