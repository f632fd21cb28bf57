package source

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"kontiki/internal/base/disk"
)

// Files gives the same view of a tree in an archive, a folder or a Listing.
type Files struct {
	survey Survey
	read   func(names []string) (map[string]string, error)
}

// Files returns the files of the surveyed archive.
func (s Survey) Files(ctx context.Context, file disk.File, format Format) Files {
	return Files{s, func(names []string) (map[string]string, error) {
		texts := map[string]string{}
		err := s.walkTree(ctx, file, format, func(name string) (string, bool) { return name, slices.Contains(names, name) }, func(name string, e Entry, r io.Reader) error {
			if e.Dir || e.Link != "" || e.Same != "" {
				return nil
			}
			text, err := io.ReadAll(io.LimitReader(r, maxHeadSize))
			texts[name] = string(text)
			return err
		})
		return texts, err
	}}
}

// FolderFiles returns the given files of a local folder.
func FolderFiles(dir string, files []File) Files {
	return filesOf(files, func(name string) []byte { return readHead(dir, name) })
}

// ChosenFiles returns the chosen files of the listing. A file whose content is not in Texts reads as empty.
func (l Listing) ChosenFiles(chosen Chosen) Files {
	return filesOf(chosen.Files, func(name string) []byte { return l.Texts[name] })
}

func filesOf(files []File, read func(name string) []byte) Files {
	s := surveyFiles(files, read)
	return Files{s, func(names []string) (map[string]string, error) {
		texts := map[string]string{}
		for _, name := range names {
			texts[name] = string(read(path.Join(s.Root, name)))
		}
		return texts, nil
	}}
}

// readHead returns the beginning of a file in a folder, or nil if it is unreadable.
func readHead(dir, name string) []byte {
	in, err := os.Open(filepath.Join(dir, filepath.FromSlash(name)))
	if err != nil {
		return nil
	}
	defer in.Close()
	text, _ := io.ReadAll(io.LimitReader(in, maxHeadSize))
	return text
}

// Names returns the paths below the tree's root that its ignore file does not exclude, in no particular order.
func (f Files) Names() (names []string) {
	rules := f.survey.ignores.ignoreMatcher()
	for name := range f.survey.files {
		if name, ok := under(f.survey.Root, name); ok && !rules.isIgnored(name, false) {
			names = append(names, name)
		}
	}
	return names
}

// Heads returns the beginnings of files, by name. It reads an archive once, and only if the survey has not kept them all.
func (f Files) Heads(names ...string) (map[string]string, error) {
	texts := map[string]string{}
	for _, name := range names {
		if !slices.Contains(headFiles, name) {
			return f.read(names)
		}
		texts[name] = string(f.survey.heads.of(path.Join(f.survey.Root, name)))
	}
	return texts, nil
}

// ReadBy returns those of the named files that a build can read.
func (f Files) ReadBy(b BuildPaths, names []string) ([]string, error) {
	if names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !f.survey.Has(name) }); len(names) == 0 {
		return nil, nil
	}
	filter, err := newBuildFilter(b, func(name string) ([]byte, error) {
		if !f.survey.Has(name) {
			return nil, fs.ErrNotExist
		}
		texts, err := f.read([]string{name})
		return []byte(texts[name]), err
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(name string) bool { return !filter.reads(name, false) }), nil
}

// Unbuilt is Survey.Unbuilt.
func (f Files) Unbuilt() bool { return f.survey.Unbuilt() }
