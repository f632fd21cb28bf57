package source

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"kontiki/internal/base/disk"
	"kontiki/internal/base/textfile"
)

// GeneratedBuild is a build whose Dockerfile is not in the source.
type GeneratedBuild struct {
	Context    string // a folder of the tree; "." for the whole tree
	Name       string // the Dockerfile's name in the context
	Dockerfile string
	Ignore     []string // .dockerignore patterns that take precedence over the folder's own
}

// GeneratedContext is like Context, and adds the Dockerfile with an ignore file of its own.
func GeneratedContext(ctx context.Context, file disk.File, format Format, b GeneratedBuild, w io.Writer) error {
	s, err := surveyContext(ctx, file, format)
	if err != nil {
		return err
	}
	var own []byte
	c := contextWriter{out: tar.NewWriter(w), buf: make([]byte, copySize)}
	err = s.walkTree(ctx, file, format, func(name string) (string, bool) {
		name, ok := inside(b.Context, name)
		return name, ok && !strings.HasPrefix(name, b.Name)
	}, func(name string, e Entry, r io.Reader) (err error) {
		if name == dockerignoreFile && e.Same == "" {
			if own, err = textfile.ReadAll(r, name); err != nil {
				return err
			}
			r = bytes.NewReader(own)
		}
		return c.entry(name, e, r)
	})
	if err == nil {
		own, err = textfile.Decode(dockerignoreFile, own)
	}
	if err != nil {
		return err
	}
	files := map[string]string{b.Name: b.Dockerfile, b.Name + dockerignoreFile: string(own) + "\n" + strings.Join(b.Ignore, "\n") + "\n"}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := c.entry(name, Entry{Size: int64(len(files[name])), Mode: 0o644, Time: time.Now()}, strings.NewReader(files[name])); err != nil {
			return fmt.Errorf("failed to write the build context: %w", err)
		}
	}
	return c.out.Close()
}

// Checkout returns the folder without its untracked, git-ignored files and those that omit reports.
func (f *Folder) Checkout(omit func(name string) bool) fs.FS { return checkout{f, omit} }

type checkout struct {
	folder *Folder
	omit   func(name string) bool
}

func (c checkout) Stat(name string) (fs.FileInfo, error) {
	info, err := c.folder.Stat(name)
	if err == nil && (c.omit(name) || c.folder.notInCheckout(name, info.IsDir())) {
		return nil, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
	}
	return info, err
}

func (c checkout) Open(name string) (fs.File, error) {
	if _, err := c.Stat(name); err != nil {
		return nil, err
	}
	return c.folder.Open(name)
}

// Unbuilt is Survey.Unbuilt for the top of a folder.
func (f *Folder) Unbuilt() bool {
	var files []File
	for _, name := range headFiles {
		if f.Has(name) {
			files = append(files, File{Path: name})
		}
	}
	return SurveyFolder(f.Root.Name(), files).Unbuilt()
}

// Unbuilt is Survey.Unbuilt for a listing.
func (l Listing) Unbuilt() bool {
	return surveyFiles(l.Files, func(name string) []byte { return l.Texts[name] }).Unbuilt()
}

// Unbuilt reports whether index.html loads sources that only work after the build script of package.json has run. A page that
// compiles them in the browser works as it is.
func (s Survey) Unbuilt() bool {
	page := string(s.heads.of(path.Join(s.Root, indexFile)))
	inBrowser := slices.ContainsFunc([]string{"text/babel", "text/jsx", "text/coffeescript", "text/typescript", "stylesheet/less", "importmap"}, func(kind string) bool {
		return strings.Contains(page, kind)
	})
	return !inBrowser && s.UnbuiltWarning("") != ""
}
