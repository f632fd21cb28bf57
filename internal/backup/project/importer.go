//go:build linux

package project

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/blob"
	"kontiki/internal/database/wal"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote"
)

// Importer stores the content of archives on one node.
type Importer struct {
	State     func() *fsm.State
	Secrets   *secret.Sealer
	Snapshots *remote.Storage
	// PutBlob stores a blob on a majority of the nodes.
	PutBlob func(ctx context.Context, r io.Reader) (fsm.Held, error)
	// Hold keeps blobs of this node from being removed. It may be nil.
	Hold func() (*blob.Hold, error)
	// Stage stores volume data on this node; see transfer.Staging.
	Stage func(ctx context.Context, archive io.Reader, names []string) (data fsm.KeptVolumes, release func(), err error)
}

const (
	maxDefinition = 128 << 20 // bytes; each of up to 256 replicas has its own copy of the variables
	// removalTimeout is how long an import waits for the nodes to remove a project that was just deleted.
	removalTimeout = 2 * time.Minute
)

func invalid(err error) error {
	return errs.New(errs.InvalidArchive, "the project archive is not valid: %w", err).WithHint("run kontiki projects restore with a CLI of the same version as the cluster")
}

// next advances to the entry with the given name.
func next(in *tar.Reader, name string) error {
	h, err := in.Next()
	if err == nil && h.Name != name {
		err = fmt.Errorf("found %s instead of %s", errs.Clip(h.Name), errs.Clip(name))
	}
	if err != nil {
		return invalid(err)
	}
	return nil
}

// readHead reads the entries that precede the volume data.
func readHead(in *tar.Reader) (c contents, b fsm.ProjectImport, err error) {
	if err := next(in, nameContents); err != nil {
		return c, b, err
	}
	if err := json.NewDecoder(io.LimitReader(in, maxDefinition)).Decode(&c); err != nil {
		return c, b, invalid(err)
	}
	if err := next(in, nameDefinition); err != nil {
		return c, b, err
	}
	definition, err := io.ReadAll(io.LimitReader(in, maxDefinition))
	if err == nil {
		b, err = fsm.DecodeProjectImport(definition)
	}
	if err != nil {
		return c, b, invalid(err)
	}
	b.ID, b.Blobs, b.Data, b.Snapshots, b.Specs = fsm.NewID(), nil, nil, nil, nil
	b.Backup = fmt.Sprintf("the backup of cluster %s created at %s", errs.Clip(c.Cluster), time.UnixMilli(int64(c.BackupAt)).UTC().Format(time.RFC3339Nano))
	return c, b, nil
}

// Import stores the content of a project's archive, and calls commit with the commands that create the project. It
// checks what it can before it stores anything. The project exists once commit has succeeded, even if Import then fails.
func (im *Importer) Import(ctx context.Context, name string, archive io.Reader, commit func(b fsm.ProjectImport, older []fsm.SnapshotsImport, warnings []string) error) error {
	in := tar.NewReader(archive)
	c, b, err := readHead(in)
	if err != nil {
		return err
	}
	if b.Project.Name != name {
		return invalid(fmt.Errorf("it contains a different project, %q", errs.Clip(b.Project.Name)))
	}
	for deadline := time.Now().Add(removalTimeout); im.State().RemovingProject(name) != "" && time.Now().Before(deadline); {
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := im.State().CheckProjectImport(b); err != nil {
		return err
	}
	for _, domain := range b.Project.Domains {
		if err := im.State().CheckDomainClaim(name, domain); err != nil {
			return errs.From(err).WithHint("free the domain first, or omit the project's domains with --no-domains")
		}
	}
	if _, _, _, err := im.commands(ctx, c, b); err != nil {
		return err
	}
	for _, d := range c.Data {
		if err := next(in, d.Digest); err != nil {
			return err
		}
		data, release, err := im.Stage(ctx, in, d.Names)
		if err != nil {
			return err
		}
		defer release()
		data.From, data.ReadAt = d.Node, d.ReadAt
		b.Data = append(b.Data, data)
	}
	var hold *blob.Hold
	if im.Hold != nil {
		if hold, err = im.Hold(); err != nil {
			return err
		}
		defer hold.Release()
	}
	stored := map[string]time.Time{}
	for _, x := range c.Blobs {
		if err := next(in, x.Digest); err != nil {
			return err
		}
		held, err := im.PutBlob(ctx, in)
		if err != nil {
			return err
		}
		if held.Digest != x.Digest {
			return invalid(fmt.Errorf("blob %s is corrupt: its content has digest %s", errs.Clip(x.Digest), held.Digest))
		}
		if b.Blobs = append(b.Blobs, held); hold != nil && hold.Add(held.Digest) == nil {
			stored[held.Digest] = time.Now()
		}
	}
	// During a long upload, the cluster's key may have been rotated and deleted, and snapshots may have expired.
	sealed, older, warnings, err := im.commands(ctx, c, b)
	if err != nil {
		return err
	}
	if err := fault.Point("project.import.before"); err != nil {
		return err
	}
	// After a transient error the command may still be applied, and a retry then stores nothing.
	if err = commit(sealed, older, warnings); err != nil && !errs.Transient(err) {
		return err
	}
	return cmp.Or(err, im.storeAgain(context.WithoutCancel(ctx), hold, stored))
}

// unprotectedAfter is less than the time for which the nodes keep a new blob that no deployment uses.
const unprotectedAfter = 5 * time.Second

// storeAgain stores the blobs that the nodes may have removed as unused while the later ones were uploaded. stored has the time of each.
func (im *Importer) storeAgain(ctx context.Context, hold *blob.Hold, stored map[string]time.Time) (failed error) {
	committed := time.Now()
	for digest, at := range stored {
		if committed.Sub(at) < unprotectedAfter {
			continue
		}
		content, err := hold.Get(digest)
		if err == nil {
			_, err = im.PutBlob(ctx, content)
			err = errors.Join(err, content.Close())
		}
		if err != nil {
			failed = fmt.Errorf("the project's content %s may be missing: %w; if kontiki alerts reports it as lost, redeploy the project", digest, err)
		}
	}
	return failed
}

// commands returns b with encrypted secrets and its newest snapshots, the commands that import the older ones, and warnings.
func (im *Importer) commands(ctx context.Context, c contents, b fsm.ProjectImport) (fsm.ProjectImport, []fsm.SnapshotsImport, []string, error) {
	if err := im.Secrets.SealProject(ctx, &b); err != nil {
		return b, nil, nil, err
	}
	snapshots, warnings, err := im.findSnapshots(ctx, c, &b.Project)
	if err != nil && len(b.Project.Volumes) == 0 && c.Catalog == "" {
		warnings = append(warnings, fmt.Sprintf("cannot check S3 for volumes that are newer than the backup: %v. If the project had any, fix the error, delete the project and restore it again", err))
	} else if err != nil {
		return b, nil, nil, errs.New(errs.Conflict, "cannot read the project's snapshots: %w", err).
			WithHint("%s; or use --no-snapshots to restore only the data in the backup", cmp.Or(errs.From(err).Hint, "try again"))
	}
	if err := remote.CheckLevel(im.State(), snapshots); err != nil {
		return b, nil, nil, err
	}
	if im.State().Has(feature.CompactImports) {
		b.Compact()
	}
	if len(snapshots) > 0 {
		b.Snapshots, snapshots = &snapshots[0], snapshots[1:]
	}
	return b, snapshots, warnings, nil
}

// findSnapshots returns the commands that import the project's snapshots.
func (im *Importer) findSnapshots(ctx context.Context, c contents, p *fsm.Project) (_ []fsm.SnapshotsImport, warnings []string, err error) {
	var b *fsm.SnapshotsImport
	switch {
	case c.CatalogKey == nil:
	case c.Catalog != "":
		b, err = im.Snapshots.FindCatalog(ctx, p, c.CatalogKey, c.Catalog)
	default:
		b, warnings, err = im.searchSnapshots(ctx, c, p)
	}
	if err != nil || b == nil {
		return nil, warnings, err
	}
	if !slices.ContainsFunc(b.Snapshots, func(v fsm.VolumeSnapshot) bool { return v.Root == c.NewestRoot }) {
		warnings = append(warnings, remote.OutdatedCatalog(*b, c.Newest)...)
	}
	if b.Archived, err = wal.Archived(ctx, im.Snapshots, b.Snapshots, backup.VolumeNames(c.Data, p.Name)); err != nil {
		return nil, warnings, err
	}
	b.Recover, b.BackupAt = true, c.BackupAt
	return b.Split(), warnings, nil
}

// searchSnapshots returns the project's snapshots, or nil. If the backup is of this cluster, or of the one that it
// was restored from until then, its current generation has the newest ones.
func (im *Importer) searchSnapshots(ctx context.Context, c contents, p *fsm.Project) (_ *fsm.SnapshotsImport, warnings []string, _ error) {
	s, generations := im.State(), []string{c.Snapshots}
	if s.Cluster().ID == c.Cluster && remote.OfAnotherCopy(s, c.Snapshots, c.BackupAt) {
		warnings = append(warnings, "the backup was created by another copy of this cluster, so only that copy's snapshots are used. "+
			"For the data of this one, restore a backup that it has created")
	} else if s.Cluster().ID == c.Cluster {
		generations = remote.GenerationsSince(s, c.Snapshots)
	}
	generations = slices.DeleteFunc(append(generations, c.Earlier), func(url string) bool { return url == "" })
	b, skipped, err := im.Snapshots.FindProject(ctx, p, c.CatalogKey, generations...)
	if err == nil && b == nil && c.InS3 {
		err = errs.New(errs.NotFound, "the snapshots are no longer in %s", c.Snapshots).
			WithHint("check the backup_endpoint setting (snapshots are removed seven days after their project is deleted)")
	}
	if warnings = append(warnings, skipped...); err != nil {
		return nil, warnings, err
	}
	copies, err := im.Snapshots.OtherCopies(ctx, p, c.CatalogKey, c.Snapshots, c.BackupAt, b)
	if warnings = append(warnings, copies...); err != nil {
		warnings = append(warnings, fmt.Sprintf("cannot check whether another copy of the project has newer snapshots: %v", err))
	}
	if b == nil {
		return nil, warnings, nil
	}
	if name, earlier := strings.CutPrefix(b.Catalog, c.Earlier+"/"); earlier { // WAL reaches a new location before the snapshots do
		for i, v := range b.Snapshots {
			if len(v.Bases) > 0 {
				b.Snapshots[i].OtherS3 = append(v.OtherS3, c.Snapshots+"/"+name)
			}
		}
	}
	return b, warnings, nil
}
