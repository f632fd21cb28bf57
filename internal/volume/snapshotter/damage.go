package snapshotter

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// searchTimeout limits how long the search for an intact snapshot delays the report of a failed restore.
const searchTimeout = 5 * time.Minute

// damageHint returns what to do after the project's restore has found that v is damaged.
func (m *Snapshotter) damageHint(ctx context.Context, p *fsm.Project, v *fsm.VolumeSnapshot) string {
	r, hint := p.Restore, "start any stopped node that has a copy, or "
	switch older, err := m.olderIntact(ctx, v, r.Volumes); {
	case err != nil:
		m.Logger.Warn("failed to find an intact snapshot", "project", v.Project, "error", err)
		hint += "choose another snapshot: kontiki volume snapshots " + v.Project
	case older != nil:
		hint += fmt.Sprintf("restore the newest older snapshot that is intact, which lacks the writes after %s: %s",
			older.Instant().Std().UTC().Format(time.RFC3339), restoreCommand(p, older))
	case r.Recovery:
		hint += fmt.Sprintf("restore a backup, because no older snapshot is intact: kontiki volume restore %s <backup>", p.Name)
	default:
		hint += "use other data; no older snapshot is intact"
	}
	return hint
}

// olderIntact returns the newest snapshot before v from which the volumes can be restored, or nil. It downloads the files that this
// node lacks, because only that proves that they are intact. The next restore uses them.
func (m *Snapshotter) olderIntact(ctx context.Context, v *fsm.VolumeSnapshot, volumes []string) (*fsm.VolumeSnapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	unlock, err := m.files.Shared(ctx, "", nil)
	if err != nil {
		return nil, err
	}
	defer unlock()
	key, err := m.Key(ctx, v.Project)
	if err != nil {
		return nil, err
	}
	verified, failed := m.Store.Verified(time.Now()), map[string]error{}
	var unknown error // why a snapshot could not be checked
	intact := func(older *fsm.VolumeSnapshot) bool {
		if older.Number >= v.Number || unknown != nil {
			return false
		}
		download := m.downloader(older, true)
		_, err := m.Store.FetchVolumes(ctx, key, older.Root, volumes, verified, func(ctx context.Context, digest string) error {
			if failed[older.S3+digest] == nil { // many snapshots can share a damaged pack
				failed[older.S3+digest] = download(ctx, digest)
			}
			return failed[older.S3+digest]
		})
		if errs.CodeOf(err) != errs.Digest {
			unknown = err
		}
		return err == nil
	}
	choice := m.Replica.State().ChooseSnapshot(fsm.SnapshotQuery{Project: v.Project, Volumes: volumes, Node: v.Node, Available: intact})
	return choice.Snapshot, unknown
}

// restoreCommand returns the command line that repeats the project's restore with another snapshot.
func restoreCommand(p *fsm.Project, v *fsm.VolumeSnapshot) string {
	r, command := p.Restore, fmt.Sprintf("kontiki volume restore %s --snapshot %d", v.Project, v.Number)
	if r.Source != "" {
		command += " --into " + p.Name
	}
	if r.Preview != 0 {
		command += fmt.Sprint(" --preview ", r.Preview)
	}
	if r.Owner != "" {
		command += " --to " + r.Node
	}
	if !slices.ContainsFunc(v.Volumes, func(name string) bool { return !slices.Contains(r.Volumes, name) }) {
		return command
	}
	command += " --volume "
	return command + strings.Join(r.Volumes, " && "+command)
}
