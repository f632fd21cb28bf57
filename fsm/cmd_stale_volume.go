package fsm

import (
	"slices"

	"kontiki/errs"
)

// StaleVolume is the data that a node had when a volume was reassigned to another node. It is never mounted again, and is kept
// until a user deletes it or the project.
type StaleVolume struct {
	Name       string `json:"name"`
	Node       string `json:"node"`
	Generation uint64 `json:"generation"`   // see VolumeGeneration
	ID         string `json:"id,omitempty"` // see VolumeRecord
	Reason     string `json:"reason"`
	Since      Time   `json:"since"`
	Deleting   bool   `json:"deleting,omitempty"` // a user has deleted it, and its node has yet to remove the data
	// WrittenBy is set if it holds the data of a database.
	WrittenBy VolumeWriter `json:"-" cbor:"written_by,omitzero" level:"9,optional"`
}

// StaleVolumeDelete orders a node to remove a stale volume.
type StaleVolumeDelete struct {
	Project    string `cbor:"project"`
	Name       string `cbor:"name"`
	Node       string `cbor:"node"`
	Generation uint64 `cbor:"generation,omitempty"`
}

// Kind implements Body.
func (StaleVolumeDelete) Kind() Kind { return "volume.delete_stale" }

// StaleVolumeRemoved reports that a node has carried out a StaleVolumeDelete.
type StaleVolumeRemoved StaleVolumeDelete

// Kind implements Body.
func (StaleVolumeRemoved) Kind() Kind { return "volume.stale_removed" }

func init() {
	registerAt(Level8, true, applyStaleVolumeDelete, func(b StaleVolumeDelete) string { return b.Project })
	registerAt(Level8, false, applyStaleVolumeRemoved, func(b StaleVolumeRemoved) string { return b.Project })
}

func (b StaleVolumeDelete) matches(v StaleVolume) bool {
	return v.Name == b.Name && v.Node == b.Node && v.Generation == b.Generation
}

func (b StaleVolumeDelete) changes(*State) []string { return []string{b.Name + " on " + b.Node} }

func applyStaleVolumeDelete(t *tx, _ Command, b StaleVolumeDelete) (any, error) {
	old := t.state().Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	i := slices.IndexFunc(old.StaleVolumes, b.matches)
	if i < 0 {
		return nil, errs.New(errs.NotFound, "the specified stale volume was not found in project %q", old.Name).WithHint("list its volumes: kontiki volume list %s", old.Name)
	}
	p := *old
	p.StaleVolumes = slices.Clone(p.StaleVolumes)
	p.StaleVolumes[i].Deleting = true
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}

func applyStaleVolumeRemoved(t *tx, _ Command, b StaleVolumeRemoved) (any, error) {
	if !t.dropStaleVolumes(t.state().Project(b.Project), func(v StaleVolume) bool { return v.Deleting && StaleVolumeDelete(b).matches(v) }) {
		return nil, errs.New(errs.StaleReport, "outdated report: stale volume %q of project %q is not marked for deletion", clip(b.Name), clip(b.Project))
	}
	return nil, nil
}

// dropStaleVolumes removes the matching stale volumes from the state, and reports whether there were any. old may be nil.
func (t *tx) dropStaleVolumes(old *Project, match func(StaleVolume) bool) bool {
	if old == nil || !slices.ContainsFunc(old.StaleVolumes, match) {
		return false
	}
	p := *old
	if p.StaleVolumes = slices.DeleteFunc(slices.Clone(p.StaleVolumes), match); len(p.StaleVolumes) == 0 {
		p.StaleVolumes = nil
	}
	put(t, tableProjects, &p, &p.Indexes)
	return true
}
