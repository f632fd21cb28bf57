package static

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/source"
)

// Reusable returns the directories of the releases that are most likely to share files with the given release. These
// are the release itself (if it is being repaired), the project's current release, and the newest other release.
// Releases of different projects never share files.
func (s *Sites) Reusable(project, deployment string) (dirs []string) {
	inv, _ := s.Inventory(project) // on failure, all files are extracted
	newest := ""
	for _, id := range inv.Releases {
		if id != deployment {
			newest = id
		}
	}
	for _, id := range []string{deployment, inv.Current, newest} {
		if dir := filepath.Join(s.releases(project), id); slices.Contains(inv.Releases, id) && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// repairShared repairs the other releases that share damaged files, through hard links, with the given release. It
// takes the intact files from the replacement release in temp. It must run before the damaged release is replaced, so
// that the damage is detected again after a crash.
func (s *Sites) repairShared(ctx context.Context, want release, temp string) error {
	root, err := os.OpenRoot(s.releases(want.project))
	if err != nil {
		return fmt.Errorf("failed to repair files shared between site releases: %w", err)
	}
	defer root.Close()
	r := sharedRepair{root: root, damaged: want.deployment, repaired: filepath.Base(temp)}
	files := slices.DeleteFunc(slices.Clone(want.manifest.Files), func(f source.File) bool { return !r.isSharedAndReplaced(f) })
	if len(files) == 0 {
		return nil
	}
	inv, err := s.Inventory(want.project)
	if err != nil {
		return err
	}
	for _, id := range inv.Releases {
		if id == want.deployment {
			continue
		}
		etags, _ := os.ReadFile(etagsFile(s.project(want.project), id)) // on error, etags is empty and relink leaves this release unchanged
		err := r.relink(id, files, string(etags))
		s.server.forget(filepath.Join(root.Name(), id))
		if err != nil {
			return err
		}
	}
	if err := s.syncer.Begin()(ctx); err != nil {
		return err
	}
	return fault.Point("static.shared.after")
}

// sharedRepair holds the inputs of repairShared. root is the project's releases directory; damaged and repaired name
// the damaged release and its replacement in that directory.
type sharedRepair struct {
	root              *os.Root
	damaged, repaired string
}

func (r sharedRepair) isSharedAndReplaced(f source.File) bool {
	info, err := r.root.Lstat(filepath.Join(r.damaged, f.Path))
	return err == nil && info.Mode().IsRegular() && info.Sys().(*syscall.Stat_t).Nlink > 1 && !r.shares(r.repaired, f)
}

// shares reports whether f in the given release is a hard link to f in the damaged release.
func (r sharedRepair) shares(release string, f source.File) bool {
	a, errA := r.root.Lstat(filepath.Join(r.damaged, f.Path))
	b, errB := r.root.Lstat(filepath.Join(release, f.Path))
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// relink replaces a release's damaged files with hard links to the repaired files. etags is the content of the
// release's ETags file. A file is replaced only if etags confirms that it should have the same content, because the
// existing hard link may not have been created by Kontiki.
func (r sharedRepair) relink(release string, files []source.File, etags string) error {
	expected := map[string]bool{}
	for line := range strings.Lines(etags) {
		expected[line] = true
	}
	for _, f := range files {
		if !expected[etagLine(f)] || !r.shares(release, f) {
			continue
		}
		if err := fault.Point("static.shared.before"); err != nil {
			return err
		}
		link := tempPrefix + r.damaged + "-" + rand.Text()
		if err := r.root.Link(filepath.Join(r.repaired, f.Path), link); err != nil {
			return disk.Error(err, "repair %q in release %s", f.Path, release)
		}
		if err := r.root.Rename(link, filepath.Join(release, f.Path)); err != nil {
			return disk.Error(errors.Join(err, r.root.Remove(link)), "repair %q in release %s", f.Path, release)
		}
	}
	return nil
}
