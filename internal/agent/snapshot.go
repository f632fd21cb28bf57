package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// maxOptionalWait limits how long a deployment waits for a snapshot that it can do without.
const maxOptionalWait = 10 * time.Minute

// snapshotFirst snapshots the project's volumes and waits for the result. With a configured schedule, it does so before a
// deployment runs a migration or replaces a container that has volumes; by default, only before a migration, before a database
// opens data that another image may have written, or before Redis is replaced. Restarts, starts and scaling need no other snapshot, because they run no new code.
func (a *Agent) snapshotFirst(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	s := a.cfg.Replica.State()
	p, owner := s.Project(d.Project), s.Owner(d)
	if a.cfg.Apps.Snapshot == nil || p == nil || owner == nil || d.Status != fsm.StatusRunning || d.Preview {
		return nil
	}
	reuses := reusesVolume(s, p, d)
	newImage := reuses || changesDatabaseImage(s, d)
	migrates := d.Tasks.Done < s.TaskCount(d) // a start does too, if the service was deployed while it was stopped
	// Adding a database turns on the default policy in an older project, but only when the deployment goes live.
	byDefault := p.SnapshotsByDefault(owner.Spec) || reuses && owner.Operation == fsm.OperationAddDatabase && !owner.Spec.Snapshots.Enabled() && !owner.Spec.Snapshots.Off
	switch {
	case owner.Operation != "" && !newImage && !migrates:
		return nil
	case byDefault && (migrates || newImage || replacesRedis(s, d)) && len(s.VolumesBefore(p, owner)) > 0:
		return a.trySnapshot(ctx, p, owner, log)
	case !owner.Spec.Snapshots.Enabled() || !d.HasVolumes() && s.TaskCount(d) == 0:
		return nil
	case s.RollsBack(owner), p.Active == "", owner.Operation == fsm.OperationStart: // a full disk must not keep a broken deployment live, or a project down
		return a.trySnapshot(ctx, p, owner, log)
	}
	skipped, err := a.snapshot(ctx, p, owner, log)
	if skipped != "" && migrates {
		return errs.New(errs.Conflict, "cannot create the pre-deployment snapshot: %s", skipped).
			WithHint("deploy again when that node is back or a standby has taken over, or set \"snapshots: off\" to deploy without a snapshot")
	} else if skipped != "" {
		log.warn(fsm.MetadataSnapshotWarning, withoutSnapshot+skipped)
	}
	return err
}

// withoutSnapshot begins the warning about a snapshot that was not created.
const withoutSnapshot = "the deployment continued without a snapshot: "

// changesDatabaseImage reports whether d opens a database's files with another image, after which the old one may not open them.
func changesDatabaseImage(s *fsm.State, d *fsm.Deployment) bool {
	live := s.Predecessor(d)
	if live == nil {
		return false
	}
	live = s.LastStarted(live)
	return live.Spec.SharesVolume(d.Spec) && live.IsImage() && d.IsImage() && live.Artifact.Image.ID != d.Artifact.Image.ID &&
		(live.ManagesData() || live.Artifact.Image.PostgresMajor != "") // such as an image that is built FROM postgres
}

// replacesRedis reports whether d takes over the volume of a Redis or Valkey that the user configures. With another setting for appendonly
// in its configuration file, it ignores the existing data, and overwrites it at its next save.
func replacesRedis(s *fsm.State, d *fsm.Deployment) bool {
	live := s.Predecessor(d)
	return live != nil && live.DatabaseEngine() == fsm.EngineRedis && live.Attached == "" && live.Spec.SharesVolume(d.Spec)
}

// noteConversion records that d is about to open a database's files with an image that may convert them. That cannot wait for the
// step's report, which a cancellation or a crash prevents.
func (a *Agent) noteConversion(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	if d.Status != fsm.StatusRunning || log.key.Deployment != d.ID || d.PhaseMetadata[fsm.MetadataConversion] != "" {
		return nil
	}
	text := a.cfg.Replica.State().ConversionWarning(d)
	if text == "" {
		return nil
	}
	return a.propose(ctx, fsm.StepProgress{StepKey: log.key, Metadata: map[string]string{fsm.MetadataConversion: errs.ClipTo(text, maxWarning)}})
}

// reusesVolume reports whether d is a database that starts on existing data that is not a live database's, for example after
// it was restored from the trash. That counts as a new image even if the same tag wrote the data, because the tag may have moved.
func reusesVolume(s *fsm.State, p *fsm.Project, d *fsm.Deployment) bool {
	return d.RunsDatabase() && slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool {
		writes := func(w *fsm.Deployment) bool {
			return slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == r.Name && !v.ReadOnly })
		}
		opened := func(live *fsm.Deployment) bool {
			// The trash can replace the data of a stopped database. That raises the epoch, and ends the lineage of its snapshots.
			replaced := live.Stopped && r.Epoch > 0 && s.LatestSnapshot(p.Name, r.Name, r.Node) == nil
			return live.RunsDatabase() && writes(live) && !replaced
		}
		return r.Missing == "" && writes(d) && !slices.ContainsFunc(s.ActiveWorkloads(p), opened)
	})
}

// snapshot creates a deployment's snapshots. skipped says why they omit a volume: only ready nodes create one, but a database on a node
// that is leaving or away may still accept a migration.
func (a *Agent) snapshot(ctx context.Context, p *fsm.Project, owner *fsm.Deployment, log *stepLog) (skipped string, err error) {
	volumes := a.cfg.Replica.State().VolumesBefore(p, owner)
	numbers, err := a.cfg.Apps.Snapshot(ctx, owner)
	if err != nil {
		return "", err
	}
	s := a.cfg.Replica.State()
	if len(numbers) > 0 {
		text := describeSnapshots(s, owner.Project, numbers)
		log.line("info", text)
		log.keep(fsm.MetadataSnapshot, text)
	}
	for _, r := range volumes {
		if r.Missing == "" && !slices.ContainsFunc(numbers, func(n uint64) bool {
			v := s.VolumeSnapshot(p.Name, n)
			return v == nil || s.SnapshotCovers(v, r.Name, r.Node)
		}) {
			return fmt.Sprintf("node %s, which has volume %s, is not ready", r.Node, r.Name), nil
		}
	}
	return "", nil
}

// describeSnapshots says how to return to a deployment's snapshots. If there are several, each has only a part of the data.
func describeSnapshots(s *fsm.State, project string, numbers []uint64) string {
	var parts []string
	dumps := ""
	for _, n := range numbers {
		v := cmp.Or(s.VolumeSnapshot(project, n), &fsm.VolumeSnapshot{})
		parts = append(parts, fmt.Sprintf("%d (%s)", n, strings.Join(v.Volumes, ", ")))
		if v.Hook != nil && len(v.Omitted) > 0 {
			dumps += fmt.Sprintf(", then load the hook's dump from volume %s, because the snapshot omits %s", v.Hook.Volume, strings.Join(v.Omitted, ", "))
		}
	}
	if len(numbers) == 1 {
		return fmt.Sprintf("created snapshot %d of the project's volumes; to return to it and discard later writes: kontiki volume restore %s --snapshot %[1]d%[3]s", numbers[0], project, dumps)
	}
	return fmt.Sprintf("created snapshots %s, at different instants; to return to them and discard later writes, run kontiki stop %s, kontiki volume restore %[2]s --snapshot <number> for each, and kontiki start %[2]s%s",
		strings.Join(parts, " and "), project, dumps)
}

// trySnapshot is like snapshot, but only warns of a failure. It leaves at least half of the phase's time to the deployment.
func (a *Agent) trySnapshot(ctx context.Context, p *fsm.Project, owner *fsm.Deployment, log *stepLog) error {
	wait := maxOptionalWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	reason, err := a.snapshot(limited, p, owner, log)
	if err != nil {
		reason = errs.From(err).Message
	}
	if reason != "" && ctx.Err() == nil {
		log.warn(fsm.MetadataSnapshotWarning, withoutSnapshot+reason)
	}
	return ctx.Err()
}
