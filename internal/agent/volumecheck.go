package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/inventory"
)

// volumeCheck is the result of comparing a deployment's recorded volumes on this node with the engine.
type volumeCheck struct {
	found   []fsm.FoundVolume
	missing *errs.Error // the error for the first missing volume, or nil
	changed bool        // whether the records differ from the engine's volumes
}

// recordsOf returns the records of the deployment's volumes on this node.
func (a *Agent) recordsOf(s *fsm.State, d *fsm.Deployment) (out []fsm.VolumeRecord) {
	if !d.HasVolumes() || a.cfg.Apps.FindVolumes == nil {
		return nil
	}
	for _, r := range s.Volumes(s.Project(d.Project)) {
		if r.Node == a.cfg.Node && slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == r.Name }) {
			out = append(out, r)
		}
	}
	return out
}

// checkVolumes compares records with the engine. After an error the state of the volumes is unknown.
func (a *Agent) checkVolumes(ctx context.Context, project string, records []fsm.VolumeRecord) (c volumeCheck, err error) {
	if len(records) == 0 {
		return c, nil
	}
	names := make([]string, len(records))
	for i, r := range records {
		names[i] = r.Name
	}
	if c.found, err = a.cfg.Apps.FindVolumes(ctx, project, names); err != nil {
		return c, fmt.Errorf("failed to check the volumes of project %s: %w", project, err)
	}
	for i, r := range records {
		reason := r.Mismatch(c.found[i])
		c.changed = c.changed || reason != r.Missing || r.Adopt || reason == "" && r.ID != c.found[i].ID
		if r.Missing = reason; reason != "" && c.missing == nil {
			c.missing = fsm.VolumeMissing(project, r).WithHint("list the ways to recover it: kontiki volume list %s", project)
		}
	}
	return c, nil
}

// reportVolumes commits the result of a check if it differs from the records.
func (a *Agent) reportVolumes(ctx context.Context, project string, c volumeCheck) error {
	if !c.changed || !a.cfg.Replica.State().Has(feature.VolumeRecords) {
		return nil
	}
	if err := fault.Point("volume.report.before"); err != nil {
		return err
	}
	if err := a.propose(ctx, fsm.VolumesReport{Project: project, Node: a.cfg.Node, Volumes: c.found}); err != nil && !stale(err) {
		return fmt.Errorf("failed to report the volumes of project %s: %w", project, err)
	}
	return fault.Point("volume.report.after")
}

// requireVolumes returns an error if a volume that had data is missing, so that the deployment's container does not
// start with an empty one. It runs before the containers being replaced are stopped. The caller holds the deployment's
// start lock.
func (a *Agent) requireVolumes(ctx context.Context, d *fsm.Deployment) error {
	s := a.cfg.Replica.State()
	if err := s.CheckVolumePlacement(d, a.cfg.Node); err != nil {
		return err
	}
	if err := a.checkHostPaths(d); errs.CodeOf(err) == errs.Conflict { // the engine may have restarted the container on an empty directory
		return cmp.Or(a.stopApp(ctx, d.Project, d.ID, d, a.graceOf(d)), err)
	} else if err != nil {
		return err
	}
	if mountPoint := a.coveredHostPath(ctx, d); mountPoint != "" {
		a.cfg.Logger.Warn("restarting a container that has started before its disk was mounted; what it has written is hidden under the mount point",
			"project", d.Project, "service", d.Service, "mount_point", mountPoint)
		if err := a.stopApp(ctx, d.Project, d.ID, d, a.graceOf(d)); err != nil {
			return err
		}
	}
	all := a.recordsOf(s, d)
	records := slices.DeleteFunc(slices.Clone(all), func(r fsm.VolumeRecord) bool { return s.RestoresTo(s.Project(d.Project), r.Node, r.Name) })
	c, err := a.checkVolumes(ctx, d.Project, records)
	if err != nil {
		return err
	}
	if c.missing == nil {
		// Some volumes are about to be restored. Stop the container, because it must not use them during the restore.
		if len(records) < len(all) {
			return a.stopApp(ctx, d.Project, d.ID, d, a.graceOf(d))
		}
		if slices.ContainsFunc(records, func(r fsm.VolumeRecord) bool { return r.Missing != "" }) {
			return a.reportVolumes(ctx, d.Project, c)
		}
		return nil // do not report now, so that containers can start without a leader; sweepVolumes reports the IDs later
	}
	// Stop the container: the engine may have restarted it with a new, empty volume in place of the missing one.
	if err := a.stopApp(ctx, d.Project, d.ID, d, a.graceOf(d)); err != nil {
		return fmt.Errorf("failed to stop the container whose volume is missing: %w", err)
	}
	if err := a.reportVolumes(ctx, d.Project, c); err != nil {
		return err
	}
	return c.missing
}

func (a *Agent) checkHostPaths(d *fsm.Deployment) error {
	if a.cfg.Apps.CheckHostPaths == nil {
		return nil
	}
	return a.cfg.Apps.CheckHostPaths(d)
}

func (a *Agent) coveredHostPath(ctx context.Context, d *fsm.Deployment) string {
	if a.cfg.Apps.CoveredHostPath == nil {
		return ""
	}
	return a.cfg.Apps.CoveredHostPath(ctx, d)
}

// restoreVolumes restores pending backup data into the deployment's volumes. It returns an error if a volume that the
// deployment needs could not be restored.
func (a *Agent) restoreVolumes(ctx context.Context, d *fsm.Deployment) error {
	p := a.cfg.Replica.State().Project(d.Project)
	if a.cfg.Apps.PutBack == nil || len(d.Spec.Container.Volumes) == 0 {
		return nil
	}
	release, err := a.starts.Exclusive(ctx, "restore "+d.Project, nil) // services may share the volumes
	if err != nil {
		return err
	}
	defer release()
	if err := a.cfg.Apps.PutBack(ctx, d); err != nil {
		return fmt.Errorf("failed to restore the volumes of project %s from a backup: %w", d.Project, err)
	}
	if p == nil || len(p.Kept) == 0 || len(p.Volumes) == 0 {
		return nil
	}
	s := a.cfg.Replica.State()
	for _, v := range d.Spec.Container.Volumes {
		if p = s.Project(d.Project); p != nil && s.RestoresTo(p, a.cfg.Node, v.Name) {
			return errs.New(errs.Conflict, "volume %q of project %q cannot be restored on node %s, which already has a different volume with that name", v.Name, d.Project, a.cfg.Node).
				WithHint("save the files of that Docker volume, which may be newer than the backup, and then remove it; or drain the node: kontiki node drain %s", a.cfg.Node)
		}
	}
	return a.requireVolumes(ctx, d) // check again, because another node may have claimed the backup data first
}

// withoutVolume returns the status of a deployment's container if one of its volumes or host paths is missing, and nil otherwise.
// That status makes the leader order the repair that stops the container and records the loss.
func (a *Agent) withoutVolume(ctx context.Context, d *fsm.Deployment, c *inventory.Container) (*inventory.Container, error) {
	pathErr := a.checkHostPaths(d)
	if errs.CodeOf(pathErr) == errs.Conflict {
		e := errs.From(pathErr)
		return &inventory.Container{Name: c.Name, State: stateMissing, Health: fsm.HealthUnhealthy, Reason: e.Message + "; " + e.Hint}, nil
	}
	if mountPoint := a.coveredHostPath(ctx, d); mountPoint != "" {
		return &inventory.Container{Name: c.Name, State: stateMissing, Health: fsm.HealthUnhealthy,
			Reason: "the container has started before " + mountPoint + " was mounted; what it has written is hidden under that mount point"}, nil
	}
	records := a.recordsOf(a.cfg.Replica.State(), d)
	// For a running container, skip the volumes that have no recorded ID: their data may still be in an anonymous
	// volume that keepData has not converted yet.
	if c.State == "running" {
		records = slices.DeleteFunc(records, func(r fsm.VolumeRecord) bool { return r.ID == "" || r.Missing != "" })
	}
	check, err := a.checkVolumes(ctx, d.Project, records)
	if err != nil || check.missing == nil {
		return nil, cmp.Or(err, pathErr)
	}
	return &inventory.Container{Name: c.Name, State: stateMissing, Health: fsm.HealthUnhealthy, Reason: check.missing.Message}, nil
}

// sweepVolumes reports the IDs of this node's volumes that were recorded without an ID: new volumes, and existing
// volumes that were first recorded at Level8.
func (a *Agent) sweepVolumes(ctx context.Context, s *fsm.State) {
	if !s.Has(feature.VolumeRecords) || a.cfg.Apps.FindVolumes == nil {
		return
	}
	for d := range s.DeploymentsSince(a.identified) {
		a.identified = d.ModifyIndex
		if !d.Live() || !d.Serves(a.cfg.Node) || !d.HasVolumes() {
			continue
		}
		known := slices.DeleteFunc(a.recordsOf(s, d), func(r fsm.VolumeRecord) bool { return r.ID == "" && r.Missing == "" })
		if len(known) < len(d.Spec.Container.Volumes) {
			a.start(ctx, jobKey{kind: jobIdentify, id: d.ID}, func(ctx context.Context) {
				a.persist(ctx, "identify the volumes of project "+d.Project, func() error { return a.identifyVolumes(ctx, d) })
			})
		}
	}
}

func (a *Agent) identifyVolumes(ctx context.Context, d *fsm.Deployment) error {
	project := d.Project
	unlock, err := a.locks.Shared(ctx, project, a.drains)
	if err != nil {
		return err
	}
	defer unlock()
	release, err := a.starts.Exclusive(ctx, startLock(d), nil)
	if err != nil {
		return err
	}
	defer release()
	s := a.cfg.Replica.State()
	if d = s.Deployment(d.ID); d == nil || !d.Live() || !d.Serves(a.cfg.Node) {
		return nil
	}
	if err := a.keepData(ctx, d); err != nil {
		return err
	}
	records := a.recordsOf(s, d)
	// Also check the image volumes that have no record yet. ImageDescribe can add them after the deployment went live.
	for _, v := range d.Spec.Container.ImageData() {
		if !slices.ContainsFunc(records, func(r fsm.VolumeRecord) bool { return r.Name == v.Name }) {
			records = append(records, fsm.VolumeRecord{Name: v.Name, Node: a.cfg.Node})
		}
	}
	c, err := a.checkVolumes(ctx, project, records)
	if err != nil {
		return err
	}
	return a.reportVolumes(ctx, project, c)
}

// checkVolumeChange rejects a new deployment whose volume changes would leave the live deployment's data unused. If the
// change is allowed, it logs a notice.
func (a *Agent) checkVolumeChange(d *fsm.Deployment, log *stepLog) error {
	s := a.cfg.Replica.State()
	if d.Status != fsm.StatusRunning {
		return nil
	}
	if err := cmp.Or(s.CheckVolumeChange(d), s.CheckOtherServices(d), s.CheckRestoredDatabases(d)); err != nil {
		return err
	}
	if v, _, _ := s.SkippedBase(d); v != nil { // the restore could not replay all of the WAL
		log.warn(fsm.MetadataDatabaseWarning, fmt.Sprintf("the database may lack commits that were archived after snapshot %d. "+
			"Before you start the application, run the command that this prints: %s", v.Number, strings.TrimSpace("kontiki db status "+d.Project+" "+d.Service)))
	}
	var unmounted []string
	for _, r := range s.UnmountedVolumes(d) {
		unmounted = append(unmounted, strings.TrimSuffix(r.Name+" at "+r.Path, " at "))
	}
	if len(unmounted) > 0 {
		log.warn(fsm.MetadataVolumeWarning, "the deployment does not mount these volumes of the project, so it starts without their data: "+strings.Join(unmounted, ", ")+". Declare them and deploy again")
	}
	warnOfDeletedData(s, d, log)
	if active := s.Predecessor(d); active != nil && s.DataChange(active, d) != "" {
		log.line("info", fmt.Sprintf("%s: the data from deployment #%d still exists, but is not mounted in this deployment", s.DataChange(active, d), active.Number))
	}
	return nil
}

// warnOfDeletedData repeats the plan's warning of data in the trash, also for the volumes that the plan did not know.
func warnOfDeletedData(s *fsm.State, d *fsm.Deployment, log *stepLog) {
	uses := s.VolumeUses(s.Owner(d))
	text, restore := s.DescribeDeletedData(d.Project, uses, false)
	if deleted, _ := s.DescribeDeletedData(d.Project, uses, s.ClusterWide(d)); text == "" && deleted != "" { // the project's viewers must not see its entries
		text, restore = "the project starts without the data of a deleted project with its name, which is in the trash", "restore its entries by ID; list them with kontiki volume trash list "+d.Project
	} else {
		restore = "run " + restore
	}
	if text != "" && !d.Preview {
		log.warn(fsm.MetadataTrashWarning, fmt.Sprintf("%s; to use it instead, run kontiki stop %s, and then %s", text, d.Project, restore))
	}
}
