package fsm

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/internal/base/feature"
)

// This file converts the state when the cluster reaches a new level.

// migrate stores the cluster with its new level, and converts what the levels up to before have stored.
func (t *tx) migrate(c *Cluster, before Level) {
	t.migratePhases(c, before)
	put(t, tableCluster, c, &c.Indexes)
	if !before.Has(feature.VolumeRecords) {
		t.adoptVolumes()
	}
	if !before.Has(feature.ExplicitOverlap) {
		for _, p := range collect(t.state().Projects("")) {
			t.queueBackup(p.Name)
		}
	}
	if !before.Has(feature.Lineage) && c.Level.Has(feature.Lineage) {
		t.adoptLineages()
		t.adoptRenumbered()
		for _, p := range collect(t.state().Projects("")) {
			t.dropInferredOverlap(p.Name)
			t.abandonRestorePlacements(p)
			t.adoptWriters(p)
			t.adoptOriginals(p.Name)
			t.snapshotForFailover(p.Name)
		}
	}
}

// abandonRestorePlacements abandons the repairs with which a node would have restored backup data while it starts a container. From Level9
// on, the leader restores that data first, perhaps on another node, and such a repair would start a second replica without it.
func (t *tx) abandonRestorePlacements(p *Project) {
	if len(p.Kept) == 0 {
		return
	}
	for _, r := range collect(t.state().Repairs()) {
		d := t.state().Deployment(r.Deployment)
		if r.Project != p.Name || r.Kind != RepairPlace || r.State != StepPending || d == nil || d.Serves(r.Node) {
			continue
		}
		if slices.ContainsFunc(p.Kept, func(k KeptVolumes) bool { return k.waits() && slices.ContainsFunc(k.Names, d.mounts) }) {
			abandoned := *r
			abandoned.State, abandoned.FinishedAt, abandoned.Message = StepAbandoned, t.now, "the volumes are restored first"
			put(t, tableRepairs, &abandoned, &abandoned.Indexes)
		}
	}
}

// migratePhases prepares the state for the phases that the new level adds. The new phases get their default deadlines.
// Phases that nodes completed early are repeated, because those nodes skipped the new phases.
func (t *tx) migratePhases(c *Cluster, before Level) {
	if len(c.Level.Phases()) == len(before.Phases()) {
		return
	}
	all := deadlines(before, c.Level)
	maps.Copy(all, c.Settings.Deadlines)
	c.Settings.Deadlines = all
	for _, d := range collect(t.state().DeploymentsIn(StatusRunning)) {
		d = d.clone()
		for i := range d.Steps {
			d.Steps[i].Through = ""
		}
		put(t, tableDeployments, d, &d.Indexes)
	}
}

// adoptVolumes records the volumes that exist when the cluster reaches Level8.
func (t *tx) adoptVolumes() {
	s := t.state()
	for _, old := range collect(s.Projects("")) {
		t.editVolumes(old.Name, func(p *Project) {
			p.Volumes = slices.DeleteFunc(s.inferVolumes(old), func(r VolumeRecord) bool { return !s.staying(r.Node) })
			// A restore from a backup is in progress. Mark its volumes as missing until their data is written.
			for _, k := range old.Kept {
				for _, name := range k.Names {
					if k.waits() && s.Node(k.From) == nil {
						r := p.record(name, k.From)
						r.Missing, r.MissingAt = nodeRemoved, t.now
					}
				}
			}
		})
	}
}

// adoptLineages derives the lineages when the cluster reaches Level9. Only a project's last restore and last failover are known.
// Of earlier restores, the snapshots of the data that they replaced remain.
func (t *tx) adoptLineages() {
	for _, v := range t.state().VolumeSnapshots("") {
		p, discarded := t.state().Project(v.Project), []string(nil)
		r, f := p.Restore, p.Failover
		done := r != nil && r.Phase == RestoreComplete && r.Move == nil && r.Preview == 0
		for _, name := range v.Volumes {
			restored := done && slices.Contains(r.Volumes, name) &&
				(v.Node == cmp.Or(r.Owner, r.Node) || v.Node == r.From && r.Source == "" && t.state().Node(r.From) == nil && p.volume(name, r.From) < 0)
			switch {
			case done && r.Source == "" && v.Number == r.Snapshot:
			case v.Trigger == SnapshotRestore && (r == nil || done || v.Number != r.Previous),
				restored && (v.Number < r.Previous || v.CreatedAt < r.CreatedAt) && (r.Source != "" || v.Number > r.Snapshot),
				f != nil && f.Phase == FailoverComplete && slices.Contains(f.Volumes, name) && v.Node == f.From && v.Number > f.Snapshot && v.CreatedAt < f.FinishedAt:
				discarded = with(discarded, name)
			}
		}
		t.putLineage(v, discarded, v.Forked)
	}
}

// adoptRenumbered sets VolumeSnapshot.Renumbered when the cluster reaches Level9.
func (t *tx) adoptRenumbered() {
	for _, p := range collect(t.state().Projects("")) {
		for _, old := range OutOfOrder(t.state().VolumeSnapshots(p.Name), t.now) {
			v := *old
			v.Renumbered = true
			put(t, tableVolumeSnapshots, &v, &v.Indexes)
		}
	}
}

// OutOfOrder returns those of a project's snapshots that were created before one with a lower number. Below Level9, nothing else
// shows that an import has renumbered them. snapshots must be in the order of their numbers. Dates ahead of now are ignored.
func OutOfOrder(snapshots []*VolumeSnapshot, now Time) (out []*VolumeSnapshot) {
	var newest Time
	for _, v := range snapshots {
		if v.CreatedAt.Ahead(now) {
			continue
		}
		if newest = max(newest, v.CreatedAt); v.CreatedAt < newest {
			out = append(out, v)
		}
	}
	return out
}

// adoptOriginals marks the volumes of added replicas when the cluster reaches Level9. The last deployment with one replica had the original
// data. If it has been pruned, or its volume has moved, all copies count as originals.
func (t *tx) adoptOriginals(project string) {
	seen := map[string]bool{}
	for _, w := range collect(t.state().WorkloadsOf(project)) {
		if w.Status != StatusActive && w.Status != StatusSuperseded || w.Spec.Replicas != 1 || w.IsChild() {
			continue
		}
		nodes := w.nodes()
		if len(nodes) == 0 {
			nodes = w.Targets
		}
		for _, v := range w.Spec.Container.Volumes {
			if !seen[v.Name] && len(nodes) == 1 && t.state().Project(project).keptVolume(v.Name, nodes[0]) {
				t.editVolumes(project, func(p *Project) { t.markAdded(p, w, nil, v.Name, nodes[0]) })
			}
			seen[v.Name] = true
		}
	}
}

// keptVolume reports whether a node has always had the volume. After a move, it may have another replica's.
func (p *Project) keptVolume(name, node string) bool {
	return p.volume(name, node) >= 0 && p.VolumeGeneration(name, node) == 0
}

// adoptWriters records a project's running databases as the writers of their volumes when the cluster reaches Level9. A stopped one
// is recorded when it starts, because its data may have been restored from a snapshot of another image. An unused volume gets the
// database that had it last.
func (t *tx) adoptWriters(project *Project) {
	for _, r := range project.Volumes {
		w := t.state().FormerUser(project, r.Name)
		if w == nil || w.Stopped || project.Restore != nil && slices.Contains(project.Restore.Targets(), r.Name) {
			continue
		}
		for _, v := range w.createdVolumes() {
			if v.Name == r.Name && w.RunsDatabase() {
				t.editVolumes(project.Name, func(p *Project) { t.recordWriter(p, w, v) })
			}
		}
	}
	for _, db := range t.state().Databases(project) {
		if w := db.Workload; !w.Stopped {
			t.editVolumes(project.Name, func(p *Project) {
				for _, v := range w.createdVolumes() {
					t.recordWriter(p, w, v)
				}
			})
		}
	}
}

// snapshotForFailover requests the snapshots that a failover requires from Level9 on: if the data in all others has been replaced, or,
// for an automatic failover, if the project has run a migration since.
func (t *tx) snapshotForFailover(project string) {
	s := t.state()
	p, nodes, err := s.snapshotNodes(project)
	if err != nil {
		return
	}
	for _, node := range nodes {
		c := s.ChooseSnapshot(SnapshotQuery{Project: project, Node: node, Volumes: s.SnapshotVolumes(p, node)})
		if c.Snapshot == nil && slices.ContainsFunc(c.Skipped, func(x SkippedSnapshot) bool { return x.Reason == skippedDiscarded }) {
			t.snapshotAfter(project, node, SnapshotPostRestore)
		} else if s.FailoverPolicy(p).MaxLoss != 0 && s.PlanFailover(p, node, "", 0).Migration != 0 {
			t.snapshotAfter(project, node, SnapshotPostMigration)
		}
	}
}

// dropInferredOverlap makes a project's stored services exclusive if their compose file may not have asked for overlap.
// Builders below Level9 also allowed overlap if other services wrote to the same volumes, and did not record why. A
// service that does set start-first gets it back with its next deployment.
func (t *tx) dropInferredOverlap(project string) {
	s := t.state()
	inferred, scaled := map[string]bool{}, map[string]bool{}
	for d := range s.DeploymentsOf(project, 0) {
		workloads := s.Workloads(d)
		for _, w := range workloads {
			inferred[w.ID] = inferred[w.ID] || w.mayHaveInferredOverlap(workloads)
			if w.IsChild() && len(d.Member(w.Service).Replicas) > 0 && (d.Status == StatusActive || d.Status == StatusRunning) {
				scaled[w.ID] = true
			}
		}
	}
	for _, w := range collect(s.WorkloadsOf(project)) {
		if !inferred[w.ID] || scaled[w.ID] {
			continue
		}
		w = w.clone()
		w.Spec.Container.Overlap = false
		if !w.Edited() {
			w.Input = "exclusive." + w.Input // the spec no longer matches the builder's input
		}
		put(t, tableDeployments, w, &w.Indexes)
	}
}

// mayHaveInferredOverlap reports whether d is a single-replica service of a compose file that allows overlap, and other
// long-running services in peers write to every volume that d writes to. An update may have added volumes, so one such
// volume is enough for an edited service.
func (d *Deployment) mayHaveInferredOverlap(peers []*Deployment) bool {
	c := d.Spec.Container
	if !d.IsChild() || !c.Overlap || d.OverlapRequested || d.OneShot || d.Scale > 1 || d.Spec.Replicas == ReplicasAll || d.Spec.Build.Auto {
		return false
	}
	written := slices.DeleteFunc(c.NamedVolumes(), func(v Volume) bool { return v.ReadOnly })
	unshared := slices.DeleteFunc(slices.Clone(written), func(v Volume) bool {
		return slices.ContainsFunc(peers, func(peer *Deployment) bool {
			return peer.Service != d.Service && !peer.OneShot &&
				slices.ContainsFunc(peer.Spec.Container.Volumes, func(o Volume) bool { return o.Name == v.Name && !o.ReadOnly })
		})
	})
	return len(unshared) < len(written) && (len(unshared) == 0 || d.Edited())
}
