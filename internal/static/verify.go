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

// Verify compares a release with its manifest and changes nothing in it: names, sizes and modes, and with through, which the files
// are read through, their content too. NotFound: it is absent; Digest: it differs; any other error says nothing about it.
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
		s.describeEarlier(release{project: project, deployment: deployment, manifest: manifest})
	}
	return err
}

// describeEarlier writes down what servers go by where the version that made the release did not. Where the project is being changed the
// next time will do.
func (s *Sites) describeEarlier(want release) {
	if _, err := os.Lstat(marksFile(s.project(want.project), want.deployment)); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	leave, err := s.enter(ctx, want.project, want.deployment)
	if err != nil {
		return
	}
	defer leave()
	if ok, err := realDir(filepath.Join(s.releases(want.project), want.deployment)); err == nil && ok {
		s.describe(want)
	}
}

// Disk tells how much room there is where the releases are.
func (s *Sites) Disk() (inventory.Disk, error) {
	free, total, err := disk.Space(s.static)
	return inventory.Disk{Free: free, Total: total}, err
}
