package fsm

import (
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Below feature.Recovery, a node claims backup data and restores it when it starts a container, and snapshots are recovered by
// ordinary restores. This file has that behavior.

// VolumesClaim assigns to a node the backed-up volume data that the node must restore before it starts the project's first
// container. Each node gets a different data set. The result is a KeptVolumes, with an empty digest if there is no data for
// the node.
type VolumesClaim struct {
	Project string `cbor:"project"`
	Node    string `cbor:"node"`
	// Fresh means that the node has no volumes of the project yet. If Fresh is false, the node gets only data that it
	// claimed earlier.
	Fresh bool `cbor:"fresh,omitempty"`
	// Volume limits the claim to a data set that contains this volume. Services keep different volumes on different
	// nodes, so one node may claim several sets.
	Volume string `cbor:"volume,omitempty" level:"8"`
}

// Kind implements Body.
func (VolumesClaim) Kind() Kind { return "volumes.claim" }

// VolumesBack reports that a node has restored its claimed data.
type VolumesBack struct {
	Project string `cbor:"project"`
	Node    string `cbor:"node"`
	Volume  string `cbor:"volume,omitempty" level:"8"` // the same value as in VolumesClaim
}

// Kind implements Body.
func (VolumesBack) Kind() Kind { return "volumes.back" }

func applyVolumesClaim(t *tx, _ Command, b VolumesClaim) (any, error) {
	p, err := t.withKept(b.Project)
	if err != nil {
		return nil, err
	}
	if t.state().Node(b.Node) == nil {
		return nil, notFound("node", b.Node)
	}
	if t.has(feature.Recovery) { // see RecoveryStart
		return KeptVolumes{}, nil
	}
	mine := slices.IndexFunc(p.Kept, func(k KeptVolumes) bool { return k.Node == b.Node && k.Contains(b.Volume) })
	if mine >= 0 {
		return p.Kept[mine], nil
	}
	free := slices.IndexFunc(p.Kept, func(k KeptVolumes) bool {
		return k.waits() && k.Contains(b.Volume) && (k.Node == "" || t.state().Node(k.Node) == nil)
	})
	if free < 0 || !b.Fresh {
		return KeptVolumes{}, nil
	}
	p.Kept[free].Node = b.Node
	put(t, tableProjects, p, &p.Indexes)
	return p.Kept[free], nil
}

func applyVolumesBack(t *tx, _ Command, b VolumesBack) (any, error) {
	p, err := t.withKept(b.Project)
	if err != nil {
		return nil, err
	}
	mine := slices.IndexFunc(p.Kept, func(k KeptVolumes) bool { return k.Node == b.Node && k.waits() && k.Contains(b.Volume) })
	if mine < 0 {
		return nil, errs.New(errs.StaleReport, "node %q has no volume data to restore for project %q", b.Node, b.Project)
	}
	restored := p.Kept[mine]
	p.Kept[mine].Done = true
	if !slices.ContainsFunc(p.Kept, KeptVolumes.waits) {
		p.Kept = nil
	}
	put(t, tableProjects, p, &p.Indexes)
	t.recordRestored(b.Project, restored)
	return nil, nil
}

// claimantWorksOn reports whether the node that has claimed the data is deploying or repairing its project.
func (s *State) claimantWorksOn(k KeptData) bool {
	for d := range s.DeploymentsIn(StatusRunning) {
		if d.Project == k.Project && slices.Contains(d.Targets, k.Node) {
			return true
		}
	}
	for r := range s.PendingRepairs(k.Node) {
		if r.Project == k.Project {
			return true
		}
	}
	return false
}

// offerBackup queues backup data for a node to claim, and has the nodes of the missing volumes try again.
func (t *tx) offerBackup(project string, k KeptVolumes, missing []VolumeRecord) error {
	s := t.state()
	if err := s.Project(project).checkNoRestore(); err != nil {
		return err
	}
	if s.staying(k.From) {
		k.Node = k.From
	}
	// A node claims only one data set, so the new set replaces earlier sets for the same node.
	p := *s.Project(project)
	p.Kept = append(slices.DeleteFunc(slices.Clone(p.Kept), func(o KeptVolumes) bool { return o.Done || o.From == k.From || k.Node != "" && o.Node == k.Node }), k)
	put(t, tableProjects, &p, &p.Indexes)
	t.retryPlacement(project, missing, "a volume is being restored from a backup")
	return nil
}

// RestoresTo reports whether backup data for the volume is waiting to be restored, and the node has claimed or can claim
// that data. From Level9 on, nodes claim nothing; see RecoveryStart.
func (s *State) RestoresTo(p *Project, node, name string) bool {
	return !s.Has(feature.Recovery) && slices.ContainsFunc(p.Kept, func(k KeptVolumes) bool {
		return k.waits() && slices.Contains(k.Names, name) && (k.Node == node || p.volume(name, node) < 0 && s.Node(k.Node) == nil)
	})
}

// recordRestored moves the records of volumes whose data was restored from a backup to the node that has the data now.
func (t *tx) recordRestored(project string, k KeptVolumes) {
	t.editVolumes(project, func(p *Project) {
		for _, name := range k.Names {
			var path string
			if i := p.volume(name, k.From); i >= 0 && p.Volumes[i].Missing != "" {
				path = p.Volumes[i].Path
				p.Volumes = slices.Delete(p.Volumes, i, i+1)
			}
			*p.record(name, k.Node) = VolumeRecord{Name: name, Node: k.Node, Path: path}
		}
	})
}

// backupBlocks reports whether queued backup data excludes restores, moves and failovers. From Level9 on it never does,
// because a Restore writes it.
func (s *State) backupBlocks(p *Project) bool { return len(p.Kept) > 0 && !s.Has(feature.Recovery) }

// NextRecovery returns the restore, without an ID, that recovers some of the project's missing volumes. ok is false if
// none can start now. From Level9 on, use PendingRecoveries.
func (s *State) NextRecovery(p *Project) (b RestoreStart, ok bool) {
	if len(p.Recoveries) == 0 || p.Restore.Active() || len(p.Kept) > 0 || s.checkNoDeployment(p) != nil {
		return b, false
	}
	for _, x := range p.Recoveries {
		v := s.VolumeSnapshot(p.Name, x.Snapshot)
		if v == nil || !v.Restorable() {
			continue
		}
		b, volumes := RestoreStart{Project: p.Name, Snapshot: v.Number}, v.Volumes
		if slices.ContainsFunc(v.Volumes, func(name string) bool { return !slices.Contains(p.Recoveries, Recovery{name, x.Node, x.Snapshot}) }) {
			b.Volume, volumes = x.Volume, []string{x.Volume}
		}
		// Never overwrite a volume that exists.
		plan := Restore{Volumes: volumes}
		if s.placeRestore(p, &plan, v, "") == nil && !slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool {
			return r.Node == plan.Node && r.Missing == "" && slices.Contains(volumes, r.Name)
		}) {
			return b, true
		}
	}
	return b, false
}
