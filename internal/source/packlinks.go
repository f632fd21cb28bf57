package source

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// link packs a symbolic link: unchanged for an image build, or as a copy of its target for a site. A site's link must
// stay inside the folder.
func (l *lister) link(name, at string) error {
	if l.context != nil {
		return l.keepLink(name, at)
	}
	if l.followed++; l.followed > DefaultLimits.Files {
		return cannotPack(name, errTooManyLinks)
	}
	root, err := filepath.EvalSymlinks(l.dir)
	if err != nil {
		return fmt.Errorf("list folder: %w", err)
	}
	to, err := filepath.EvalSymlinks(at)
	if err != nil {
		return cannotPack(name, errDanglingLink)
	}
	rel, err := filepath.Rel(root, to)
	if err != nil || !filepath.IsLocal(rel) {
		return cannotPack(name, errors.New("it is a symbolic link to a path outside the folder"))
	}
	info, err := os.Lstat(to)
	if err != nil {
		return fmt.Errorf("list folder: %w", err)
	}
	if l.secrets.has(filepath.ToSlash(rel), info.IsDir()) && !l.secrets.has(name, info.IsDir()) {
		l.left = append(l.left, name)
		return nil
	}
	if reason := checkMode(info.Mode().Type()); reason != nil {
		return cannotPack(name, reason)
	}
	if !info.IsDir() {
		return l.add(name, to, info)
	}
	if l.rules.match(name, true) {
		return nil
	}
	around := func(path string) bool { return strings.HasPrefix(path+"/", to+"/") }
	if real, err := filepath.EvalSymlinks(filepath.Dir(at)); err != nil || around(real) || slices.ContainsFunc(l.within, around) {
		return cannotPack(name, errSelfLink)
	}
	l.within = append(l.within, to)
	defer func() { l.within = l.within[:len(l.within)-1] }()
	return l.add(name, to, info)
}

// keepLink packs a symbolic link without following it.
func (l *lister) keepLink(name, at string) error {
	target, err := os.Readlink(at)
	if err != nil {
		return fmt.Errorf("list folder: %w", err)
	}
	info, err := os.Lstat(at)
	if err != nil {
		return fmt.Errorf("list folder: %w", err)
	}
	return l.take(packEntry{File: File{Path: name, Mode: 0o777}, from: at, link: target, time: info.ModTime()})
}

// note is called for every name in a site's folder, even excluded ones. It counts names reached through links and marks
// secret files.
func (l *lister) note(name, at string, e fs.DirEntry) error {
	if l.context != nil {
		return nil
	}
	if len(l.within) > 0 {
		if l.seen++; l.seen > maxVisitedPerFile*DefaultLimits.Files {
			return cannotPack(name, errTooManyLinks)
		}
	}
	if e.IsDir() || !l.secrets.has(name, false) || e.Type()&fs.ModeSymlink != 0 && !isSettings(name) {
		return nil
	}
	if info, err := os.Stat(at); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		l.withheld[inodeOf(info)] = true
	}
	return nil
}

// excludeSecretLinks removes files that are secret files under another name.
func (l *lister) excludeSecretLinks() {
	l.files = slices.DeleteFunc(l.files, func(f packEntry) bool {
		out := l.context == nil && l.withheld[f.node] && !l.secrets.has(f.Path, false)
		if out {
			l.left = append(l.left, f.Path)
		}
		return out
	})
}

// inode identifies a file on disk regardless of its name.
type inode struct{ device, number uint64 }

func inodeOf(info fs.FileInfo) inode {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return inode{uint64(stat.Dev), stat.Ino}
	}
	return inode{}
}
