//go:build linux

package project

import (
	"archive/tar"
	"context"
	"fmt"
	"io"

	"kontiki/errs"
	"kontiki/fsm"
)

// Remaining returns the commands that import the older snapshots of a project whose Import was interrupted. It reads only the
// start of the archive.
func (im *Importer) Remaining(ctx context.Context, p *fsm.Project, archive io.Reader) ([]fsm.SnapshotsImport, error) {
	c, head, err := readHead(tar.NewReader(archive))
	if err != nil {
		return nil, err
	}
	if p.UnfinishedRestore != "" && (head.Backup != p.UnfinishedRestore || head.Project.Name != p.Name) {
		return nil, errs.New(errs.Exists, "project %q already exists: it was partly restored from a different backup", p.Name).
			WithHint("to finish that restore, repeat it with %s; to use this backup, delete the project first", p.UnfinishedRestore)
	}
	if p.UnfinishedRestore == "" || c.CatalogKey == nil { // the import is not part of a project restore, or --no-snapshots
		return nil, nil
	}
	if c.Catalog != "" && c.Catalog != p.UnfinishedImport {
		return nil, errs.New(errs.Exists, "project %q already exists: it was partly restored from %s", p.Name, p.UnfinishedImport).
			WithHint("to use other snapshots, delete the project first")
	}
	b, err := im.Snapshots.FindRemaining(ctx, p, c.CatalogKey)
	if err != nil {
		return nil, fmt.Errorf("project %q is restored, but its older snapshots cannot be imported: %w", p.Name, err)
	}
	return b.Split(), nil
}

// Warnings searches for an archive's snapshots again, and returns what Import has warned of. It reads only the start of the archive.
func (im *Importer) Warnings(ctx context.Context, archive io.Reader) (warnings []string) {
	c, b, err := readHead(tar.NewReader(archive))
	if err == nil {
		_, _, warnings, err = im.commands(ctx, c, b)
	}
	if err != nil {
		return []string{fmt.Sprintf("an earlier attempt has created the project, and may have skipped newer snapshots. Checking for them failed: %v", err)}
	}
	return warnings
}
