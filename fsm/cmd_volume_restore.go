package fsm

import (
	"regexp"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// KeptVolumes is the backed-up volume data that a project had on one node. After a cluster is restored, one node stores
// this data until it has been written to the project's volumes.
type KeptVolumes struct {
	Digest string   `json:"digest" cbor:"digest"`
	Size   int64    `json:"size" cbor:"size"` // bytes
	Names  []string `json:"names" cbor:"names"`
	From   string   `json:"from" cbor:"from"`                     // the node that originally had the data
	Holder string   `json:"holder" cbor:"holder"`                 // the node that holds the data now
	Node   string   `json:"node,omitempty" cbor:"node,omitempty"` // the node that restores the data into volumes
	Done   bool     `json:"done,omitempty" cbor:"done,omitempty"` // the data has been restored
	// ReadAt is when the backup read the data, or 0 if it does not say.
	ReadAt Time `json:"read_at,omitzero" cbor:"read_at,omitzero" level:"9,optional"`
}

// VolumesKeep records volume data that is waiting to be restored. It is the first command that a restored cluster
// commits for a project, once its volumes are missing. An empty Kept discards the waiting data.
type VolumesKeep struct {
	Project string        `cbor:"project"`
	Kept    []KeptVolumes `cbor:"kept"`
}

// Kind implements Body.
func (VolumesKeep) Kind() Kind { return "volumes.keep" }

// Needs implements Demanding. The generated names of image volumes require Level8, because Level7 rejects them.
func (b VolumesKeep) Needs() Level {
	for _, k := range b.Kept {
		if slices.ContainsFunc(k.Names, imageVolumeName.MatchString) {
			return Level8
		}
	}
	return 0
}

// imageVolumeName matches the names that imageVolumeAt generates.
var imageVolumeName = regexp.MustCompile(`^image\.([a-z0-9-]{1,57}|[a-z0-9-]{0,44}\.[0-9a-f]{12})$`)

// CheckVolumeName validates the name of an existing volume: one that a spec declares, or one generated for an image's VOLUME.
func CheckVolumeName(name string) error {
	if imageVolumeName.MatchString(name) {
		return nil
	}
	return CheckName("volume", name)
}

func init() {
	registerAt(Level7, true, applyVolumesKeep, func(b VolumesKeep) string { return b.Project })
	registerAt(Level7, false, applyVolumesClaim, func(b VolumesClaim) string { return b.Project })
	registerAt(Level7, true, applyVolumesBack, func(b VolumesBack) string { return b.Project })
	registerAt(Level8, true, applyVolumeRestore, func(b VolumeRestore) string { return b.Project })
}

// maxKept is the maximum number of data sets, one per node, that a project can restore.
const maxKept = 1000

// withKept returns a copy of a project whose Kept field may be modified.
func (t *tx) withKept(name string) (*Project, error) {
	old := t.state().Project(name)
	if old == nil {
		return nil, notFound("project", name)
	}
	p := *old
	p.Kept = slices.Clone(old.Kept)
	return &p, nil
}

func applyVolumesKeep(t *tx, _ Command, b VolumesKeep) (any, error) {
	p, err := t.withKept(b.Project)
	if err != nil {
		return nil, err
	}
	if len(b.Kept) > maxKept || b.Needs() > t.level() || slices.ContainsFunc(b.Kept, func(k KeptVolumes) bool {
		return !ValidDigest(k.Digest) || k.Size <= 0 || len(k.Names) == 0 || k.Holder == "" || slices.ContainsFunc(k.Names, func(n string) bool { return CheckVolumeName(n) != nil })
	}) {
		return nil, errs.New(errs.BadCommand, "the volume data of project %q is invalid", b.Project)
	}
	p.Kept = b.Kept
	put(t, tableProjects, p, &p.Indexes)
	t.queueBackup(p.Name)
	return nil, nil
}

// Contains reports whether the data set includes the named volume. It returns true if volume is "".
func (k KeptVolumes) Contains(volume string) bool {
	return volume == "" || slices.Contains(k.Names, volume)
}

// waits reports whether the data has not been restored yet.
func (k KeptVolumes) waits() bool { return !k.Done }

// KeptData is a project's volume data that is waiting on a node to be restored.
type KeptData struct {
	Project string `json:"project"`
	KeptVolumes
}

// KeptOn returns the backup data that is waiting on a node to be restored, ordered by project.
func (s *State) KeptOn(node string) (out []KeptData) {
	for p := range s.Projects("") {
		for _, k := range p.Kept {
			if k.waits() && k.Holder == node {
				out = append(out, KeptData{p.Name, k})
			}
		}
	}
	return out
}

// CheckKept rejects the removal of a node that holds backup data that has not been restored yet. A lost node may be
// removed, because its data is already gone.
func (s *State) CheckKept(node string) error {
	kept := s.KeptOn(node)
	if n := s.Node(node); len(kept) == 0 || n == nil || n.State == NodeLost {
		return nil
	}
	return RefuseKept(node, kept)
}

// RefuseKept returns the error for removing a node that holds backup data that has not been restored yet.
func RefuseKept(node string, kept []KeptData) error {
	return errs.New(errs.Conflict, "node %q holds volume data of project %q that has not been restored yet", node, kept[0].Project).
		WithHint("run the project on a node with Docker to restore its data. To discard the data instead, run: kontiki peers remove %s --discard-kept-volumes", node)
}

// PutsBack reports whether the node that should restore the data is currently working on the project.
func (s *State) PutsBack(k KeptData) bool {
	if p := s.Project(k.Project); p != nil && s.Has(feature.Recovery) {
		return p.Restore.Active() && p.Restore.Root == k.Digest
	}
	return s.claimantWorksOn(k)
}

// loseVolumes discards the unrestored backup data that a removed node held. From Level8 on, the volumes remain marked
// as missing.
func (t *tx) loseVolumes(node string) {
	for _, old := range collect(t.state().Projects("")) {
		left := slices.DeleteFunc(slices.Clone(old.Kept), func(k KeptVolumes) bool { return k.waits() && k.Holder == node })
		if len(left) == len(old.Kept) {
			continue
		}
		p := *old
		if p.Kept = left; !slices.ContainsFunc(left, KeptVolumes.waits) {
			p.Kept = nil
		}
		put(t, tableProjects, &p, &p.Indexes)
	}
}

// VolumeRestore queues data from a backup for volumes that are missing on the node Data.From.
type VolumeRestore struct {
	Project string      `cbor:"project"`
	Data    KeptVolumes `cbor:"data"`
}

// Kind implements Body.
func (VolumeRestore) Kind() Kind { return "volume.restore" }

// requeueBackup queues backup data in place of whatever its volumes were waiting for.
func (t *tx) requeueBackup(project string, k KeptVolumes) error {
	if p := t.state().Project(project); p.Restore.Active() && p.retriesRecovery() {
		t.cancelRestore(Command{}, p) // a recovery has no services to start, which is all that needs the command
	}
	p := *t.state().Project(project)
	replaced := func(name, node string) bool { return node == k.From && slices.Contains(k.Names, name) }
	if r := p.Restore; r.Active() && (!r.Recovery || slices.ContainsFunc(r.Volumes, func(name string) bool { return replaced(name, r.From) })) {
		return p.checkNoRestore()
	}
	p.dropBackupData(replaced)
	p.Kept = append(p.Kept, k)
	put(t, tableProjects, &p, &p.Indexes)
	t.setRestoreError(project, k.Names, k.From, "")
	return nil
}

func applyVolumeRestore(t *tx, _ Command, b VolumeRestore) (any, error) {
	s, k := t.state(), b.Data
	if !ValidDigest(k.Digest) || k.Size <= 0 || len(k.Names) == 0 || k.From == "" || slices.Contains(k.Names, "") || !s.staying(k.Holder) {
		return nil, errs.New(errs.BadCommand, "the volume data for project %q is not valid", clip(b.Project))
	}
	var missing []VolumeRecord
	for _, name := range k.Names {
		one, err := s.SelectMissing(b.Project, name, k.From)
		if err != nil {
			return nil, err
		}
		missing = append(missing, one...)
	}
	if err := s.checkNoStandby(b.Project, missing); err != nil {
		return nil, err
	}
	k.Node, k.Done = "", false
	if t.has(feature.Recovery) {
		return nil, t.requeueBackup(b.Project, k)
	}
	return nil, t.offerBackup(b.Project, k, missing)
}
