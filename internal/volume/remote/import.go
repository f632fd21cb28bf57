package remote

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote/layout"
)

// ImportSnapshots reads the catalogs of one of this cluster's generations, and then calls commit for each command that
// imports them. If a backup's volume data is waiting to be restored, compare sets the fields that say which is newer; otherwise it is nil.
func (r *Storage) ImportSnapshots(ctx context.Context, in api.ImportSnapshots, compare func(*fsm.SnapshotsImport) error, commit func(fsm.Body) error) (api.ImportedSnapshots, error) {
	out := api.ImportedSnapshots{Projects: []api.ImportedProject{}}
	imports, err := r.find(ctx, in.Generation, &out)
	if err != nil {
		return out, err
	}
	if out.Missing = withoutCatalog(r.State(), out.URL, imports); len(imports) == 0 && len(out.Missing) > 0 {
		return out, errs.New(errs.NotFound, "the cluster has snapshots recorded in %s, but no snapshot catalog was found there", out.URL).
			WithHint("check that no objects are missing from the bucket, and that the snapshots_to and backup_endpoint settings are correct")
	}
	if err := CheckLevel(r.State(), imports); err != nil {
		return out, err
	}
	for _, b := range imports {
		if b.Recover = in.Restore; compare != nil {
			if err := compare(&b); err != nil {
				return out, err
			}
		}
		for _, part := range b.Split() {
			if err := commit(part); err != nil {
				return out, fmt.Errorf("failed to import the snapshots of project %s: %w", b.Project, err)
			}
		}
		s := r.State()
		if p := s.Project(b.Project); p != nil {
			imported := api.ImportedProjectOf(s, p)
			imported.Warnings = slices.Concat(imported.Warnings, unusedSnapshots(s, p, b), r.deletedSince(ctx, p, b), OutdatedCatalog(b, b.Expired...))
			out.Projects = append(out.Projects, imported)
		}
	}
	return out, nil
}

// OutdatedCatalog warns if an import's catalog is older than one of the snapshots that it lacks, although a backup lists them in S3.
func OutdatedCatalog(b fsm.SnapshotsImport, lacking ...uint64) []string {
	if len(lacking) == 0 || slices.Max(lacking) <= b.Last {
		return nil
	}
	return []string{fmt.Sprintf("the backup lists snapshot %d, but the catalog in %s ends before it, so that snapshot is not restored. "+
		"If the bucket is an outdated or incomplete copy, update it and restore the backup again", slices.Max(lacking), b.Catalog)}
}

// deletedSince warns if the cluster that wrote an import's catalog has deleted p, which a backup has brought back.
func (r *Storage) deletedSince(ctx context.Context, p *fsm.Project, b fsm.SnapshotsImport) []string {
	if path.Base(b.Catalog) != projectDir(p) {
		return nil
	}
	dir, err := r.open(ctx, b.Catalog)
	if err != nil {
		return nil
	}
	if marker, _ := deletion(ctx, dir); marker == nil { // the import has succeeded, and must not fail for a warning
		return nil
	}
	return []string{fmt.Sprintf("project %s was deleted after the backup, and is restored with its domains and jobs. If another project has replaced it, run kontiki stop %[1]s", p.Name)}
}

// CheckLevel returns an error if the snapshots have fields that the cluster would drop permanently, because its upgrade is not finished.
func CheckLevel(s *fsm.State, imports []fsm.SnapshotsImport) error {
	for _, b := range imports {
		if !s.Has(feature.Lineage) && slices.ContainsFunc(b.Snapshots, func(v fsm.VolumeSnapshot) bool { return len(v.Bases)+len(v.Discarded) > 0 }) {
			return fsm.UpgradePending(fsm.Level(feature.Lineage), s.Level(), nil)
		}
	}
	return nil
}

// unusedSnapshots returns a warning for each volume that keeps other data than that of its newest snapshot in an import.
func unusedSnapshots(s *fsm.State, p *fsm.Project, b fsm.SnapshotsImport) (warnings []string) {
	// The user has selected a generation before the backup's, but the backup's own data and snapshots still count.
	earlier := b.Catalog != "" && path.Base(path.Dir(b.Catalog)) < s.Cluster().FormerGeneration
	for _, r := range p.Volumes {
		var newest fsm.VolumeSnapshot
		for _, v := range b.Snapshots {
			if slices.Contains(v.Volumes, r.Name) && !slices.Contains(v.Discarded, r.Name) && v.Instant() >= newest.Instant() {
				newest = v
			}
		}
		current := s.VolumeSnapshot(p.Name, r.Base)
		for _, v := range s.VolumeSnapshots(p.Name) { // the import may have renumbered it
			if current != nil && current.Recovered != nil && current.Recovered.Base == v.Number { // the volume has that data, and later commits
				continue
			}
			// Without the backup's time, the import cannot replace backup data that is waiting to be restored.
			unused := r.Missing == "" && slices.Contains(v.Discarded, r.Name) || b.BackupAt == 0 && p.Restoring(r) ||
				earlier && b.Recover && r.Missing != "" && !slices.ContainsFunc(p.Recoveries, func(x fsm.Recovery) bool { return x.Volume == r.Name && x.Snapshot == v.Number })
			if unused && v.Root == newest.Root && v.CreatedAt == newest.CreatedAt {
				warnings = append(warnings, fmt.Sprintf("volume %s: not restored from its newest snapshot in S3, which was created at %s. To use that snapshot, run kontiki volume restore %s --snapshot %d --volume %[1]s",
					r.Name, v.Instant().Std().UTC().Format(time.RFC3339), p.Name, v.Number))
				if db, err := s.DatabaseIn(v, r.Name); err == nil && !db.Former() {
					warnings[len(warnings)-1] += ". The WAL may have later commits; see kontiki db status " + strings.TrimSpace(p.Name+" "+db.Service)
				}
			}
		}
	}
	return slices.Compact(warnings) // each replica has a record
}

// withoutCatalog returns the projects that have snapshots below url according to the state, but no import.
func withoutCatalog(s *fsm.State, url string, imports []fsm.SnapshotsImport) (projects []string) {
	for _, v := range s.VolumeSnapshots("") {
		if strings.HasPrefix(v.S3, url+"/") && !strings.HasPrefix(v.S3, layout.OwnGeneration(s)+"/") &&
			!slices.ContainsFunc(imports, func(b fsm.SnapshotsImport) bool { return b.Project == v.Project }) {
			projects = append(projects, v.Project)
		}
	}
	return slices.Compact(projects)
}

// find returns the imports of a generation, and sets the URL and the skipped projects in out.
func (r *Storage) find(ctx context.Context, generation string, out *api.ImportedSnapshots) (imports []fsm.SnapshotsImport, err error) {
	s := r.State()
	if layout.OwnGeneration(s) == "" {
		return nil, errs.New(errs.Conflict, "no snapshot location is configured (snapshots_to)").WithHint("set the snapshot location: kontiki settings set snapshots_to=s3://<bucket>/<prefix>")
	}
	all, err := r.open(ctx, layout.GenerationURL(s.Settings().SnapshotsTo, s.Cluster().ID, ""))
	if err != nil {
		return nil, err
	}
	out.URL = all.url
	if generation, err = chooseGeneration(ctx, all, s.Cluster(), generation); err != nil || generation == "" && s.Cluster().FormerGeneration == "" {
		return nil, err
	} else if generation == "" {
		return notUploaded(s, all.sub(s.Cluster().FormerGeneration), nil, nil), nil
	}
	dir := all.sub(generation)
	out.URL = dir.url
	byProject, err := projectDirs(ctx, dir)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.DeleteFunc(slices.Sorted(maps.Keys(byProject)), fsm.IsPreviewName) { // their data is disposable
		key, err := r.Key.Project(name)
		if err != nil {
			return nil, err
		}
		b, other, err := r.importOf(ctx, dir, byProject[name], key, s.Project(name), true)
		if err != nil {
			return nil, err
		}
		if b != nil {
			imports = append(imports, *b)
		}
		if other {
			out.Skipped = append(out.Skipped, name)
		}
	}
	return append(imports, notUploaded(s, dir, imports, out.Skipped)...), nil
}

// notUploaded returns imports for the projects whose snapshots were all still in a former location when the cluster was lost. The state
// knows those snapshots, and the generation may already have the WAL that follows them.
func notUploaded(s *fsm.State, generation directory, found []fsm.SnapshotsImport, skipped []string) (imports []fsm.SnapshotsImport) {
	missing := withoutCatalog(s, generation.url, found)
	for p := range s.Projects("") {
		if p.SnapshotKey == nil || slices.Contains(skipped, p.Name) || slices.Contains(missing, p.Name) ||
			slices.ContainsFunc(found, func(b fsm.SnapshotsImport) bool { return b.Project == p.Name }) {
			continue
		}
		b := fsm.SnapshotsImport{Project: p.Name, Key: *p.SnapshotKey, Last: p.LastSnapshot, Volumes: p.Volumes}
		for _, v := range s.VolumeSnapshots(p.Name) {
			if v.S3 != "" && !strings.HasPrefix(v.S3, layout.OwnGeneration(s)+"/") {
				entry := *v // the import keeps a known snapshot's directory, and adds the listed one for its WAL
				entry.S3, entry.OtherS3 = generation.sub(projectDir(p)).url, append(slices.Clone(v.OtherS3), v.S3)
				b.Snapshots = append(b.Snapshots, entry)
			}
		}
		if len(b.Snapshots) > 0 {
			imports = append(imports, b)
		}
	}
	return imports
}

// projectDirs returns the directories of a generation by project, oldest first. It includes those of previews.
func projectDirs(ctx context.Context, generation directory) (map[string][]string, error) {
	entries, err := generation.list(ctx)
	out := map[string][]string{}
	for _, e := range entries {
		if project, _, ok := strings.Cut(e.Name, "."); ok && e.Dir && fsm.CheckProjectName(project) == nil {
			out[project] = append(out[project], e.Name)
		}
	}
	return out, err
}

// keyOf returns the key of p's snapshots, or "" if it never had one. The state lacks the key if it is older than the
// first snapshot.
func (r *Storage) keyOf(ctx context.Context, generation directory, catalogKey []byte, p *fsm.Project) (string, error) {
	if p == nil {
		return "", nil
	}
	if p.SnapshotKey != nil {
		return r.Secrets.OpenSecret(ctx, secret.ScopeSnapshots(p.Name), *p.SnapshotKey)
	}
	c, err := readCatalog(ctx, generation.sub(projectDir(p)), catalogKey)
	if c == nil {
		return "", err
	}
	return c.Key, nil
}

// importOf chooses among the directories of projects with one name. It prefers the newest that has p's key, which a
// restored project inherits, and lists snapshots. If adopt is set and p is nil or has no key, it also accepts a project that
// has not been deleted and was not created after p. other reports whether it skipped a project that has not been deleted
// or, without adopt, a later one that has snapshots.
func (r *Storage) importOf(ctx context.Context, generation directory, names []string, catalogKey []byte, p *fsm.Project, adopt bool) (b *fsm.SnapshotsImport, other bool, err error) {
	key, err := r.keyOf(ctx, generation, catalogKey, p)
	if err != nil {
		return nil, false, err
	}
	if names, err = deletedFirst(ctx, generation, names); err != nil {
		return nil, false, err
	}
	for n, name := range slices.Backward(names) {
		dir := generation.sub(name)
		c, err := readCatalog(ctx, dir, catalogKey)
		if err != nil {
			return nil, false, err
		}
		if c == nil {
			continue
		}
		if c.Key != key {
			marker, err := deletion(ctx, dir)
			if err != nil {
				return nil, false, err
			}
			if marker != nil || key != "" || !adopt || p != nil && name > projectDir(p) {
				// A deleted successor may have had the project's data, if that was restored from the trash.
				other = other || marker == nil || !adopt && name > projectDir(p) && len(c.Snapshots) > 0
				continue
			}
		}
		b = &fsm.SnapshotsImport{Project: c.Project, Catalog: dir.url, Last: c.Last, Snapshots: c.Snapshots, Volumes: c.Volumes}
		for i, v := range b.Snapshots { // the directory may have been copied to another bucket since the catalog was written
			if v.S3 = cmp.Or(v.S3, dir.url); len(v.Bases) > 0 && !slices.Contains(v.WALDirectories(), dir.url) {
				v.OtherS3 = append(v.OtherS3, dir.url) // WAL reaches a new location before the snapshots do
			}
			b.Snapshots[i] = v
		}
		for _, old := range r.State().VolumeSnapshots(c.Project) {
			if old.S3 == dir.url && !slices.ContainsFunc(c.Snapshots, func(v fsm.VolumeSnapshot) bool { return v.Root == old.Root }) {
				b.Expired = append(b.Expired, old.Number)
			}
		}
		if p != nil && p.SnapshotKey != nil {
			b.Key = *p.SnapshotKey
		} else if b.Key, err = r.Secrets.SealSecret(ctx, secret.ScopeSnapshots(c.Project), c.Key); err != nil {
			return nil, false, err
		}
		if r.State().Has(feature.Recovery) {
			if b.Generated, err = r.Secrets.SealEnv(ctx, c.Generated); err != nil {
				return nil, false, err
			}
		}
		if key = c.Key; len(b.Snapshots)+len(b.Expired) > 0 { // a project that was restored from the trash starts without any
			return b, other, addEarlierSnapshots(ctx, generation, names[:n], catalogKey, key, p, b)
		}
	}
	return b, other, nil
}

// deletedFirst moves the directories of deleted projects before the others. A name has the project's creation time, which a wrong
// clock may have put before that of its predecessor.
func deletedFirst(ctx context.Context, generation directory, names []string) ([]string, error) {
	if len(names) < 2 {
		return names, nil
	}
	var deleted, others []string
	for _, name := range names {
		switch marker, err := deletion(ctx, generation.sub(name)); {
		case err != nil:
			return nil, err
		case marker != nil:
			deleted = append(deleted, name)
		default:
			others = append(others, name)
		}
	}
	return append(deleted, others...), nil
}

// addEarlierSnapshots adds to b the last snapshots of p's volumes that b lacks, such as those that were not restored from the trash.
// It searches those of the earlier directories that have the key and are not older than p. The snapshots go last, because
// only the first command of an import replaces a backup's data.
func addEarlierSnapshots(ctx context.Context, generation directory, names []string, catalogKey []byte, key string, p *fsm.Project, b *fsm.SnapshotsImport) error {
	if p == nil {
		return nil
	}
	for _, name := range slices.Backward(names) {
		var lacking []string
		for _, r := range p.Volumes {
			if !slices.ContainsFunc(b.Snapshots, func(v fsm.VolumeSnapshot) bool { return slices.Contains(v.Volumes, r.Name) }) {
				lacking = append(lacking, r.Name)
			}
		}
		if len(lacking) == 0 || name < projectDir(p) {
			break
		}
		dir := generation.sub(name)
		c, err := readCatalog(ctx, dir, catalogKey)
		if err != nil {
			return err
		}
		if c == nil || c.Key != key {
			continue
		}
		last := map[[2]string]uint64{} // by volume and node
		for _, v := range c.Snapshots {
			for _, volume := range v.Volumes {
				if slices.Contains(lacking, volume) && !slices.Contains(v.Discarded, volume) {
					last[[2]string{volume, v.Node}] = v.Number
				}
			}
		}
		for _, v := range c.Snapshots {
			if slices.ContainsFunc(v.Volumes, func(volume string) bool { return last[[2]string{volume, v.Node}] == v.Number }) {
				v.S3 = cmp.Or(v.S3, dir.url)
				// The trash may have returned the same snapshot for its other volumes.
				if i := slices.IndexFunc(b.Snapshots, func(o fsm.VolumeSnapshot) bool { return o.Number == v.Number && o.Root == v.Root }); i >= 0 {
					v.Discarded = slices.Compact(slices.Sorted(slices.Values(slices.Concat(v.Discarded, b.Snapshots[i].Discarded))))
					b.Snapshots = slices.Delete(b.Snapshots, i, i+1)
				}
				b.Snapshots, b.Last = append(b.Snapshots, v), max(b.Last, v.Number)
			}
		}
		for _, r := range c.Volumes { // a replica gets only the snapshots of a node that had it last
			if slices.Contains(lacking, r.Name) && !slices.Contains(b.Volumes, r) {
				b.Volumes = append(b.Volumes, r)
			}
		}
	}
	return nil
}

// chooseGeneration returns the generation to import from, or "" if there is none. A later generation than the one that
// the cluster was restored from is either its successor or a restore drill. If such a generation has the most recent
// data, only the operator knows which.
func chooseGeneration(ctx context.Context, all directory, c *fsm.Cluster, wanted string) (string, error) {
	entries, err := all.list(ctx)
	if err != nil {
		return "", err
	}
	var names []string
	for _, e := range entries {
		if e.Dir && (wanted != "" || e.Name != c.Generation && e.Name >= c.FormerGeneration) {
			names = append(names, e.Name)
		}
	}
	switch {
	case wanted != "" && !slices.Contains(names, wanted):
		return "", errs.New(errs.NotFound, "%s has no snapshot generation (set of snapshots) named %q", all.url, errs.Clip(wanted)).WithField("generation").WithHint("specify one of: %s", cmp.Or(strings.Join(names, ", "), "none"))
	case wanted != "" || len(names) == 0:
		return wanted, nil
	}
	var choices []string
	var first writeTimes
	ambiguous := c.FormerGeneration != "" && names[0] != c.FormerGeneration || c.FormerGeneration == "" && c.Generation != "" && names[0] > c.Generation
	for i, name := range names {
		at, err := lastWrite(ctx, all.sub(name))
		if err != nil {
			return "", err
		}
		if i == 0 {
			first = at
		}
		ambiguous = ambiguous || i > 0 && !(at.stored.Before(first.stored) && at.created.Before(first.created))
		choices = append(choices, describeGeneration(c, name, at.created))
	}
	// The backup may have been a drill's, which ran beside the generation that it was restored from.
	for _, e := range entries {
		if !e.Dir || e.Name >= c.FormerGeneration {
			continue
		}
		at, err := lastWrite(ctx, all.sub(e.Name))
		if err != nil {
			return "", err
		}
		overlaps := func(at, first time.Time) bool {
			return (at.UTC().Format(fsm.GenerationTime) > c.FormerGeneration || at.After(first) && !first.IsZero()) && first.Sub(at) < 24*time.Hour
		}
		if overlaps(at.stored, first.stored) || overlaps(at.created, first.created) {
			ambiguous, choices = true, append(choices, describeGeneration(c, e.Name, at.created))
		}
	}
	if ambiguous {
		hint := "use --generation to select the set that has the current data"
		if names[0] == c.FormerGeneration {
			hint = "if this is production's backup, and production has not been restored or moved since, add --generation " + names[0] + ". Otherwise select the set that has the current data"
		}
		return "", errs.New(errs.Conflict, "cannot choose which snapshots to import: the bucket has several generations (sets of snapshots): %s", strings.Join(choices, ", ")).
			WithField("generation").WithHint("%s", hint)
	}
	return names[0], nil
}

func describeGeneration(c *fsm.Cluster, name string, written time.Time) string {
	var origin string
	switch {
	case c.FormerGeneration == "":
	case name == c.FormerGeneration:
		origin = "; used by the backup's cluster"
	case name > c.FormerGeneration:
		origin = "; started later by a restore, a drill, or a node that was moved, copied or rolled back"
	default:
		origin = "; used before the backup's cluster was itself restored, which may have been a drill"
	}
	return fmt.Sprintf("%s (last snapshot %s%s)", name, written.UTC().Format("2006-01-02 15:04 UTC"), origin)
}
