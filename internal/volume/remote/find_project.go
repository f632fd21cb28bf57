package remote

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup/store"
	"kontiki/internal/secret"
)

// FindProject returns the command that imports the snapshots of a project from a backup, or nil if there are none. It
// searches the generations at the given URLs in order. If snapshots_to has changed, a generation has several, and the one with
// the newest snapshot is used. key is the project's catalog key. The warnings say what it has skipped.
func (r *Storage) FindProject(ctx context.Context, p *fsm.Project, key []byte, generations ...string) (found *fsm.SnapshotsImport, warnings []string, _ error) {
	var generation string
	for _, url := range generations {
		if found != nil && path.Base(url) != generation {
			continue
		}
		b, other, err := r.projectIn(ctx, url, p, key)
		switch {
		case err != nil && found == nil:
			return nil, nil, err
		case err != nil: // a former location may be gone
			warnings = append(warnings, fmt.Sprintf("cannot read %s, so any newer snapshots there are not restored: %v", url, err))
		case b != nil && (found == nil || lastCreated(b) > lastCreated(found)):
			found, generation = b, path.Base(url)
		}
		if other {
			warnings = append(warnings, fmt.Sprintf("skipped the snapshots of a different project named %s in S3; to use them, restore a backup of that project", p.Name))
		}
	}
	return found, slices.Compact(warnings), nil
}

// projectIn returns importOf for the generation at a URL.
func (r *Storage) projectIn(ctx context.Context, url string, p *fsm.Project, key []byte) (b *fsm.SnapshotsImport, other bool, err error) {
	dir, err := r.open(ctx, url)
	if err != nil {
		return nil, false, err
	}
	byProject, err := projectDirs(ctx, dir)
	if err != nil {
		return nil, false, err
	}
	return r.importOf(ctx, dir, byProject[p.Name], key, p, false)
}

func lastCreated(b *fsm.SnapshotsImport) (t fsm.Time) {
	for _, v := range b.Snapshots {
		if !v.CreatedAt.Ahead(fsm.Now()) { // otherwise a clock was wrong
			t = max(t, v.CreatedAt)
		}
	}
	return t
}

// FindCatalog is like FindProject for one directory of a project.
func (r *Storage) FindCatalog(ctx context.Context, p *fsm.Project, key []byte, url string) (*fsm.SnapshotsImport, error) {
	parent, name := path.Split(url)
	generation, err := r.open(ctx, strings.TrimSuffix(parent, "/"))
	if err != nil {
		return nil, err
	}
	b, _, err := r.importOf(ctx, generation, []string{name}, key, p, false)
	if err == nil && b == nil {
		err = errs.New(errs.NotFound, "%s has no snapshots of this project", url).
			WithHint("check the backup_endpoint setting (snapshots are removed seven days after their project is deleted)")
	}
	return b, err
}

// FindRemaining returns the command that finishes the project's UnfinishedImport. It changes no volumes, and omits the snapshots
// that were added to the catalog after the project was created. key is the project's catalog key.
func (r *Storage) FindRemaining(ctx context.Context, p *fsm.Project, key []byte) (*fsm.SnapshotsImport, error) {
	b, err := r.FindCatalog(ctx, p, key, p.UnfinishedImport)
	if err != nil {
		return nil, err
	}
	b.Volumes, b.Expired = nil, nil
	b.Snapshots = slices.DeleteFunc(b.Snapshots, func(v fsm.VolumeSnapshot) bool { return v.CreatedAt > p.CreatedAt })
	return b, nil
}

// OtherCopies returns a warning for each directory with snapshots of p that are newer than its backup, and that the chosen ones do not
// continue. Those are from an earlier restore of p, a restored cluster or a drill, and only the user knows which has the right data.
// generation is the URL of the backup's generation, and chosen may be nil.
func (r *Storage) OtherCopies(ctx context.Context, p *fsm.Project, catalogKey []byte, generation string, backupAt fsm.Time, chosen *fsm.SnapshotsImport) (warnings []string, _ error) {
	if chosen == nil && p.SnapshotKey != nil {
		chosen = &fsm.SnapshotsImport{Key: *p.SnapshotKey}
	}
	if chosen == nil || generation == "" {
		return nil, nil
	}
	key, err := r.Secrets.OpenSecret(ctx, secret.ScopeSnapshots(p.Name), chosen.Key)
	if err != nil {
		return nil, err
	}
	parent, first := path.Split(generation)
	all, err := r.open(ctx, strings.TrimSuffix(parent, "/"))
	if err != nil {
		return nil, err
	}
	generations, err := all.list(ctx)
	for _, g := range slices.DeleteFunc(generations, func(e store.Entry) bool { return !e.Dir || e.Name < first }) {
		byProject, err := projectDirs(ctx, all.sub(g.Name))
		if err != nil {
			return warnings, err
		}
		for _, name := range byProject[p.Name] {
			dir := all.sub(g.Name).sub(name)
			c, err := readCatalog(ctx, dir, catalogKey)
			if err != nil {
				return warnings, err
			}
			if c == nil || c.Key != key || dir.url == chosen.Catalog {
				continue
			}
			if v := divergedSnapshot(chosen.Snapshots, c.Snapshots, backupAt); v != nil {
				warnings = append(warnings, fmt.Sprintf("skipped the snapshots of another copy of the project, the newest of which was created at %s. "+
					"If that copy has the right data, delete the project, and restore it again with --snapshots-from %s", v.Instant().Std().UTC().Format(time.RFC3339), dir.url))
			}
		}
	}
	return warnings, err
}

// divergedSnapshot returns the newest of other since a backup, unless chosen has it or continues it. A copy that starts from an
// earlier state uses the same numbers again.
func divergedSnapshot(chosen, other []fsm.VolumeSnapshot, backupAt fsm.Time) *fsm.VolumeSnapshot {
	in := func(list []fsm.VolumeSnapshot, v fsm.VolumeSnapshot) bool {
		return slices.ContainsFunc(list, func(o fsm.VolumeSnapshot) bool { return o.Root == v.Root && o.CreatedAt == v.CreatedAt })
	}
	if len(other) == 0 {
		return nil
	}
	newest := slices.MaxFunc(other, func(a, b fsm.VolumeSnapshot) int {
		return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.Number, b.Number))
	})
	own := slices.IndexFunc(chosen, func(v fsm.VolumeSnapshot) bool { return v.CreatedAt > backupAt && !in(other, v) })
	continues := own >= 0 && chosen[own].Number > newest.Number && chosen[own].CreatedAt >= newest.CreatedAt
	if newest.CreatedAt <= backupAt || continues || in(chosen, newest) {
		return nil
	}
	return &newest
}
