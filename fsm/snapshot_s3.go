package fsm

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// SnapshotS3Copy reports that S3 has a verified copy of a snapshot, or no longer has one.
type SnapshotS3Copy struct {
	Ref SnapshotRef `cbor:"ref"`
	S3  string      `cbor:"s3,omitempty"` // see VolumeSnapshot.S3; "" if the copy is lost
}

// Kind implements Body.
func (SnapshotS3Copy) Kind() Kind { return "snapshot.s3_copy" }

// SnapshotS3Status sets Project.SnapshotUploadError.
type SnapshotS3Status struct {
	Project string `cbor:"project"`
	Error   string `cbor:"error,omitempty"`
}

// Kind implements Body.
func (SnapshotS3Status) Kind() Kind { return "snapshot.s3_status" }

// SnapshotsDisown starts a new generation; see Cluster.Generation. A restored, recovered or copied cluster commits it, because the
// former cluster may still be running, and may have stored snapshots that this cluster's state does not list.
type SnapshotsDisown struct{}

// Kind implements Body.
func (SnapshotsDisown) Kind() Kind { return "snapshot.disown" }

func init() {
	registerAt(Level8, false, applySnapshotS3Copy, func(b SnapshotS3Copy) string { return b.Ref.Project })
	registerAt(Level8, false, applySnapshotS3Status, func(b SnapshotS3Status) string { return b.Project })
	registerAt(Level8, true, applySnapshotsDisown, func(SnapshotsDisown) string { return "snapshots" })
}

// validS3 reports whether s is an s3:// URL that may name a directory of snapshots.
func validS3(s string) bool { return BucketOf(s) != "" && backupPlace(s) }

func applySnapshotS3Copy(t *tx, _ Command, b SnapshotS3Copy) (any, error) {
	if b.S3 != "" && !validS3(b.S3) {
		return nil, errs.New(errs.BadCommand, "%q is not an S3 URL", clip(b.S3))
	}
	v, err := t.state().reportedSnapshot(b.Ref, SnapshotComplete)
	if err != nil {
		return nil, err
	}
	if b.S3 == "" && v.S3 != "" && t.has(feature.Recovery) && !slices.Contains(v.OtherS3, v.S3) { // some volumes may be intact
		v.OtherS3 = append(slices.Clone(v.OtherS3), v.S3)
	}
	v.setS3(b.S3)
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	return nil, nil
}

// setS3 changes the directory of v's copy, and remembers the former one for its WAL.
func (v *VolumeSnapshot) setS3(url string) {
	former := v.S3
	v.S3 = url
	if former != "" && len(v.Bases) > 0 && !slices.Contains(v.WALDirectories(), former) {
		v.OtherS3 = append(slices.Clone(v.OtherS3), former)
	}
}

// WALDirectories returns the directories in S3 that may have WAL for the snapshot's bases.
func (v *VolumeSnapshot) WALDirectories() (urls []string) {
	for _, b := range v.Bases {
		urls = append(append(urls, b.S3, v.S3), v.OtherS3...)
	}
	return slices.DeleteFunc(urls, func(url string) bool { return url == "" })
}

func applySnapshotS3Status(t *tx, _ Command, b SnapshotS3Status) (any, error) {
	if len(b.Error) > MaxSnapshotError || !Printable(b.Error) {
		return nil, errs.New(errs.BadCommand, "invalid error message in the status report for a snapshot upload")
	}
	old := t.state().Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	p := *old
	p.SnapshotUploadError = b.Error
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}

func applySnapshotsDisown(t *tx, cmd Command, _ SnapshotsDisown) (any, error) {
	if old := t.state().Cluster(); old != nil && old.Generation != "" {
		c := *old
		c.FormerGeneration, c.Generation = old.Generation, t.newGeneration(cmd)
		put(t, tableCluster, &c, &c.Indexes)
	}
	for _, n := range collect(t.state().Nodes()) {
		if n.Machine != "" {
			t.setMachine(*n, "")
		}
	}
	return nil, nil
}

// GenerationTime is the layout of the time with which the name of a generation begins.
const GenerationTime = "20060102T150405.000Z"

// newGeneration returns a unique name that sorts by time.
func (t *tx) newGeneration(cmd Command) string {
	sum := sha256.Sum256([]byte(cmd.ID))
	return fmt.Sprintf("%s-%x", t.now.Std().UTC().Format(GenerationTime), sum[:4])
}

// generationOf returns the generation that a project's directory belongs to.
func generationOf(url string) string { return path.Base(path.Dir(url)) }

// supersedes reports whether a snapshot that was in the directory known has since been uploaded to listed, after a change of
// snapshots_to or a restore. The former directory may have been deleted then. A later generation does not supersede the cluster's own.
func (s *State) supersedes(listed, known string) bool {
	from, to := generationOf(known), generationOf(listed)
	return to == from || to > from && s.Cluster() != nil && from != s.Cluster().Generation
}

// KeptInS3 reports whether S3 has a copy of v that the cluster would replace if it were lost. Once snapshots_to is unset, the
// bucket may be gone without notice.
func (s *State) KeptInS3(v *VolumeSnapshot) bool { return v.S3 != "" && s.Settings().SnapshotsTo != "" }

// SafeInS3 is like KeptInS3, but false while the project's uploads fail or the copy is in a former location, because it cannot be
// verified then, and if the bucket is on the cluster's own nodes. Use it before a node's copies are given up.
func (s *State) SafeInS3(v *VolumeSnapshot) bool {
	p := s.Project(v.Project)
	current := strings.HasPrefix(path.Clean(v.S3), path.Clean(s.Settings().SnapshotsTo)+"/")
	return s.KeptInS3(v) && current && (p == nil || p.SnapshotUploadError == "") && s.S3Project() == ""
}

// WithS3Status returns v, or a copy of it with S3Unconfigured set, which must not be stored. v may be nil.
func (s *State) WithS3Status(v *VolumeSnapshot) *VolumeSnapshot {
	if v == nil || v.S3 == "" || s.KeptInS3(v) || !s.Has(feature.UnconfiguredS3) {
		return v
	}
	marked := *v
	marked.S3Unconfigured = true
	return &marked
}

// HasCopy is like v.Restorable, but does not count a bucket that is no longer configured. Only a snapshot that has been named
// is read from there.
func (s *State) HasCopy(v *VolumeSnapshot) bool { return len(v.Copies) > 0 || s.WithS3Status(v).inS3() }

// inS3 reports whether S3 has a copy that can be relied on.
func (v *VolumeSnapshot) inS3() bool { return v.S3 != "" && !v.S3Unconfigured }

// S3Endpoint returns the URL of the S3 service for backups and snapshots, or "" if none is configured.
func (s *State) S3Endpoint() string { return s.s3Endpoint(s.Settings().BackupSettings) }

// Recovering reports whether a missing volume is waiting to be restored automatically, and nothing
// indicates that this cannot succeed.
func (s *State) Recovering(p *Project, r VolumeRecord) bool {
	if s.Has(feature.Recovery) {
		return p.AwaitsRecovery(r) && s.RecoveryProblem(p, r) == ""
	}
	v := s.VolumeSnapshot(p.Name, p.RecoverySnapshot(r))
	return v != nil && v.Restorable() && (p.Restore == nil || p.Restore.Phase != RestoreFailed || p.Restore.Root != v.Root)
}

// RecoverySnapshot returns the number of the snapshot from which a volume is to be recovered, or 0.
func (p *Project) RecoverySnapshot(r VolumeRecord) uint64 {
	i := slices.IndexFunc(p.Recoveries, func(x Recovery) bool { return x.Volume == r.Name && x.Node == r.Node })
	if i < 0 || r.Missing == "" || r.Adopt {
		return 0
	}
	return p.Recoveries[i].Snapshot
}

// isRecovery reports whether a restore writes only missing volumes, each from the snapshot that it is waiting for.
func (p *Project) isRecovery(r *Restore) bool {
	return len(p.Recoveries) > 0 && r.Snapshot != 0 && r.Source == "" && !slices.ContainsFunc(p.Volumes, func(x VolumeRecord) bool {
		return slices.Contains(r.Volumes, x.Name) && p.RecoverySnapshot(x) != r.Snapshot
	})
}

// dropRecoveries removes the recoveries of volumes that are no longer missing, so that a volume that is lost again later
// is not replaced with old data.
func (p *Project) dropRecoveries() {
	p.Recoveries = slices.DeleteFunc(slices.Clone(p.Recoveries), func(x Recovery) bool {
		i := p.volume(x.Volume, x.Node)
		return i < 0 || p.RecoverySnapshot(p.Volumes[i]) == 0
	})
	if len(p.Recoveries) == 0 {
		p.Recoveries = nil
	}
}
