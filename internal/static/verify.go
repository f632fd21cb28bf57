package static

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"kontiki/internal/base/disk"
	"kontiki/internal/source"
	"kontiki/inventory"
)

// Verify compares a release's names, sizes and modes with its manifest, without modifying the release. If the through
// argument is not nil, Verify also compares the contents, and wraps the reader of each file with that function. It
// returns NotFound if the release is missing and Digest if it differs; any other error means that the check could not
// be completed.
func (s *Sites) Verify(project, deployment string, manifest source.Manifest, through func(io.Reader) io.Reader) error {
	if err := checkNames(project, deployment); err != nil {
		return err
	}
	dir := filepath.Join(s.releases(project), deployment)
	var err error
	if through == nil {
		err = source.VerifyTree(dir, manifest, false)
	} else {
		err = source.VerifyContent(dir, manifest, through)
	}
	if err == nil {
		s.backfillMetadata(release{project: project, deployment: deployment, manifest: manifest})
	}
	return err
}

// backfillMetadata writes the serving metadata for a release created by an older Kontiki version. If the project is
// locked, it does nothing, and a later call writes the metadata.
func (s *Sites) backfillMetadata(want release) {
	if _, err := os.Lstat(etagsFile(s.project(want.project), want.deployment)); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	leave, err := s.lockProject(ctx, want.project, want.deployment)
	if err != nil {
		return
	}
	defer leave()
	if ok, err := realDir(filepath.Join(s.releases(want.project), want.deployment)); err == nil && ok {
		s.describe(want)
	}
}

// Disk returns the free and total space of the disk that holds the releases.
func (s *Sites) Disk() (inventory.Disk, error) {
	free, total, err := disk.Space(s.static)
	return inventory.Disk{Free: free, Total: total}, err
}
