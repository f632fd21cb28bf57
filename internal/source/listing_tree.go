package source

import (
	"bytes"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
)

// ListingTree presents a Listing as a file system. A file whose content is not in Listing.Texts reads as empty. A
// ListingTree is not safe for concurrent use.
type ListingTree struct {
	gitIgnores
	// Unknown lists the files that were opened although the listing does not have their content.
	Unknown []string

	texts   map[string][]byte
	entries map[string]*listedEntry
}

// Tree returns the chosen files of the listing as a file system.
func (l Listing) Tree(chosen Chosen) *ListingTree {
	t := &ListingTree{gitIgnores: newGitIgnores(l.text), texts: l.Texts, entries: map[string]*listedEntry{".": {name: ".", mode: fs.ModeDir}}}
	for _, f := range chosen.Files {
		t.add(f.Path, &listedEntry{name: path.Base(f.Path), size: f.Size})
	}
	return t
}

// add stores an entry and the folders above it. Choose has verified the path.
func (t *ListingTree) add(name string, e *listedEntry) {
	dir := path.Dir(name)
	if t.entries[dir] == nil {
		t.add(dir, &listedEntry{name: path.Base(dir), mode: fs.ModeDir})
	}
	t.entries[name], t.entries[dir].children = e, append(t.entries[dir].children, fs.FileInfoToDirEntry(e))
}

func (t *ListingTree) find(name string) (*listedEntry, error) {
	if e := t.entries[name]; e != nil {
		return e, nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// Stat implements fs.StatFS.
func (t *ListingTree) Stat(name string) (fs.FileInfo, error) {
	e, err := t.find(name)
	if err != nil {
		return nil, err
	}
	return e, nil
}

// ReadDir implements fs.ReadDirFS.
func (t *ListingTree) ReadDir(name string) ([]fs.DirEntry, error) {
	e, err := t.find(name)
	if err != nil {
		return nil, err
	}
	return slices.SortedFunc(slices.Values(e.children), func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) }), nil
}

// Open implements fs.FS.
func (t *ListingTree) Open(name string) (fs.File, error) {
	e, err := t.find(name)
	if err != nil {
		return nil, err
	}
	text, known := t.texts[name]
	if !known && e.size > 0 {
		t.Unknown = append(t.Unknown, name)
	}
	return listedFile{bytes.NewReader(text), e}, nil
}

// listedEntry is a file or a folder of a ListingTree. It implements fs.FileInfo.
type listedEntry struct {
	name     string
	size     int64
	mode     fs.FileMode
	children []fs.DirEntry
}

func (e *listedEntry) Name() string       { return e.name }
func (e *listedEntry) Size() int64        { return e.size }
func (e *listedEntry) Mode() fs.FileMode  { return e.mode }
func (e *listedEntry) ModTime() time.Time { return time.Time{} }
func (e *listedEntry) IsDir() bool        { return e.mode.IsDir() }
func (e *listedEntry) Sys() any           { return nil }

// listedFile is an open file of a ListingTree.
type listedFile struct {
	*bytes.Reader
	entry *listedEntry
}

func (f listedFile) Stat() (fs.FileInfo, error) { return f.entry, nil }
func (f listedFile) Close() error               { return nil }
