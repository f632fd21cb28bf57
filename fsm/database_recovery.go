package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
)

// DatabaseBase says that a snapshot's copy of a supervised PostgreSQL database can be rolled forward with archived WAL. See
// docs/design/wal.md.
type DatabaseBase struct {
	Service string `json:"service"`
	Volume  string `json:"volume"`
	// Layout describes what another service must have in common with this one to use its data, such as the major version.
	Layout  string `json:"layout"`
	Archive string `json:"archive"` // names the WAL that continues this data
	// Timeline and Position are where the copy's own WAL ends, and Time is when, by the database's clock.
	Timeline uint32 `json:"timeline"`
	Position uint64 `json:"position"`
	Time     Time   `json:"time"`
	// S3 is the project's directory in S3 when the snapshot was created, or "". A restored cluster writes to another one.
	S3 string `json:"s3,omitempty"`
}

// Valid reports whether the state can store b.
func (b DatabaseBase) Valid() bool {
	text := b.Service + b.Volume + b.Layout + b.Archive
	return len(text) <= maxPath && Printable(text) && b.Archive != "" && b.Timeline > 0 && b.Time > 0 && (b.S3 == "" || validS3(b.S3))
}

// SameDatabase reports whether w runs the database that a service had in a volume. The volume identifies it, because a service
// can be renamed. The name decides only between databases that mount the same volume.
func (s *State) SameDatabase(w *Deployment, service, volume string) bool {
	p := s.Project(w.Project)
	return p != nil && w.mounts(volume) && (w.Service == service ||
		!slices.ContainsFunc(s.Databases(p), func(o Database) bool { return o.Service == service && o.Workload.mounts(volume) }))
}

// Base returns a snapshot's base of the database that w runs.
func (s *State) Base(v *VolumeSnapshot, w *Deployment) (DatabaseBase, bool) {
	if i := slices.IndexFunc(v.Bases, func(b DatabaseBase) bool { return s.SameDatabase(w, b.Service, b.Volume) }); i >= 0 {
		return v.Bases[i], true
	}
	return DatabaseBase{}, false
}

// SnapshotPointInTime is the trigger of a snapshot that holds a database as it was at an earlier time.
const SnapshotPointInTime SnapshotTrigger = "point-in-time"

// PointInTime says how the data of a snapshot is recovered from an earlier one.
type PointInTime struct {
	Service string `json:"service"`
	Base    uint64 `json:"base"` // number of the earlier snapshot
	Time    Time   `json:"time"` // the data has the transactions that were committed until then
	// Clone is set if the data is meant for another database. It then has no passwords, and its subscriptions are disabled.
	Clone bool `json:"clone,omitempty"`
}

// DatabaseRecover requests a snapshot of a database as it was at an earlier time. It changes no volume: an ordinary restore of that
// snapshot does. Its result is a SnapshotsCreated.
type DatabaseRecover struct {
	Project string      `cbor:"project"`
	Target  PointInTime `cbor:"target"`
	Volume  string      `cbor:"volume"` // the name of the volume in the new snapshot
}

// Kind implements Body.
func (DatabaseRecover) Kind() Kind { return "database.recover" }

// ArchiveProblem is why a node cannot protect a project's WAL.
type ArchiveProblem struct {
	Node    string `json:"node"`
	Failing string `json:"failing,omitempty"` // why WAL does not reach one of its destinations
	Gap     string `json:"gap,omitempty"`     // why WAL was recently dropped
	Unsent  bool   `json:"unsent,omitempty"`  // the node is leaving, and has WAL that no destination has
}

// UnsentWALOn returns the projects whose latest WAL may be only on the node, because it cannot send it or is unreachable.
func (s *State) UnsentWALOn(node string) (projects []string) {
	stores := func(w *Deployment) bool { return w.Supervised() && slices.Contains(s.VolumeNodes(w), node) }
	for p := range s.Projects("") {
		if x := p.ArchiveProblem(node); x.Unsent || x.Failing != "" || !s.isReady(node) && slices.ContainsFunc(s.ActiveWorkloads(p), stores) {
			projects = append(projects, p.Name)
		}
	}
	return projects
}

// ArchiveStatus replaces a node's entry in Project.ArchiveProblems. A node commits it only when that changes.
type ArchiveStatus struct {
	Project string         `cbor:"project"`
	Problem ArchiveProblem `cbor:"problem"`
}

// Kind implements Body.
func (ArchiveStatus) Kind() Kind { return "database.archive_status" }

func init() {
	registerAt(Level9, true, applyDatabaseRecover, func(b DatabaseRecover) string { return b.Project })
	registerAt(Level9, false, applyArchiveStatus, func(b ArchiveStatus) string { return b.Project })
}

func (b DatabaseRecover) changes(*State) []string {
	return []string{fmt.Sprintf("%s at %s", cmp.Or(clip(b.Target.Service), "database"), b.Target.Time.Std().UTC().Format(time.RFC3339))}
}

func applyDatabaseRecover(t *tx, _ Command, b DatabaseRecover) (any, error) {
	s := t.state()
	from, err := s.readableSnapshot(b.Project, b.Target.Base, "")
	if err = cmp.Or(err, CheckVolumeName(b.Volume)); err != nil {
		return nil, err
	}
	p := s.Project(b.Project)
	db, err := s.Database(p, b.Target.Service, EnginePostgres)
	if err = cmp.Or(err, s.checkRestoreBlocksLive(p)); err != nil {
		return nil, err
	}
	base, found := s.Base(from, db.Workload)
	if !found || b.Target.Time < base.Time {
		return nil, errs.New(errs.Conflict, "snapshot %d cannot be recovered to that time", from.Number).WithHint("see the recoverable range: kontiki db status %s", b.Project)
	}
	if was, now := from.WrittenBy[base.Volume].build().major, db.Workload.postgresMajor(); was != "" && now != "" && was != now {
		return nil, errs.New(errs.Conflict, "the data of that time is from PostgreSQL %s, which PostgreSQL %s cannot open", was, now).
			WithHint("choose another time, or first return to the database with PostgreSQL %s; a removed one is in kontiki volume trash list %s", was, b.Project)
	}
	for _, v := range s.VolumeSnapshots(p.Name) {
		if v.Recovered != nil && v.Status == SnapshotPending {
			return nil, errs.New(errs.Conflict, "a database of project %q is already being recovered, into snapshot %d", p.Name, v.Number).
				WithHint("wait for it to finish, or cancel it: kontiki volume delete-snapshot %s %d", p.Name, v.Number)
		}
	}
	nodes := s.RecoveryNodes(db.Workload) // prefer the one that has the base
	if len(nodes) == 0 && db.Workload.Stopped {
		return nil, stoppedError("the database", strings.TrimSpace(p.Name+" "+db.Workload.Service))
	}
	if len(nodes) == 0 {
		return nil, errs.New(errs.Conflict, "no node that runs the database is ready").WithHint("start the node, or fail over first: kontiki node failover <node>")
	}
	v := VolumeSnapshot{Project: p.Name, Node: nodes[max(slices.Index(nodes, from.Node), 0)], Volumes: []string{b.Volume}, Discarded: []string{b.Volume},
		Trigger: SnapshotPointInTime, Recovered: &b.Target}
	return SnapshotsCreated{Numbers: []uint64{t.addSnapshot(v)}}, nil
}

// RecoveryNodes returns the ready nodes that can run a copy of a database, because they run it or did so before it was stopped. It omits
// those whose Docker engine does not respond, unless no other is left.
func (s *State) RecoveryNodes(w *Deployment) []string {
	nodes := w.nodes()
	// Members that have joined are not among the targets, and a stopped workload keeps the instances of unreachable nodes.
	if g := s.GroupOf(w); g != nil && w.Stopped {
		for _, m := range s.Copies(g) {
			nodes = with(nodes, m.Node)
		}
	}
	if len(nodes) == 0 {
		nodes = slices.Clone(w.Targets)
	}
	nodes = slices.DeleteFunc(nodes, func(node string) bool { return !s.isReady(node) })
	observed := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return slices.ContainsFunc(w.Instances, func(i Instance) bool { return i.Node == node && i.Status == HealthUnknown })
	})
	if len(observed) > 0 {
		return observed
	}
	return nodes
}

// CheckCloneTarget refuses to copy a database into the preview of a fork, whose code would be able to read it.
func (s *State) CheckCloneTarget(project string) error {
	if s.IsForkPreview(project) {
		return errs.New(errs.Forbidden, "cannot copy a database into %s, because it is the preview of a fork", project).
			WithHint("push the changes to a branch of the project's repository, and use that pull request's preview")
	}
	return nil
}

// recoversFrom reports whether a pending snapshot of the project reads v.
func (s *State) recoversFrom(v *VolumeSnapshot) bool {
	return len(v.Bases) > 0 && slices.ContainsFunc(s.VolumeSnapshots(v.Project), func(o *VolumeSnapshot) bool {
		return o.Status == SnapshotPending && o.Recovered != nil && o.Recovered.Base == v.Number
	})
}

// ArchiveProblem returns what a node has reported about the project's WAL.
func (p *Project) ArchiveProblem(node string) ArchiveProblem {
	if i := slices.IndexFunc(p.ArchiveProblems, func(x ArchiveProblem) bool { return x.Node == node }); i >= 0 {
		return p.ArchiveProblems[i]
	}
	return ArchiveProblem{Node: node}
}

// ArchiveProblems returns the problems that the cluster's current members have reported about a project's WAL.
func (s *State) ArchiveProblems(p *Project) []ArchiveProblem {
	return slices.DeleteFunc(slices.Clone(p.ArchiveProblems), func(x ArchiveProblem) bool { return s.Node(x.Node) == nil })
}

func applyArchiveStatus(t *tx, _ Command, b ArchiveStatus) (any, error) {
	s, x := t.state(), b.Problem
	old := s.Project(b.Project)
	switch {
	case max(len(x.Failing), len(x.Gap)) > MaxSnapshotError || !Printable(x.Failing+x.Gap) || s.Node(x.Node) == nil:
		return nil, errs.New(errs.BadCommand, "invalid status report for a WAL archive")
	case old == nil:
		return nil, notFound("project", b.Project)
	}
	p := *old
	p.ArchiveProblems = slices.DeleteFunc(s.ArchiveProblems(old), func(o ArchiveProblem) bool { return o.Node == x.Node })
	if x != (ArchiveProblem{Node: x.Node}) {
		p.ArchiveProblems = append(p.ArchiveProblems, x)
	} else if len(p.ArchiveProblems) == 0 {
		p.ArchiveProblems = nil
	}
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}
