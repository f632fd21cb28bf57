package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// SnapshotCreate requests a snapshot of a project's volumes on each node that has some. Its result is a SnapshotsCreated.
type SnapshotCreate struct {
	Project  string `cbor:"project"`
	MaxPause Millis `cbor:"max_pause,omitempty"`        // 0 for the project's setting
	NoHook   bool   `cbor:"no_hook,omitempty"`          // pause all services instead of running the project's hook
	Volume   string `cbor:"volume,omitempty" level:"9"` // take a snapshot only on the node of this volume, and of it alone if it is unused
}

// Kind implements Body.
func (SnapshotCreate) Kind() Kind { return "snapshot.create" }

// SnapshotOrder is a node's request for automatic snapshots: a scheduled one on Node, or those before Deployment. It reuses
// equivalent snapshots, but replaces a deployment's failed snapshot that has a hook with one that has none. Its result is a SnapshotsCreated.
type SnapshotOrder struct {
	Project    string `cbor:"project"`
	Node       string `cbor:"node,omitempty"`
	Deployment string `cbor:"deployment,omitempty"`
}

// Kind implements Body.
func (SnapshotOrder) Kind() Kind { return "snapshot.order" }

// SnapshotsCreated lists requested snapshots.
type SnapshotsCreated struct {
	Numbers []uint64 `cbor:"numbers"`
}

// SnapshotKey sets the key of a project's snapshots, unless it has one.
type SnapshotKey struct {
	Project string `cbor:"project"`
	Key     Sealed `cbor:"key"`
}

// Kind implements Body.
func (SnapshotKey) Kind() Kind { return "snapshot.key" }

// SnapshotAttempt records that a node starts to create a pending snapshot. It fails a snapshot that has been interrupted too
// often, because the snapshot itself may be what kills the node.
type SnapshotAttempt struct {
	Ref SnapshotRef `cbor:"ref"`
}

// Kind implements Body.
func (SnapshotAttempt) Kind() Kind { return "snapshot.attempt" }

// SnapshotReport finishes a pending snapshot. Either Root is set, and the snapshot is durable on its node, or Error is.
type SnapshotReport struct {
	Ref   SnapshotRef      `cbor:"ref"`
	Root  string           `cbor:"root,omitempty"`
	Size  int64            `cbor:"size,omitempty"`
	Sizes map[string]int64 `cbor:"sizes,omitempty"` // by volume
	Added int64            `cbor:"added,omitempty"`
	Pause Millis           `cbor:"pause,omitempty"`
	// Delay is the time from when the node saw the pending snapshot until it requested the pause. It is a duration, so
	// that a node whose clock is ahead cannot make its snapshots look newer than they are.
	Delay Millis `cbor:"delay,omitempty"`
	Error string `cbor:"error,omitempty"`
	// PauseExceeded is set if the snapshot failed because it needed a longer pause than its limit.
	PauseExceeded bool `cbor:"pause_exceeded,omitempty" level:"9,optional"`
	// Initialized has, for each volume that contains a database, when that was created, in Unix milliseconds.
	Initialized map[string]int64 `cbor:"initialized,omitempty" level:"9,optional"`
	// Bases lists the databases that were copied without a pause.
	Bases []DatabaseBase `cbor:"bases,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (SnapshotReport) Kind() Kind { return "snapshot.report" }

// SnapshotCopy reports that a node has a verified copy of a snapshot, or no longer has one.
type SnapshotCopy struct {
	Ref  SnapshotRef `cbor:"ref"`
	Node string      `cbor:"node"`
	Lost bool        `cbor:"lost,omitempty"`
}

// Kind implements Body.
func (SnapshotCopy) Kind() Kind { return "snapshot.copy" }

// SnapshotDelete deletes a snapshot. Each node then removes the data that no other snapshot uses.
type SnapshotDelete struct {
	Project string `cbor:"project"`
	Number  uint64 `cbor:"number"`
	// Index, if set, must be the snapshot's CreateIndex; see SnapshotRef.
	Index uint64 `cbor:"index,omitempty" level:"9"`
}

// Kind implements Body.
func (SnapshotDelete) Kind() Kind { return "snapshot.delete" }

func init() {
	registerAt(Level8, true, applySnapshotCreate, func(b SnapshotCreate) string { return b.Project })
	registerAt(Level8, false, applySnapshotOrder, func(b SnapshotOrder) string { return b.Project })
	registerAt(Level8, false, applySnapshotKey, func(b SnapshotKey) string { return b.Project })
	registerAt(Level8, false, applySnapshotAttempt, func(b SnapshotAttempt) string { return b.Ref.Project })
	registerAt(Level8, false, applySnapshotReport, func(b SnapshotReport) string { return b.Ref.Project })
	registerAt(Level8, false, applySnapshotCopy, func(b SnapshotCopy) string { return b.Ref.Project })
	registerAt(Level8, true, applySnapshotDelete, func(b SnapshotDelete) string { return b.Project })
}

const (
	maxManualSnapshots = 100 // per project
	// MaxSnapshotError is the maximum length of the error in a report about a snapshot or a restore, in bytes.
	MaxSnapshotError = 2000
)

// snapshotNodes returns a project that can be snapshotted now, and the sorted nodes that have its volumes.
func (s *State) snapshotNodes(project string) (p *Project, nodes []string, err error) {
	if p = s.Project(project); p == nil {
		return nil, nil, notFound("project", project)
	}
	return p, nodesWith(s.ExpectedVolumes(p)), s.checkRestoreBlocksLive(p)
}

func nodesWith(volumes []VolumeRecord) (nodes []string) {
	for _, r := range volumes {
		if r.Missing == "" {
			nodes = with(nodes, r.Node)
		}
	}
	return nodes
}

func (s *State) checkReady(node string) error {
	if n := s.Node(node); n == nil || n.State != NodeReady {
		return errs.New(errs.Conflict, "node %s, which has the volumes, is not ready", node).
			WithHint("start the node, or remove it if it is permanently lost: kontiki peers remove %s", node)
	}
	return nil
}

// named returns the records of Volume that are in use, or else the unused ones.
func (b SnapshotCreate) named(s *State, p *Project) []VolumeRecord {
	other := func(r VolumeRecord) bool { return r.Name != b.Volume }
	if used := slices.DeleteFunc(s.ExpectedVolumes(p), other); len(used) > 0 {
		return used
	}
	return slices.DeleteFunc(slices.Clone(s.withoutOutdated(p).Volumes), other)
}

// Nodes returns the nodes that would take a snapshot, or the error with which the command would be refused.
func (b SnapshotCreate) Nodes(s *State) ([]string, error) {
	p, nodes, err := s.snapshotNodes(b.Project)
	if err = cmp.Or(err, checkMaxPause("max_pause", b.MaxPause)); err != nil {
		return nil, err
	}
	if b.Volume != "" {
		nodes = nodesWith(b.named(s, p))
	}
	if len(nodes) == 0 {
		return nil, errs.New(errs.Conflict, "project %q has no volumes in use", p.Name).WithHint("list its volumes: kontiki volume list %s", p.Name)
	}
	manual := slices.DeleteFunc(s.VolumeSnapshots(p.Name), func(v *VolumeSnapshot) bool { return v.Trigger != SnapshotManual })
	if len(manual) >= maxManualSnapshots {
		return nil, errs.New(errs.Conflict, "project %q has %d manual snapshots, which is the limit", p.Name, len(manual)).
			WithHint("delete a snapshot with: kontiki volume delete-snapshot %s <number>", p.Name)
	}
	for _, node := range nodes {
		for g := range s.DatabaseGroupsOf(p.Name) {
			if g.PrimaryNode() == node && s.Node(node) == nil {
				return nil, errs.New(errs.Conflict, "database %s has no primary, because node %s was removed", g.Service, node).
					WithHint("see kontiki db status %s, or snapshot only another volume with --volume", p.Name)
			}
		}
		if err := s.checkReady(node); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

func applySnapshotCreate(t *tx, _ Command, b SnapshotCreate) (any, error) {
	s := t.state()
	nodes, err := b.Nodes(s)
	if err != nil {
		return nil, err
	}
	p := s.Project(b.Project)
	hook := s.SnapshotPolicy(p).Hook
	if b.NoHook {
		hook = nil
	}
	var out SnapshotsCreated
	for _, node := range nodes {
		v := VolumeSnapshot{Project: p.Name, Node: node, Volumes: s.SnapshotVolumes(p, node), Trigger: SnapshotManual, MaxPause: b.MaxPause}
		if b.Volume != "" && !slices.Contains(v.Volumes, b.Volume) {
			v.Volumes, hook = []string{b.Volume}, nil
		}
		out.Numbers = append(out.Numbers, t.addSnapshot(s.withHook(v, hook)))
	}
	return out, nil
}

func applySnapshotOrder(t *tx, _ Command, b SnapshotOrder) (any, error) {
	s := t.state()
	p, _, err := s.snapshotNodes(b.Project)
	if err != nil && (p == nil || b.Deployment != "" || s.RestoreBlocksNode(p, b.Node)) {
		return nil, err
	}
	volumes := s.ExpectedVolumes(p)
	order, hook := VolumeSnapshot{Project: p.Name, Trigger: SnapshotSchedule}, s.SnapshotPolicy(p).Hook
	if b.Deployment != "" {
		d := s.Deployment(b.Deployment)
		if d == nil || d.Project != p.Name {
			return nil, notFound("deployment", b.Deployment)
		}
		order.Trigger, order.Deployment, order.MaxPause = SnapshotDeployment, d.ID, d.Spec.Snapshots.withDefaults().MaxPause
		hook = d.Spec.Snapshots.Hook // the live hook would block the deployment that fixes it
		volumes = s.VolumesBefore(p, d)
	}
	var out SnapshotsCreated
	existing := s.VolumeSnapshots(p.Name)
	slices.Reverse(existing)
	if b.Deployment != "" && t.has(feature.Databases) {
		return SnapshotsCreated{Numbers: t.snapshotsBefore(order, hook, volumes, existing)}, nil
	}
	for _, node := range nodesWith(volumes) {
		i := slices.IndexFunc(existing, func(v *VolumeSnapshot) bool {
			return v.Node == node && v.Recovered == nil && v.Deployment == b.Deployment && (b.Deployment != "" || v.Status == SnapshotPending)
		})
		hook := hook
		if i >= 0 && existing[i].Status == SnapshotFailed && existing[i].Hook != nil {
			i, hook = -1, nil // a service that cannot run its hook must not block the deployment that fixes it
		}
		switch {
		case b.Deployment == "" && node != b.Node:
		case i >= 0:
			out.Numbers = append(out.Numbers, existing[i].Number)
		case s.checkReady(node) == nil:
			order.Node, order.Volumes = node, presentOn(volumes, node)
			out.Numbers = append(out.Numbers, t.addSnapshot(s.withHook(order, hook)))
		}
	}
	return out, nil
}

// snapshotsBefore returns a deployment's snapshots of the volumes, and orders those that are missing. A replicated database's volume is
// matched by its name, because its primary can change during the deployment. existing is sorted newest first.
func (t *tx) snapshotsBefore(order VolumeSnapshot, hook *SnapshotHook, volumes []VolumeRecord, existing []*VolumeSnapshot) (numbers []uint64) {
	s := t.state()
	existing = slices.DeleteFunc(existing, func(v *VolumeSnapshot) bool {
		return v.Deployment != order.Deployment || v.Recovered != nil || v.Reassigned()
	})
	for _, node := range nodesWith(volumes) {
		order.Node, order.Volumes = node, nil
		hook := hook
		for _, name := range presentOn(volumes, node) {
			i := slices.IndexFunc(existing, func(v *VolumeSnapshot) bool { return s.SnapshotCovers(v, name, node) })
			switch {
			case i < 0:
			case existing[i].Status == SnapshotFailed && existing[i].Hook != nil:
				hook = nil // a service that cannot run its hook must not block the deployment that fixes it
			default:
				numbers = append(numbers, existing[i].Number)
				continue
			}
			order.Volumes = append(order.Volumes, name)
		}
		if len(order.Volumes) > 0 && s.checkReady(node) == nil {
			numbers = append(numbers, t.addSnapshot(s.withHook(order, hook)))
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// SnapshotCovers reports whether v, a snapshot before a deployment, was requested for a volume that is now on the node.
func (s *State) SnapshotCovers(v *VolumeSnapshot, volume, node string) bool {
	return (slices.Contains(v.Volumes, volume) || slices.Contains(v.Omitted, volume)) &&
		(v.Node == node || v.Status != SnapshotFailed && s.GroupOfVolume(v.Project, volume) != nil)
}

// setWriter records the database that wrote a volume, if there was one.
func (v *VolumeSnapshot) setWriter(volume string, w VolumeWriter) {
	if w.Engine == "" {
		return
	}
	if v.WrittenBy == nil {
		v.WrittenBy = map[string]VolumeWriter{}
	}
	v.WrittenBy[volume] = w
}

// addSnapshot stores a pending snapshot and returns its number.
func (t *tx) addSnapshot(v VolumeSnapshot) uint64 {
	p := *t.state().Project(v.Project)
	p.LastSnapshot++
	v.Number, v.Status, v.CreatedAt, v.MaxPause = p.LastSnapshot, SnapshotPending, t.now, cmp.Or(v.MaxPause, t.state().SnapshotPolicy(&p).MaxPause)
	if v.Trigger == SnapshotSchedule {
		v.Retention = t.state().SnapshotPolicy(&p)
		v.Retention.Hook = nil
	}
	if w := t.state().lastMigration(v.Project); w != nil && t.has(feature.Lineage) && v.Recovered == nil && v.Trigger != SnapshotStale {
		v.AfterMigration = w.ID
	}
	clone := v.Recovered != nil && v.Recovered.Clone // its volume is named after the target's
	for _, name := range v.Volumes {
		if v.Trigger != SnapshotStale && !clone {
			v.setWriter(name, p.VolumeWriters[name])
		}
	}
	put(t, tableProjects, &p, &p.Indexes)
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	return v.Number
}

func applySnapshotKey(t *tx, _ Command, b SnapshotKey) (any, error) {
	old := t.state().Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	if err := b.Key.check("key", ""); err != nil || old.SnapshotKey != nil {
		return nil, err
	}
	p := *old
	p.SnapshotKey = &b.Key
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}

// reportedSnapshot returns a copy of the snapshot that a report refers to.
func (s *State) reportedSnapshot(ref SnapshotRef, status SnapshotStatus) (VolumeSnapshot, error) {
	v := s.VolumeSnapshot(ref.Project, ref.Number)
	if v == nil || v.Ref() != ref || v.Status != status {
		return VolumeSnapshot{}, errs.New(errs.StaleReport, "outdated report: snapshot %d of project %q is no longer %s", ref.Number, clip(ref.Project), status)
	}
	return *v, nil
}

func applySnapshotAttempt(t *tx, _ Command, b SnapshotAttempt) (any, error) {
	v, err := t.state().reportedSnapshot(b.Ref, SnapshotPending)
	if err != nil {
		return nil, err
	}
	if v.Attempts++; v.Abandoned() {
		v.Status, v.FinishedAt = SnapshotFailed, t.now
		v.Error = "the snapshot was interrupted repeatedly; check the node's log for errors such as running out of memory"
	}
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	if v.Abandoned() {
		t.pruneSnapshots(t.state().Project(v.Project), v.Node)
		t.moveSnapshotEnded(&v)
	}
	return nil, nil
}

func applySnapshotReport(t *tx, _ Command, b SnapshotReport) (any, error) {
	if ValidDigest(b.Root) == (b.Error != "") || min(b.Size, b.Added, int64(b.Pause), int64(b.Delay)) < 0 || len(b.Error) > MaxSnapshotError || !Printable(b.Error) {
		return nil, errs.New(errs.BadCommand, "invalid status report for a volume snapshot")
	}
	v, err := t.state().reportedSnapshot(b.Ref, SnapshotPending)
	if err != nil {
		return nil, err
	}
	if len(b.Bases) > len(v.Volumes) || slices.ContainsFunc(b.Bases, func(x DatabaseBase) bool { return !x.Valid() || !slices.Contains(v.Volumes, x.Volume) }) {
		return nil, errs.New(errs.BadCommand, "invalid status report for a volume snapshot")
	}
	v.Status, v.Error, v.PauseExceeded, v.FinishedAt = SnapshotFailed, b.Error, b.PauseExceeded && b.Error != "", t.now
	if b.Error == "" {
		v.Status, v.Root, v.Size, v.Added, v.Pause, v.Copies = SnapshotComplete, b.Root, b.Size, b.Added, b.Pause, []string{v.Node}
		if len(b.Sizes) > 0 {
			v.Sizes, v.SizesOmitWAL = map[string]int64{}, t.has(feature.SafetySnapshots)
			for _, name := range v.Volumes {
				v.Sizes[name] = max(b.Sizes[name], 0)
				if at := t.initializedAt(v.Project, name, Time(b.Initialized[name])); at != 0 {
					if v.Initialized == nil {
						v.Initialized = map[string]Time{}
					}
					v.Initialized[name] = at
				}
			}
		}
		if len(b.Bases) > 0 {
			v.Bases = b.Bases
		}
		v.Uptime = t.state().Uptime()
		v.TakenAt = v.CreatedAt + min(Time(b.Delay), max(t.now-v.CreatedAt, 0))
	}
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	t.noteShrinks(&v)
	t.pruneSnapshots(t.state().Project(v.Project), v.Node)
	t.moveSnapshotEnded(&v)
	return nil, nil
}

func applySnapshotCopy(t *tx, _ Command, b SnapshotCopy) (any, error) {
	v, err := t.state().reportedSnapshot(b.Ref, SnapshotComplete)
	switch {
	case err != nil:
		return nil, err
	case !t.state().staying(b.Node) && !(b.Lost && t.has(feature.DamageReports) && slices.Contains(v.Copies, b.Node)): // a removal waits for the node's copies
		return nil, notFound("node", b.Node)
	case b.Lost:
		v.Copies = without(v.Copies, b.Node)
		if t.has(feature.DamageReports) {
			v.Damaged = with(v.Damaged, b.Node)
		}
	default:
		v.Copies = with(v.Copies, b.Node)
		if v.Damaged = without(v.Damaged, b.Node); len(v.Damaged) == 0 {
			v.Damaged = nil
		}
	}
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	return nil, nil
}

// FindSnapshot returns a project's snapshot, or an error that names what was not found.
func (s *State) FindSnapshot(project string, number uint64) (*VolumeSnapshot, error) {
	if s.Project(project) == nil {
		return nil, notFound("project", project)
	}
	if v := s.VolumeSnapshot(project, number); v != nil {
		return v, nil
	}
	return nil, errs.New(errs.NotFound, "project %q has no snapshot %d", project, number).WithHint("list the snapshots with: kontiki volume snapshots %s", project)
}

func applySnapshotDelete(t *tx, _ Command, b SnapshotDelete) (any, error) {
	v, err := t.state().FindSnapshot(b.Project, b.Number)
	if err != nil {
		return nil, err
	}
	if b.Index != 0 && b.Index != v.CreateIndex {
		return nil, errs.New(errs.Conflict, "snapshot %d of project %q has been replaced since it was shown", v.Number, v.Project).
			WithField("create_index").WithHint("list the snapshots with: kontiki volume snapshots %s", v.Project)
	}
	if t.state().Project(b.Project).Restore.uses(b.Number) || t.state().isSource(v) {
		return nil, errs.New(errs.Conflict, "snapshot %d is in use by a restore", b.Number).WithHint("wait for the restore to finish")
	}
	if p := t.state().Project(b.Project); p.Failover.uses(b.Number) {
		return nil, p.checkNoFailover()
	}
	erase(t, tableVolumeSnapshots, v)
	return nil, nil
}
