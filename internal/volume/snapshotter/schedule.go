package snapshotter

import (
	"context"
	"errors"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// firstDefaultDelay is the age at which a project gets its first snapshot by default. Until then, its services are usually
// still initializing their volumes, and a snapshot would leave them unprotected for a whole interval.
const firstDefaultDelay = fsm.Time(5 * 60_000)

// retryFailed is how long a failed snapshot delays the next scheduled one, unless the interval is shorter.
const retryFailed = fsm.Millis(10 * 60_000)

// A quarter of the interval, up to maxGap, passes between scheduled snapshots. Garbage collection and the node's other work for the
// project wait while one is pending, and would never run if each took the whole interval.
const maxGap = fsm.Millis(5 * 60_000)

// retryAbandoned is how long a snapshot that kept killing its node delays the next scheduled one.
const retryAbandoned = fsm.Time(60 * 60_000)

// maxClockStep is how far a node's clock may be set back without an extra snapshot for automatic failover.
const maxClockStep = fsm.Time(5_000)

// due reports whether a node should create a scheduled snapshot of a project.
func due(s *fsm.State, p *fsm.Project, node string, now fsm.Time) bool {
	policy, n := s.SnapshotPolicy(p), s.Node(node)
	if !policy.Enabled() || s.RestoreBlocksNode(p, node) || n == nil || n.State != fsm.NodeReady {
		return false
	}
	volumes := s.SnapshotVolumes(p, node)
	if len(volumes) == 0 {
		return false
	}
	covered := false // a volume that is new on the node does not wait for the next interval
	for _, v := range slices.Backward(s.VolumeSnapshots(p.Name)) {
		// The snapshot before a deployment has no base of a database that was not live yet.
		covered = covered || v.Node == node && v.Trigger != fsm.SnapshotDeployment && covers(v, volumes)
		// Until a snapshot follows a restore or migration, a failover has no current data. The schedule retries one that failed.
		retry := v.Status == fsm.SnapshotFailed && (v.Trigger == fsm.SnapshotPostRestore || v.Trigger == fsm.SnapshotPostMigration)
		if v.Node != node || v.Trigger != fsm.SnapshotSchedule && !retry {
			continue
		}
		// Otherwise there would be no snapshot until that date. With automatic failover, even a short delay would hide a loss from max_loss.
		if at := max(v.CreatedAt, v.FinishedAt); v.Status != fsm.SnapshotPending && (at.Ahead(now) || v.Origin == "" && v.FinishedAt > now+maxClockStep && s.FailoverPolicy(p).Enabled()) {
			return true
		}
		if v.Abandoned() {
			return now >= v.FinishedAt+retryAbandoned
		}
		if v.Status == fsm.SnapshotFailed {
			return now >= v.FinishedAt+fsm.Time(min(policy.Every, retryFailed))*pauseBackoff(s, v, policy.MaxPause)
		}
		next := max(v.CreatedAt+fsm.Time(policy.Every), v.FinishedAt+fsm.Time(min(policy.Every/4, maxGap)))
		return v.Status == fsm.SnapshotComplete && (!covered || now >= next)
	}
	// Volumes that a new project has from the trash are already initialized.
	restored := len(s.VolumeSnapshots(p.Name)) == 0 && slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Epoch > 0 })
	return restored || !p.SnapshotsByDefault(s.ActiveOf(p).Spec) || now >= p.CreatedAt+firstDefaultDelay || p.CreatedAt.Ahead(now)
}

// The snapshots of several projects can overlap so that one is always pending. Each time that they have prevented garbage collection
// for collectOverdue, scheduled snapshots wait for it, for at most maxCollectWait.
const (
	collectOverdue = fsm.Time(30 * 60_000)
	maxCollectWait = fsm.Time(10 * 60_000)
	// collectGrace is how long garbage collection may take to start once no snapshot is pending.
	collectGrace = fsm.Time(60_000)
)

// waitsForCollection reports whether a project's scheduled snapshot must wait, so that overdue garbage collection can run.
func (m *Snapshotter) waitsForCollection(s *fsm.State, p *fsm.Project, now fsm.Time) bool {
	since := m.blocked.Load()
	if since == nil || (now-*since)%(collectOverdue+maxCollectWait) < collectOverdue || p.Restore.Active() {
		return false
	}
	var last *fsm.VolumeSnapshot // the project's newest one
	useful := false
	for _, v := range s.VolumeSnapshots("") {
		if v.Node != m.Node {
			continue
		}
		if v.Status == fsm.SnapshotPending && now-v.CreatedAt >= collectOverdue {
			return false // it is unlikely to finish in time
		}
		useful = useful || v.Status == fsm.SnapshotPending || now-v.FinishedAt < collectGrace
		if v.Project == p.Name {
			last = v
		}
	}
	if !useful || last == nil || !covers(last, s.SnapshotVolumes(p, m.Node)) {
		return false
	}
	if failover := s.FailoverPolicy(p); failover.Enabled() { // the other half is left for copying the snapshot
		budget := fsm.Time(failover.MaxLoss-s.WantedLeases(m.Node)[p.Name]-fsm.LeaseMargin) - (last.FinishedAt - last.CreatedAt)
		return len(last.Copies) > 1 && now >= last.FinishedAt && now < last.Instant()+budget/2
	}
	return true
}

// pauseBackoff returns the factor for the delay after a failed snapshot. One that exceeds the pause limit freezes the application
// for nothing, so the factor grows if the snapshots before it did too.
func pauseBackoff(s *fsm.State, last *fsm.VolumeSnapshot, limit fsm.Millis) fsm.Time {
	factors, exceeded := []fsm.Time{1, 1, 6, 36}, 0
	for _, v := range slices.Backward(s.VolumeSnapshots(last.Project)) {
		if v.Node != last.Node || v.Status == fsm.SnapshotPending {
			continue
		}
		if v.MaxPause < limit || !v.PauseExceeded {
			break
		}
		exceeded++
	}
	return factors[min(exceeded, len(factors)-1)]
}

// covers reports whether a snapshot has the current data of all the volumes, or the dump that replaces it.
func covers(v *fsm.VolumeSnapshot, volumes []string) bool {
	return v.Status == fsm.SnapshotComplete && !slices.ContainsFunc(volumes, func(name string) bool {
		return slices.Contains(v.Discarded, name) || !slices.Contains(v.Volumes, name) && !slices.Contains(v.Omitted, name)
	})
}

// BeforeDeployment snapshots the project's volumes once per deployment, and waits until that is done. d must not be a
// child. It returns the numbers of the snapshots. Those that are pending at the deadline of ctx fail.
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
		case v.Status == fsm.SnapshotFailed && v.Hook != nil:
			return m.BeforeDeployment(ctx, d) // the next request pauses the service instead
		case v.Reassigned() && s.Has(feature.Databases):
			return m.BeforeDeployment(ctx, d) // the next request goes to the database's new primary
		case v.Status == fsm.SnapshotFailed:
			return nil, notCreated(v.Error).WithHint("fix the cause and redeploy, or set \"snapshots: off\" to deploy without a snapshot")
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return nil, m.abandon(ctx, d.Project, waiting)
		case ctx.Err() != nil:
			return nil, ctx.Err()
		default:
			awaitChange(ctx, changed, retryDelay)
		}
	}
	return created.Numbers, nil
}

// tooSlow is the error of a snapshot that its deployment stopped waiting for.
const tooSlow = "the snapshot took longer than the deployment could wait"

// abandonTimeout limits the time for reporting tooSlow.
const abandonTimeout = 10 * time.Second

// abandon fails those of the snapshots that are still pending. If they finished later, they would claim to be from before a
// migration whose changes they contain.
func (m *Snapshotter) abandon(ctx context.Context, project string, numbers []uint64) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
	defer cancel()
	for _, number := range numbers {
		if v := m.Replica.State().VolumeSnapshot(project, number); v != nil && v.Status == fsm.SnapshotPending {
			if err := m.report(ctx, fsm.SnapshotReport{Ref: v.Ref(), Error: tooSlow}); err != nil {
				return err
			}
		}
	}
	return notCreated(tooSlow).WithHint("create a snapshot first, so that the next one reads less, or raise the setting deadlines.copying_files")
}

func notCreated(reason string) *errs.Error {
	return errs.New(errs.Conflict, "failed to create the pre-deployment snapshot: %s", reason)
}
