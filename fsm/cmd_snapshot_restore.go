package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
)

// RestorePhase is a phase of a restore from a snapshot.
type RestorePhase string

// The phases of a restore, in order.
const (
	RestoreVerifying    RestorePhase = "verifying"    // the node fetches and checks the snapshot; services keep running
	RestoreStopping     RestorePhase = "stopping"     // the services that mount the volumes are being stopped
	RestoreSnapshotting RestorePhase = "snapshotting" // the current data is snapshotted
	RestoreWriting      RestorePhase = "writing"      // the data is replaced; retried until it succeeds
	RestoreComplete     RestorePhase = "complete"
	RestoreFailed       RestorePhase = "failed" // the data is unchanged
)

// Restore is a restore of a project's volumes from a snapshot.
type Restore struct {
	ID       string       `json:"id"` // also the ID of the deployment that restarts the stopped services
	Snapshot uint64       `json:"snapshot"`
	Volumes  []string     `json:"volumes"`
	From     string       `json:"from"` // the node on which the snapshot was created
	Node     string       `json:"node"` // the node whose volumes are written
	Phase    RestorePhase `json:"phase"`
	// Error is why the restore failed, why its last attempt failed, or why it could not start the services again.
	Error string `json:"error,omitempty"`
	// Incomplete is set while the volumes may be partly overwritten. The restore can then only be retried or replaced.
	Incomplete bool     `json:"incomplete,omitempty"`
	Previous   uint64   `json:"previous,omitempty"` // number of the snapshot taken of the data before it was overwritten
	Services   []string `json:"services,omitempty"` // the services that were stopped for the restore
	Started    bool     `json:"started,omitempty"`  // the deployment that restarts Services has been created
	CreatedAt  Time     `json:"created_at"`
}

// Active reports whether the restore is in progress. r may be nil.
func (r *Restore) Active() bool {
	return r != nil && r.Phase != RestoreComplete && r.Phase != RestoreFailed
}

// CheckRestore returns an error if a container of the deployment may not start on the node, because one of its volumes is
// being restored from a snapshot.
func (s *State) CheckRestore(d *Deployment, node string) error {
	p := s.Project(d.Project)
	if p == nil || !p.Restore.Active() {
		return nil
	}
	if r := p.Restore; (r.Incomplete || r.Phase != RestoreVerifying) && r.Node == node && slices.ContainsFunc(r.Volumes, d.mounts) {
		return p.checkNoRestore()
	}
	return nil
}

func (r *Restore) uses(snapshot uint64) bool {
	return r.Active() && (r.Snapshot == snapshot || r.Previous == snapshot)
}

func (p *Project) checkNoRestore() error {
	if !p.Restore.Active() {
		return nil
	}
	return errs.New(errs.Conflict, "the volumes of project %q are being restored from snapshot %d", p.Name, p.Restore.Snapshot).
		WithHint("wait for the restore to finish; see its progress with: kontiki volume snapshots %s", p.Name)
}

// RestoreStart starts a restore from a snapshot.
type RestoreStart struct {
	ID       string `cbor:"id"` // ULID, chosen by the proposer
	Project  string `cbor:"project"`
	Snapshot uint64 `cbor:"snapshot"`
	Volume   string `cbor:"volume,omitempty"` // "" for all volumes in the snapshot
	To       string `cbor:"to,omitempty"`     // node to restore to if the volumes' node was removed; "" chooses one
}

// Kind implements Body.
func (RestoreStart) Kind() Kind { return "snapshot.restore" }

// RestoreReport reports that a node has finished a phase of a restore, or has failed at it.
type RestoreReport struct {
	Project string       `cbor:"project"`
	ID      string       `cbor:"id"`
	Phase   RestorePhase `cbor:"phase"`
	// Existing lists, for RestoreStopping, the volumes that exist on the node and have to be snapshotted.
	Existing []string `cbor:"existing,omitempty"`
	Error    string   `cbor:"error,omitempty"`
}

// Kind implements Body.
func (RestoreReport) Kind() Kind { return "snapshot.restore_report" }

func init() {
	registerAt(Level8, true, applyRestoreStart, func(b RestoreStart) string { return b.Project })
	registerAt(Level8, false, applyRestoreReport, func(b RestoreReport) string { return b.Project })
}

func applyRestoreStart(t *tx, _ Command, b RestoreStart) (any, error) {
	s := t.state()
	v, err := s.FindSnapshot(b.Project, b.Snapshot)
	if err = cmp.Or(err, checkNewID(s, b.ID)); err != nil {
		return nil, err
	}
	p := s.Project(b.Project)
	r := Restore{ID: b.ID, Snapshot: v.Number, Volumes: v.Volumes, From: v.Node, Phase: RestoreVerifying, CreatedAt: t.now}
	switch {
	case len(v.Copies) == 0:
		return nil, errs.New(errs.Conflict, "snapshot %d cannot be restored: no node has a complete copy", v.Number).WithHint("choose another one: kontiki volume snapshots %s", p.Name)
	case len(p.Kept) > 0:
		return nil, errs.New(errs.Conflict, "the volumes of project %q are being restored from a backup", p.Name).WithHint("follow the progress with: kontiki volume list %s", p.Name)
	case b.Volume == "":
	case !slices.Contains(v.Volumes, b.Volume):
		return nil, invalid("volume", "snapshot %d does not contain volume %q", v.Number, clip(b.Volume)).WithHint("specify one of: %s", strings.Join(v.Volumes, ", "))
	default:
		r.Volumes = []string{b.Volume}
	}
	live, err := s.operable(p)
	if err != nil {
		return nil, err
	}
	if r.Node, err = s.restoreTarget(p, v, r.Volumes, b.To); err != nil {
		return nil, err
	}
	for w := range s.WorkloadsOf(p.Name) {
		if w.Status == StatusPreview && w.Live() && w.Serves(r.Node) && slices.ContainsFunc(r.Volumes, w.mounts) {
			return nil, errs.New(errs.Conflict, "preview #%d uses the volumes of project %q", w.Number, p.Name).
				WithHint("deploy the project without overlap: true, which removes such previews, and try again")
		}
	}
	if old := p.Restore; old.Active() { // a restore that keeps failing can be replaced by one that overwrites the same volumes
		if old.Error == "" || old.Node != r.Node || slices.ContainsFunc(old.Volumes, func(n string) bool { return !slices.Contains(r.Volumes, n) }) {
			return nil, p.checkNoRestore()
		}
		// Reject additional volumes. The snapshot taken before the first restore does not include them, so their data
		// would be lost.
		if len(r.Volumes) != len(old.Volumes) {
			return nil, invalid("volume", "an earlier restore of %s has not finished", strings.Join(old.Volumes, ", ")).WithHint("restore the same volumes first")
		}
		r.Incomplete, r.Previous, r.Services = old.Incomplete, old.Previous, old.Services
	} else if old != nil && old.Error == nodeRemoved { // its services are still stopped, unless a deployment has removed them
		for _, name := range old.Services {
			if slices.Contains(live.serviceNames(), name) {
				r.Services = with(r.Services, name)
			}
		}
	}
	t.putRestore(p.Name, r)
	return nil, nil
}

// restoreTarget returns the node on which to restore the given volumes of a snapshot. Volumes move to another node only
// if their own was removed from the cluster, so that two nodes never run with the same volume.
func (s *State) restoreTarget(p *Project, v *VolumeSnapshot, volumes []string, to string) (string, error) {
	var nodes []string // the nodes that have the volumes, according to the state
	for _, r := range p.Volumes {
		if slices.Contains(volumes, r.Name) && (r.Node == v.Node || p.volume(r.Name, v.Node) < 0) {
			nodes = with(nodes, r.Node)
		}
	}
	if len(nodes) != 1 {
		return "", errs.New(errs.Conflict, "the volumes of snapshot %d are on several nodes, or on none", v.Number).
			WithHint("select one with --volume; see kontiki volume list %s", p.Name)
	}
	if node := nodes[0]; s.Node(node) != nil {
		if to != "" && to != node {
			return "", invalid("to", "the volumes are assigned to node %s, which is still in the cluster", node).WithHint("restore them on that node, or remove the node first: kontiki peers remove %s", node)
		}
		return node, s.checkReady(node)
	}
	candidates := []string{to}
	if to == "" {
		candidates = slices.Clone(v.Copies)
		for n := range s.Nodes() {
			candidates = append(candidates, n.ID)
		}
	}
	// Prefer the nodes that have the snapshot's other volumes, because a service may mount several of them together.
	for _, r := range p.Volumes {
		if to == "" && slices.Contains(v.Volumes, r.Name) && !slices.Contains(volumes, r.Name) {
			candidates = slices.Insert(candidates, 0, r.Node)
		}
	}
	for _, id := range candidates {
		n := s.Node(id)
		cannotRun := func(w *Deployment) bool { return slices.ContainsFunc(volumes, w.mounts) && !n.Runs(w) }
		if n != nil && n.State == NodeReady && n.Drain == "" && n.HasDocker() && !slices.ContainsFunc(s.ActiveWorkloads(p), cannotRun) &&
			!slices.ContainsFunc(volumes, func(name string) bool { return p.volume(name, id) >= 0 }) {
			return id, nil
		}
	}
	return "", errs.New(errs.Conflict, "no suitable node for the volumes of snapshot %d", v.Number).WithField("to").
		WithHint("the node must be ready, be able to run the images, not be drained, and have no volume with the same name")
}

func (t *tx) putRestore(project string, r Restore) {
	p := *t.state().Project(project)
	p.Restore = &r
	put(t, tableProjects, &p, &p.Indexes)
}

func applyRestoreReport(t *tx, cmd Command, b RestoreReport) (any, error) {
	s := t.state()
	p := s.Project(b.Project)
	if p == nil || !p.Restore.Active() || p.Restore.ID != b.ID || p.Restore.Phase != b.Phase {
		return nil, errs.New(errs.StaleReport, "the restore of project %q is not in phase %q", clip(b.Project), clip(string(b.Phase)))
	}
	r := *p.Restore
	if len(b.Error) > MaxSnapshotError || !Printable(b.Error) || len(b.Existing) > len(r.Volumes) ||
		slices.ContainsFunc(b.Existing, func(n string) bool { return !slices.Contains(r.Volumes, n) }) {
		return nil, errs.New(errs.BadCommand, "the restore report is not valid")
	}
	r.Error = b.Error
	switch {
	case r.Error != "" && r.Incomplete:
	case r.Error != "":
		r.Phase = RestoreFailed
	case r.Phase == RestoreVerifying:
		r.Phase = RestoreStopping
		for _, w := range s.ActiveWorkloads(p) {
			if !w.Stopped && !w.OneShot && slices.ContainsFunc(r.Volumes, w.mounts) {
				r.Services = with(r.Services, w.Service)
			}
		}
		if len(r.Services) > 0 {
			if _, err := applyProjectStop(t, cmd, ProjectStop{Project: p.Name, Services: r.Services}); err != nil {
				return nil, err
			}
		}
	case r.Phase == RestoreStopping && len(b.Existing) > 0 && !r.Incomplete:
		r.Phase, r.Previous = RestoreSnapshotting, t.addSnapshot(VolumeSnapshot{Project: p.Name, Node: r.Node, Volumes: b.Existing, Trigger: SnapshotRestore, MaxPause: maxSnapshotPause})
	case r.Phase == RestoreSnapshotting && s.VolumeSnapshot(p.Name, r.Previous).Status != SnapshotComplete:
		r.Phase, r.Error = RestoreFailed, "cannot snapshot the current data: "+s.VolumeSnapshot(p.Name, r.Previous).Error
	case r.Phase != RestoreWriting:
		r.Phase, r.Incomplete = RestoreWriting, true
	default:
		r.Phase, r.Incomplete = RestoreComplete, false
		t.recordRestore(p.Name, r)
	}
	t.putRestore(p.Name, r)
	if !r.Active() && len(r.Services) > 0 {
		_, err := t.operate(cmd, OperationStart, ProjectConfigure{ID: r.ID, Project: p.Name, Services: NamedServices(r.Services)})
		if r.Started = t.state().Deployment(r.ID) != nil; err != nil {
			r.Error = strings.TrimPrefix(r.Error+"; the services were not started again: "+errs.From(err).Message, "; ")
		}
		t.putRestore(p.Name, r)
	}
	return nil, nil
}

// recordRestore records that the restored volumes are on the restore's node and are no longer missing.
func (t *tx) recordRestore(project string, r Restore) {
	t.editVolumes(project, func(p *Project) {
		for _, name := range r.Volumes {
			i := p.volume(name, r.Node)
			if i < 0 {
				i = p.volume(name, r.From)
			}
			if i < 0 {
				i = slices.IndexFunc(p.Volumes, func(x VolumeRecord) bool { return x.Name == name && x.Missing != "" })
			}
			var path string
			if i >= 0 {
				path = p.Volumes[i].Path
				p.Volumes = slices.Delete(p.Volumes, i, i+1)
			}
			p.record(name, r.Node).Path = path
		}
	})
}
