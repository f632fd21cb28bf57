package source

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/internal/base/disk"
)

// Redactable returns the files in selected.Secret whose content can be removed from the archive, because no build or
// mount in selected needs the file under any of its names. The result maps each file to the archive entry that holds
// its content. tree is the unpacked archive.
func (s Survey) Redactable(tree *Folder, selected Selection) (map[string]string, error) {
	var builds []buildFilter
	for _, b := range selected.Builds {
		filter, err := newBuildFilter(b, tree.readText)
		if err != nil {
			return nil, err
		}
		builds = append(builds, filter)
	}
	mounted := slices.Clone(selected.Files)
	for _, name := range selected.Files {
		mounted = append(mounted, tree.realPath(name))
	}
	needed := func(entry string) bool {
		name, _ := under(s.Root, entry)
		return slices.ContainsFunc(mounted, func(dir string) bool { return isAncestor(dir, name) }) ||
			slices.ContainsFunc(builds, func(b buildFilter) bool { return b.reads(name, false) })
	}
	entries := map[string]string{}
	for _, name := range selected.Secret {
		entry := path.Join(s.Root, tree.realPath(name))
		for original, links := range s.same {
			if slices.Contains(links, entry) {
				entry = original
			}
		}
		if !slices.ContainsFunc(append([]string{path.Join(s.Root, name), entry}, s.same[entry]...), needed) {
			entries[name] = entry
		}
	}
	return entries, nil
}

// realPath resolves the symbolic links in a path of the tree. It returns name if the path does not lead to a file of the tree.
func (f *Folder) realPath(name string) string {
	root, errRoot := filepath.EvalSymlinks(f.Root.Name())
	resolved, err := filepath.EvalSymlinks(filepath.Join(root, name))
	if rel, ok := strings.CutPrefix(resolved, root+string(filepath.Separator)); ok && err == nil && errRoot == nil {
		return filepath.ToSlash(rel)
	}
	return name
}

// Redact copies an archive to w as a plain tar, without the content of the given entries.
func Redact(ctx context.Context, file disk.File, format Format, entries []string, w io.Writer) error {
	limits := DefaultLimits
	limits.Links = true
	c := contextWriter{out: tar.NewWriter(w), buf: make([]byte, copySize)}
	err := Walk(ctx, file, format, limits, func(e Entry, r io.Reader) error {
		if slices.Contains(entries, e.Name) {
			e.Size, r = 0, strings.NewReader("")
		}
		return c.entry(e.Name, e, r)
	})
	if err == nil {
		err = c.out.Close()
	}
	if err != nil {
		return fmt.Errorf("failed to copy the source archive: %w", err)
	}
	return nil
}
