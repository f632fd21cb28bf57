package source

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// linkTarget returns the slash-separated target of a link, or "" for other files.
func (l *lister) linkTarget(name, at string, info fs.FileInfo) (target string, err error) {
	switch {
	case l.windows != nil:
		if target, err = l.windows.unixTarget(name, l.windows.linkTarget(name, at, info)); err != nil {
			return "", cannotPack(name, err)
		}
	case info.Mode()&fs.ModeSymlink != 0:
		if target, err = os.Readlink(at); err != nil {
			return "", fmt.Errorf("failed to list folder: %w", err)
		}
	}
	return target, nil
}

// link packs a symbolic link: unchanged for an image build, or as a copy of its target for a site. A site's link must
// stay inside the folder.
func (l *lister) link(name, at, target string, link fs.FileInfo) error {
	if l.context != nil {
		return l.take(packEntry{Path: name, Mode: 0o777, from: at, link: target, time: link.ModTime()})
	}
	if l.followed++; l.followed > DefaultLimits.Files {
		return cannotPack(name, errTooManyLinks)
	}
	root, err := filepath.EvalSymlinks(l.dir)
	if err != nil {
		return fmt.Errorf("failed to list folder: %w", err)
	}
	to := at
	if l.windows != nil { // EvalSymlinks follows neither junctions nor git's text files
		to = filepath.Join(filepath.Dir(at), target)
	}
	to, err = filepath.EvalSymlinks(to)
	if err != nil {
		return cannotPack(name, errDanglingLink)
	}
	rel, err := filepath.Rel(root, to)
	if err != nil || !filepath.IsLocal(rel) {
		return cannotPack(name, errors.New("the entry is a symbolic link to a path outside the folder"))
	}
	info, err := os.Lstat(to)
	if err != nil {
		return fmt.Errorf("failed to list folder: %w", err)
	}
	if l.secrets.has(filepath.ToSlash(rel), info.IsDir()) && !l.secrets.has(name, info.IsDir()) {
		l.left = append(l.left, name)
		return nil
	}
	if reason := checkMode(plainMode(info.Mode()).Type()); reason != nil {
		return cannotPack(name, reason)
	}
	if !info.IsDir() {
		return l.add(name, to, info)
	}
	if l.rules.match(name, true) {
		return nil
	}
	around := func(path string) bool { return strings.HasPrefix(filepath.ToSlash(path)+"/", filepath.ToSlash(to)+"/") }
	if real, err := filepath.EvalSymlinks(filepath.Dir(at)); err != nil || around(real) || slices.ContainsFunc(l.within, around) {
		return cannotPack(name, errSelfLink)
	}
	l.within = append(l.within, to)
	defer func() { l.within = l.within[:len(l.within)-1] }()
	return l.add(name, to, info)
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
		l.withheld[info.Size()] = append(l.withheld[info.Size()], info)
	}
	return nil
}

// excludeSecretLinks removes files that are secret files under another name.
func (l *lister) excludeSecretLinks() {
	l.files = slices.DeleteFunc(l.files, func(f packEntry) bool {
		same := func(secret fs.FileInfo) bool { return os.SameFile(secret, f.info) }
		out := slices.ContainsFunc(l.withheld[f.Size], same) && !l.secrets.has(f.Path, false)
		if out {
			l.left = append(l.left, f.Path)
		}
		return out
	})
}
