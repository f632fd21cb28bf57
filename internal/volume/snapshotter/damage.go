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
	together := inseparable(m.Replica.State(), p)
	switch older, damaged, err := m.olderIntact(ctx, v, r.Volumes, together); {
	case err != nil:
		m.Logger.Warn("failed to find an intact snapshot", "project", v.Project, "error", err)
		hint += "choose another snapshot: kontiki volume snapshots " + v.Project
	case older != nil:
		commands := restoreCommands(p, older, damaged)
		if together {
			commands = restoreCommands(p, older, r.Volumes)
		}
		if together || !r.Recovery { // a recovery restores the other volumes by itself, with their WAL
			intact := slices.DeleteFunc(slices.Clone(r.Volumes), func(name string) bool { return slices.Contains(damaged, name) })
			commands = append(commands, restoreCommands(p, v, intact)...)
		}
		hint += fmt.Sprintf("restore %s from the newest older snapshot that is intact, which lacks the writes after %s: %s",
			strings.Join(damaged, ", "), older.Instant().Std().UTC().Format(time.RFC3339), strings.Join(commands, " && "))
	case r.Recovery:
		hint += fmt.Sprintf("restore a backup, because no older snapshot is intact: kontiki volume restore %s <backup>", p.Name)
	default:
		hint += "use other data; no older snapshot is intact"
	}
	return hint
}

// inseparable reports whether a restore of only some of the volumes of the project's restore would be refused, or would leave a
// service unable to start.
func inseparable(s *fsm.State, p *fsm.Project) bool {
	r := p.Restore
	return r.Incomplete || r.Owner != "" || !r.Recovery && slices.ContainsFunc(p.Volumes, func(x fsm.VolumeRecord) bool {
		return slices.Contains(r.Volumes, x.Name) && (x.Missing != "" || s.Node(x.Node) == nil)
	})
}

// olderIntact returns those of the volumes that are damaged in v, and the newest snapshot before v from which they can be restored, or
// nil. If together is set, all of the volumes must be intact in it. It downloads the files that this node lacks, because only that
// proves that they are intact. The next restore uses them.
func (m *Snapshotter) olderIntact(ctx context.Context, v *fsm.VolumeSnapshot, volumes []string, together bool) (_ *fsm.VolumeSnapshot, damaged []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	unlock, err := m.files.Shared(ctx, "", nil)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	key, err := m.Key(ctx, v.Project)
	if err != nil {
		return nil, nil, err
	}
	verified, failed := m.Store.Verified(time.Now()), map[string]error{}
	var unknown error // why a snapshot could not be checked
	intact := func(x *fsm.VolumeSnapshot, volumes ...string) bool {
		if unknown != nil {
			return false
		}
		download := m.downloader(x, true)
		_, err := m.Store.FetchVolumes(ctx, key, x.Root, volumes, hasOnly(x, volumes), verified, func(ctx context.Context, digest string) error {
			if failed[x.S3+digest] == nil { // many snapshots can share a damaged pack
				failed[x.S3+digest] = download(ctx, digest)
			}
			return failed[x.S3+digest]
		})
		if errs.CodeOf(err) != errs.Digest {
			unknown = err
		}
		return err == nil
	}
	damaged = slices.DeleteFunc(slices.Clone(volumes), func(name string) bool { return intact(v, name) })
	if len(damaged) == 0 { // the files match their digests, but cannot be decoded
		damaged = volumes
	} else if !together {
		volumes = damaged
	}
	choice := m.Replica.State().ChooseSnapshot(fsm.SnapshotQuery{Project: v.Project, Volumes: volumes, Node: v.Node,
		Available: func(x *fsm.VolumeSnapshot) bool { return x.Number < v.Number && intact(x, volumes...) }})
	return choice.Snapshot, damaged, unknown
}

// restoreCommands returns the command lines that repeat the project's restore for some of its volumes, from v.
func restoreCommands(p *fsm.Project, v *fsm.VolumeSnapshot, volumes []string) (out []string) {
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
	if hasOnly(v, volumes) {
		return []string{command}
	}
	for _, name := range volumes {
		out = append(out, command+" --volume "+name)
	}
	return out
}
