package agent

import (
	"context"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
)

const (
	idleCheckInterval = 5 * time.Minute
	// idleCheckTimeout keeps a report that waits for a leader from being committed when it is outdated.
	idleCheckTimeout = 10 * time.Second
)

// watchIdleVolumes periodically checks the volumes that no container mounts, until ctx is done. Those are the ones that
// docker volume prune deletes.
func (a *Agent) watchIdleVolumes(ctx context.Context) {
	for backoff.For(ctx, idleCheckInterval) == nil {
		for p := range a.cfg.Replica.State().Projects("") {
			if err := a.checkIdleVolumes(ctx, p.Name); err != nil { // the node reports an unreachable engine or leader elsewhere
				a.cfg.Logger.Debug("cannot check the volumes that are not mounted", "project", p.Name, "error", err)
			}
		}
	}
}

// checkIdleVolumes reports the project's idle volumes that have disappeared, have returned, or have no recorded ID yet.
func (a *Agent) checkIdleVolumes(ctx context.Context, project string) error {
	before := a.cfg.Replica.State()
	records := a.idleRecords(before, project)
	if len(records) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, idleCheckTimeout)
	defer cancel()
	c, err := a.checkVolumes(ctx, project, records)
	if err != nil || !c.changed {
		return err
	}
	now := a.cfg.Replica.State()
	if !slices.Equal(a.idleRecords(now, project), records) || now.Project(project).ModifyIndex != before.Project(project).ModifyIndex {
		return nil // an operation may have changed the volumes during the check
	}
	var report volumeCheck
	for i, r := range records {
		// Only a volume that the node has seen can disappear, and one that stays missing keeps its reason.
		seen := r.ID != "" && r.Missing == ""
		if matches := r.Mismatch(c.found[i]) == ""; matches != seen {
			report.found, report.changed = append(report.found, c.found[i]), true
		}
	}
	return a.reportVolumes(ctx, project, report)
}

// idleRecords returns the records of the project's volumes on this node that a backup needs, and that no container or
// operation is using. It omits the volumes of former replicas, and those of replicated databases, which replace their own.
func (a *Agent) idleRecords(s *fsm.State, project string) (out []fsm.VolumeRecord) {
	p := s.Project(project)
	if !s.Has(feature.VolumeRecords) || p == nil || fsm.IsPreviewName(project) || p.Restore.Active() || p.Failover.Active() {
		return nil
	}
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if d.Project == project {
			return nil
		}
	}
	if !slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Node == a.cfg.Node }) {
		return nil
	}
	mounted := map[string]bool{} // unlike in State.VolumeMounted, a job's volume is not mounted between its runs
	for w := range s.WorkloadsOf(project) {
		for _, v := range w.Spec.Container.Volumes {
			mounted[v.Name] = mounted[v.Name] || w.Live()
		}
	}
	for _, r := range s.CurrentVolumes(p) {
		if r.Node != a.cfg.Node || mounted[r.Name] || s.GroupOfVolume(project, r.Name) != nil ||
			p.AwaitsRecovery(r) || s.RestoresTo(p, r.Node, r.Name) {
			continue
		}
		if !s.VolumeInUse(project, r.Name) || slices.Contains(s.ExpectedVolumes(p), r) {
			out = append(out, r)
		}
	}
	return out
}
