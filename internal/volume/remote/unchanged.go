package remote

import (
	"context"
	"maps"
	"time"

	"kontiki/fsm"
	"kontiki/internal/blob"
	"kontiki/internal/volume/remote/layout"
)

// contents describes a project's directory after a pass that left nothing to upload or delete.
type contents struct {
	endpoint, url string
	roots         map[string]bool // of the snapshots that the directory has
	catalogs      []string        // the catalogs that updateCatalog has written since, oldest first
}

// contentsOf returns the contents of the directory at url, according to the given snapshots.
func contentsOf(s *fsm.State, url string, snapshots []*fsm.VolumeSnapshot) *contents {
	c := &contents{endpoint: s.S3Endpoint(), url: url, roots: map[string]bool{}}
	for _, v := range snapshots {
		if v.S3 == url {
			c.roots[v.Root] = true
		}
	}
	return c
}

// update brings S3 in line with the state, with a full pass only if files must be uploaded, verified or deleted.
func (u *Uploader) update(ctx context.Context, project string, w *progress) {
	if !u.updateCatalog(ctx, project, w) {
		u.attempt(ctx, project, w)
	}
}

// updateCatalog handles the changes that involve no files, such as a snapshot of unchanged volumes, and reports whether that was
// enough. It lists nothing, and makes at most two requests per snapshot. After an error, the full pass repeats the work and
// reports it.
func (u *Uploader) updateCatalog(ctx context.Context, project string, w *progress) bool {
	s, known := u.Replica.State(), w.contents
	p := &pass{Uploader: u, progress: w, project: s.Project(project), catalogOnly: true}
	if known == nil || w.synced == "" || time.Since(w.verified) >= verifyInterval || p.project == nil ||
		known.endpoint != s.S3Endpoint() || known.url != layout.OwnGeneration(s)+"/"+projectDir(p.project) {
		return false
	}
	var added []*fsm.VolumeSnapshot
	used, creating := map[string]bool{}, false
	for _, v := range s.VolumeSnapshots(project) {
		creating = creating || pending(v)
		if v.S3 == known.url {
			used[v.Root] = true
		} else if v.Status == fsm.SnapshotComplete && !s.InTransit(v) && (len(v.Copies) > 0 || known.roots[v.Root]) {
			used[v.Root], added = true, append(added, v)
		}
	}
	if !maps.Equal(used, known.roots) {
		return false
	}
	dir, err := u.open(ctx, known.url)
	own := &inventory{directory: dir, roots: map[string][]blob.Ref{}}
	for i := 0; err == nil && i < len(added); i++ {
		// A user or a deployment relies on this copy now, so check that the bucket has not been emptied.
		if p.keepsCatalogs = added[i].Trigger != fsm.SnapshotSchedule; p.keepsCatalogs {
			_, err = own.files(ctx, added[i].Root)
		}
		if err == nil {
			err = p.record(ctx, own, added[i])
		}
	}
	if err == nil && !creating { // the end of a pending snapshot changes the catalog again
		err = p.publish(ctx, own, nil)
	}
	if err == nil {
		w.synced = fingerprint(s, p.project)
	}
	return err == nil
}

// rotate adds a catalog without reading it back and, unless keep is set, deletes the oldest one that was added this way. The catalog of
// the last full pass, which was read back and lists the same data, remains.
func (c *contents) rotate(ctx context.Context, dir directory, name string, sealed []byte, keep bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := dir.bucket.WriteUnverified(ctx, dir.key(name), sealed); err != nil {
		return err
	}
	if c.catalogs = append(c.catalogs, name); keep || len(c.catalogs) <= keepCatalogs {
		return nil
	}
	oldest := c.catalogs[0]
	c.catalogs = c.catalogs[1:]
	return dir.bucket.RemoveWritten(ctx, dir.key(oldest))
}
