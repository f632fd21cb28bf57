package static

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/source"
)

// release identifies a release and its expected content.
type release struct {
	project, deployment string
	manifest            source.Manifest
	deep                bool // compare contents too, not only names, sizes and modes
}

// EnsureRelease ensures that a release exists, matches its manifest and is durable. An existing release gets only a
// quick check; a release that is partial or does not match is replaced. extract must fill an empty directory with
// verified content, as source.Extract does. EnsureRelease returns extract's errors, file system errors, DiskFull, or
// Digest if the result does not match the manifest. A failure leaves nothing behind.
func (s *Sites) EnsureRelease(ctx context.Context, project, deployment string, manifest source.Manifest, extract func(dst string) error) error {
	return s.ensureRelease(ctx, release{project, deployment, manifest, false}, extract)
}

// RepairRelease is like EnsureRelease but also compares file contents, for a release that may have been modified.
func (s *Sites) RepairRelease(ctx context.Context, project, deployment string, manifest source.Manifest, extract func(dst string) error) error {
	return s.ensureRelease(ctx, release{project, deployment, manifest, true}, extract)
}

func (s *Sites) ensureRelease(ctx context.Context, want release, extract func(dst string) error) error {
	leave, err := s.lockProject(ctx, want.project, want.deployment)
	if err != nil {
		return err
	}
	defer leave()
	dir := s.releases(want.project)
	if err := errors.Join(ensureDir(s.project(want.project)), ensureDir(dir)); err != nil {
		return err
	}
	if err := removeAll(dir, tempPrefix+want.deployment+"-", oldPrefix+want.deployment+"-"); err != nil {
		return err
	}
	final := filepath.Join(dir, want.deployment)
	err = source.VerifyTree(final, want.manifest, want.deep)
	switch errs.CodeOf(err) {
	case "":
		s.describe(want)
		return s.durable.ensure(final, "")
	case errs.NotFound, errs.Digest:
	default:
		return err // the check failed, so do not replace a release that may be fine
	}
	damaged := errs.CodeOf(err) == errs.Digest
	temp, err := s.extract(ctx, want, extract)
	if err == nil && damaged {
		err = s.repairShared(ctx, want, temp)
	}
	if err == nil {
		err = s.publish(temp, final)
	}
	if err == nil {
		s.describe(want)
	}
	if temp != "" {
		err = errors.Join(err, removeTree(temp)) // temp now holds either the failed extraction or the replaced release
	}
	return err
}

// extract fills a temporary directory with the release and syncs it. It returns the directory even on failure.
func (s *Sites) extract(ctx context.Context, want release, extract func(dst string) error) (string, error) {
	temp := filepath.Join(s.releases(want.project), tempPrefix+want.deployment+"-"+rand.Text())
	if err := fault.Point("static.extract.before"); err != nil {
		return "", err
	}
	if err := disk.CheckSpace(s.static, want.manifest.Bytes()); err != nil {
		return "", fmt.Errorf("not enough disk space for the release: %w", err)
	}
	sync := s.syncer.Begin()
	if err := os.Mkdir(temp, 0o755); err != nil {
		return "", disk.Error(err, "create release directory")
	}
	if err := os.Chmod(temp, 0o755); err != nil {
		return temp, fmt.Errorf("failed to create release directory: %w", err)
	}
	if err := extract(temp); err != nil {
		return temp, err
	}
	if err := fault.Point("static.extract.after"); err != nil {
		return temp, err
	}
	if err := source.VerifyTree(temp, want.manifest, want.deep); err != nil {
		return temp, err
	}
	return temp, sync(ctx)
}

// publish renames a synced directory to final. Anything that was at final ends up at temp.
func (s *Sites) publish(temp, final string) error {
	if err := fault.Point("static.release.rename.before"); err != nil {
		return err
	}
	s.durable.changing(final)
	_, err := os.Lstat(final)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = os.Rename(temp, final)
	case err == nil:
		err = exchange(temp, final)
	}
	if err != nil {
		return disk.Error(err, "rename release directory")
	}
	s.server.forget(final)
	if err := s.durable.ensure(final, ""); err != nil {
		return err
	}
	return fault.Point("static.release.rename.after")
}

// exchange swaps two paths atomically, so that readers always find a release. On a file system that cannot do that, the
// release is briefly missing.
func exchange(temp, final string) error {
	err := unix.Renameat2(unix.AT_FDCWD, temp, unix.AT_FDCWD, final, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) {
		return exchangeByRenames(temp, final)
	}
	return err
}

// exchangeByRenames swaps two paths with three renames. If the process is killed in between, the release is either
// missing or correct, and a temporary directory is left behind.
func exchangeByRenames(temp, final string) error {
	old := filepath.Join(filepath.Dir(final), oldPrefix+filepath.Base(final)+"-"+rand.Text())
	if err := os.Rename(final, old); err != nil {
		return err
	}
	if err := os.Rename(temp, final); err != nil {
		return err
	}
	return os.Rename(old, temp)
}

// RemoveRelease deletes a release and its leftovers. A missing release is not an error; an attempt to remove the
// current release fails with code Conflict.
func (s *Sites) RemoveRelease(ctx context.Context, project, deployment string) error {
	leave, err := s.lockProject(ctx, project, deployment)
	if err != nil {
		return err
	}
	defer leave()
	for _, d := range []string{s.project(project), s.releases(project)} {
		if ok, err := realDir(d); err != nil || !ok {
			return err
		}
	}
	current, err := s.current(project)
	if err == nil && current == deployment {
		return errs.New(errs.Conflict, "release %s is the current release of %s", deployment, project).
			WithHint("make another deployment live first")
	}
	if code := errs.CodeOf(err); err != nil && code != errs.NotFound && code != errs.Conflict {
		return err
	}
	return s.removeRelease(project, deployment)
}

func (s *Sites) removeRelease(project, deployment string) error {
	dir := s.releases(project)
	if err := s.removeFileList(project, deployment); err != nil {
		return err
	}
	if err := s.remove(filepath.Join(dir, deployment), filepath.Join(dir, oldPrefix+deployment+"-"+rand.Text())); err != nil {
		return err
	}
	return removeAll(dir, tempPrefix+deployment+"-", oldPrefix+deployment+"-")
}

// RemoveProject deletes the project's webroot link, releases and links. A missing project is not an error. Files that
// Kontiki did not create at the project's paths are kept.
func (s *Sites) RemoveProject(ctx context.Context, project string) error {
	leave, err := s.lockProject(ctx, project)
	if err != nil {
		return err
	}
	defer leave()
	if ok, err := s.hasWebroot(project); err != nil {
		return err
	} else if ok {
		s.durable.changing(filepath.Join(s.www, project))
		if err := errors.Join(os.Remove(filepath.Join(s.www, project)), disk.SyncDir(s.www)); err != nil {
			return fmt.Errorf("failed to remove webroot: %w", err)
		}
	}
	if ok, err := realDir(s.project(project)); err != nil || !ok {
		return err
	}
	defer s.server.forget(s.project(project))
	inv, err := s.Inventory(project)
	if err != nil {
		return err
	}
	if inv.Current != "" {
		if err := s.leaveCurrent(project, inv.Current); err != nil {
			return err
		}
	}
	for _, deployment := range inv.Releases {
		if err := s.removeRelease(project, deployment); err != nil {
			return err
		}
	}
	return s.removeDirectories(project)
}

// removeDirectories removes what is left of a project without releases. A directory that has other files stays.
func (s *Sites) removeDirectories(project string) error {
	dir := s.project(project)
	failed := errors.Join(removeTree(filepath.Join(dir, fileListDir)), removeTree(filepath.Join(dir, etagsDir)), removeAll(dir, linkPrefix))
	if ok, _ := realDir(s.releases(project)); ok { // Inventory has reported any error
		failed = errors.Join(failed, removeAll(s.releases(project), tempPrefix, oldPrefix))
	}
	for _, d := range []string{s.releases(project), dir} {
		s.durable.forget(d)
		if err := syscall.Rmdir(d); err != nil && err != syscall.ENOENT && err != syscall.ENOTEMPTY && err != syscall.ENOTDIR {
			failed = errors.Join(failed, disk.Error(err, "remove %s", d))
		}
	}
	return errors.Join(failed, disk.SyncDir(s.static))
}

// remove renames path to old before deleting it, so that a partly deleted directory is never visible.
func (s *Sites) remove(path, old string) error {
	if err := fault.Point("static.remove.before"); err != nil {
		return err
	}
	err := os.Rename(path, old)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return disk.Error(err, "remove release")
	}
	s.server.forget(path)
	s.durable.forget(path)
	if err := disk.SyncDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := removeTree(old); err != nil {
		return err
	}
	return fault.Point("static.remove.after")
}
