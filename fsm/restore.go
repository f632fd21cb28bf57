package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// RestorePhase is a phase of a restore.
type RestorePhase string

// The phases of a restore, in order.
const (
	RestoreVerifying    RestorePhase = "verifying"    // the node fetches, checks and stages the data; services keep running
	RestoreStopping     RestorePhase = "stopping"     // the services that mount the volumes are being stopped
	RestoreSnapshotting RestorePhase = "snapshotting" // the current data is snapshotted
	RestoreWriting      RestorePhase = "writing"      // the volumes switch to the staged data; retried until it succeeds
	RestoreComplete     RestorePhase = "complete"
	RestoreFailed       RestorePhase = "failed"   // the data is unchanged
	RestoreCanceled     RestorePhase = "canceled" // the data is unchanged, except perhaps a preview's
)

// Restore replaces the data of a project's volumes with a snapshot, backup data or an imported archive.
type Restore struct {
	ID       string `json:"id"`       // also the ID of the deployment that restarts the stopped services
	Snapshot uint64 `json:"snapshot"` // 0 for an import or backup data
	// Source is the project that has the snapshot, if that is another project.
	Source string `json:"source,omitempty"`
	// Root is the digest of the data's root. For an import, the node From stores that data until the restore ends.
	Root    string   `json:"root,omitempty"`
	Volumes []string `json:"volumes"`
	// Preview is the number of the preview whose copies of Volumes are written, or 0 for the project's own volumes.
	Preview uint64 `json:"preview,omitempty"`
	From    string `json:"from"` // the node on which the snapshot was created, or that received the archive
	Node    string `json:"node"` // the node whose volumes are written
	// Owner is the member that has the volumes until the restore completes, if that is not Node.
	Owner string       `json:"owner,omitempty"`
	Phase RestorePhase `json:"phase"`
	// Error is why the restore failed, why its last attempt failed, or why it could not start the services again.
	Error string `json:"error,omitempty"`
	// Incomplete is set while some of the volumes may have been switched. The restore can then only be retried or replaced.
	Incomplete bool     `json:"incomplete,omitempty"`
	Previous   uint64   `json:"previous,omitempty"` // number of the snapshot taken of the data before it was replaced
	Services   []string `json:"services,omitempty"` // the services that were stopped for the restore
	Started    bool     `json:"started,omitempty"`  // the deployment that restarts Services has been created
	CreatedAt  Time     `json:"created_at"`
	// Recovery is set for the automatic restore of missing volumes. It stops no service, because none can run without them.
	// From is then the node on which they are missing.
	Recovery bool `json:"recovery,omitempty" level:"9,optional"`
	// Backup is set if the data is the entry of Project.Kept whose digest is Root.
	Backup bool `json:"backup,omitempty" level:"9,optional"`
	// Replays lists the databases that a recovery rolls forward from its snapshot. It has their results once the data is staged.
	Replays []Replay `json:"replays,omitempty" level:"9,optional"`
	// SetAside is why the replaced data could not be snapshotted. That data is kept as stale volumes instead.
	SetAside string `json:"set_aside,omitempty" level:"9,optional"`
	// Substitute is set if Previous has only what was in the place of missing volumes. Restoring it does not undo the restore.
	Substitute bool `json:"substitute,omitempty" level:"9,optional"`
	// WrittenBy is VolumeImport.WrittenBy.
	WrittenBy VolumeWriter `json:"-" cbor:"written_by,omitzero" level:"9,optional"`
	// LeftStopped has the services that earlier restores had stopped, and that this one does not start; see awaitedStarts.
	LeftStopped map[string]string `json:"-" cbor:"left_stopped,omitempty" level:"9,optional"`
	// Move is set if this is a move, which has its own phases and commands.
	Move *Move `json:"move,omitempty"`
}

// Active reports whether the restore is in progress. r may be nil.
func (r *Restore) Active() bool {
	return r != nil && r.Phase != RestoreComplete && r.Phase != RestoreFailed && r.Phase != RestoreCanceled
}

// Cancelable reports whether the restore, which must be in progress, has not begun to replace the current data.
func (r *Restore) Cancelable() bool { return !r.Incomplete || r.Owner != "" }

// Worker returns the node that performs the current phase.
func (r *Restore) Worker() string {
	if r.Phase == RestoreStopping || r.Phase == RestoreSnapshotting {
		return cmp.Or(r.Owner, r.Node)
	}
	return r.Node
}

// Targets returns the name of the volume that each of r.Volumes is written to.
func (r *Restore) Targets() []string {
	if r.Preview == 0 {
		return r.Volumes
	}
	var names []string
	for _, name := range r.Volumes {
		names = append(names, previewVolumeName(r.Preview, name))
	}
	return names
}

// Origin describes where the data comes from, such as "snapshot 12".
func (r *Restore) Origin() string {
	switch {
	case r.Move != nil:
		return "node " + r.From
	case r.Backup:
		return "a backup"
	case r.Snapshot == 0:
		return "an archive"
	case r.Source != "":
		return fmt.Sprintf("snapshot %d of project %s", r.Snapshot, r.Source)
	}
	return fmt.Sprintf("snapshot %d", r.Snapshot)
}

// RestoreData returns the snapshot that the project's restore reads. For an import, that is not a snapshot in the state.
func (s *State) RestoreData(p *Project) (*VolumeSnapshot, error) {
	r := p.Restore
	if r.Snapshot == 0 {
		return &VolumeSnapshot{Project: p.Name, Node: r.From, Volumes: r.Volumes, Status: SnapshotComplete, Root: r.Root, Copies: []string{r.From}}, nil
	}
	// Compare the root, because the other project may have been replaced by one with the same name.
	if v := s.VolumeSnapshot(cmp.Or(r.Source, p.Name), r.Snapshot); v != nil && (r.Source == "" || v.Root == r.Root) {
		return v, nil
	}
	return nil, errs.New(errs.NotFound, "%s has been deleted", r.Origin()).WithHint("choose another snapshot")
}

// RestoreWorkloads returns the workloads that mount the volumes that a restore writes.
func (s *State) RestoreWorkloads(p *Project, r *Restore) []*Deployment {
	if r.Preview == 0 {
		return s.volumeUsers(p, r.Volumes)
	}
	return slices.DeleteFunc(collect(s.WorkloadsOf(p.Name)), func(w *Deployment) bool { return !w.Live() || !w.mountsAny(r.Targets()) })
}

// CheckRestore returns an error if a container of the deployment may not start on the node, because one of its volumes is
// being restored.
func (s *State) CheckRestore(d *Deployment, node string) error {
	p := s.Project(d.Project)
	if p == nil || !p.Restore.Active() {
		return nil
	}
	r := p.Restore
	if (r.moveHasStopped() || r.Move == nil && (r.Incomplete || r.Phase != RestoreVerifying)) && (r.Node == node || r.Owner == node || r.Preview != 0) && d.mountsAny(r.Targets()) {
		return p.checkNoRestore()
	}
	return nil
}

// uses reports whether the restore needs a snapshot of its own project.
func (r *Restore) uses(snapshot uint64) bool {
	return r.Active() && (r.Source == "" && r.Snapshot == snapshot || r.Previous == snapshot)
}

// RestoredAfter reports whether a restore has replaced the data of the database w since w was created.
func (p *Project) RestoredAfter(w *Deployment) bool {
	return slices.ContainsFunc(w.Spec.Container.Volumes, func(v Volume) bool {
		restored := func(r VolumeRecord) bool { return r.Name == v.Name && r.RestoredAt != 0 && r.RestoredAt >= w.CreatedAt }
		return slices.ContainsFunc(p.Volumes, restored) && (w.Source.Image == nil || w.holdsDatabase(v))
	})
}

// noteRestored records when the data of a completed restore was requested.
func (t *tx) noteRestored(project string, r Restore) {
	if !t.has(feature.ReplacedData) {
		return
	}
	t.editVolumes(project, func(p *Project) {
		for _, name := range r.Volumes {
			if i := p.volume(name, r.Node); i >= 0 {
				p.Volumes[i].RestoredAt = r.CreatedAt
			}
		}
	})
}

// Replaces reports whether the restore, which may be nil, is in progress and will replace the data of a volume of w.
func (r *Restore) Replaces(w *Deployment) bool {
	return r.Active() && r.Move == nil && w.mountsAny(r.Targets())
}

// isSource reports whether another project's restore or a recovery to a point in time reads a snapshot.
func (s *State) isSource(v *VolumeSnapshot) bool { return s.recoversFrom(v) || s.restoredElsewhere(v) }

// restoredElsewhere reports whether another project is being restored from a snapshot.
func (s *State) restoredElsewhere(v *VolumeSnapshot) bool {
	for p := range s.Projects("") {
		if r := p.Restore; r.Active() && r.Source == v.Project && r.Snapshot == v.Number {
			return s.Has(feature.Recovery)
		}
	}
	return false
}

func (p *Project) checkNoRestore() error {
	if !p.Restore.Active() {
		return nil
	}
	if p.Restore.Moving() {
		return p.movingError()
	}
	return errs.New(errs.Conflict, "the volumes of project %q are being restored from %s", p.Name, p.Restore.Origin()).
		WithHint("wait for the restore to finish; see its progress with: kontiki volume snapshots %s", p.Name)
}

func (t *tx) putRestore(project string, r Restore) {
	p := *t.state().Project(project)
	if t.has(feature.Recovery) {
		r.LeftStopped = t.state().carryStopped(&p, r)
	}
	p.Restore = &r
	put(t, tableProjects, &p, &p.Indexes)
}

// forgetRestoreNode updates the restores that involve a node that is being removed.
func (t *tx) forgetRestoreNode(node string) {
	for _, p := range collect(t.state().Projects("")) {
		if !p.Restore.Active() {
			continue
		}
		switch r := *p.Restore; node {
		case r.Owner:
			r.Owner = ""
			t.putRestore(p.Name, r)
		case r.Node:
			t.failRestoreOnRemovedNode(p)
		}
	}
}

// failRestoreOnRemovedNode ends a restore whose node is being removed. Its services stay stopped, unless another node has their data.
func (t *tx) failRestoreOnRemovedNode(p *Project) {
	r, other := *p.Restore, t.state().unchangedCopy(p)
	r.Phase, r.Error, r.Incomplete = RestoreFailed, nodeRemoved, false
	if t.putRestore(p.Name, r); other != "" {
		t.endRestore(Command{Actor: NodeActor(other)}, p.Name, r)
	}
}

// failStalledRestores ends the restores on lost nodes whose services can run without that node. They would otherwise stay stopped, or
// accept writes that the restore replaces whenever the node returns. The leader starts an automatic recovery again, on any suitable node.
func (t *tx) failStalledRestores() {
	for _, p := range collect(t.state().Projects("")) {
		r := p.Restore
		if !t.has(feature.Recovery) || !r.Active() || r.Moving() || !t.state().lost(r.Node) {
			continue
		}
		if other := t.state().unchangedCopy(p); r.Recovery || t.state().isReady(other) {
			t.abortRestore(Command{Actor: NodeActor(other)}, p, RestoreFailed, "node "+r.Node+" is unreachable")
		}
	}
}

// unchangedCopy returns a node on which the services of the project's restore can continue with their current data, or "". That is the
// volumes' owner, or a standby of a replicated database that can be promoted.
func (s *State) unchangedCopy(p *Project) string {
	r := p.Restore
	if r.Owner != "" || r.Incomplete || r.Preview != 0 || len(r.Volumes) != 1 {
		return r.Owner
	}
	if g := s.GroupOfVolume(p.Name, r.Volumes[0]); g != nil {
		standbys := slices.DeleteFunc(s.Copies(g), func(m DatabaseMember) bool { return m.Node == r.Node || !s.isReady(m.Node) })
		if len(standbys) == DatabaseGroupSize-1 {
			return standbys[0].Node
		}
	}
	return ""
}
