package source

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/iofunc"
)

// maxReportedLinks is the maximum number of dangling links that are reported by name.
const maxReportedLinks = 20

// maxFollowedLinks limits the total number of links followed in a tree, because links whose paths go through other links
// multiply the work.
const maxFollowedLinks = 1 << 20

// archiveFile is a file and its path in the archive.
type archiveFile struct {
	path string
	node *treeNode
}

// layout computes the files of a tree, replacing links with their targets.
type layout struct {
	clone *clone
	rules ignores
	names *tree
	files []archiveFile
	dirs  int
	bytes int64

	ignoredProject []byte // see GitTree

	dangling int
	followed int // total links followed
}

func (c *clone) layout(root *treeNode) (*layout, error) {
	l := &layout{clone: c, names: newTree(math.MaxInt)}
	if file := l.settings(root, ignoreFile); file != nil {
		content, err := file.read(smallFile)
		if err != nil {
			return nil, err
		}
		if l.rules, err = parseIgnores(content); err != nil {
			return nil, err
		}
	}
	if err := l.readProject(root); err != nil {
		return nil, err
	}
	if err := l.directory("", root, []*treeNode{root}); err != nil {
		return nil, err
	}
	if len(l.files) == 0 {
		return nil, gitFailed("the commit has no files").WithField("git.ref").WithHint("specify a commit that has files")
	}
	if l.dangling > maxReportedLinks {
		l.clone.progressf("skipped %d dangling links in total", l.dangling)
	}
	slices.SortFunc(l.files, func(a, b archiveFile) int { return cmp.Compare(a.path, b.path) })
	return l, nil
}

// readProject drops the ignore rules that would exclude the project's output directory, and notes if they exclude the project file.
func (l *layout) readProject(root *treeNode) error {
	for _, name := range []string{ProjectFile, ProjectFileShort} {
		file := l.settings(root, name)
		if l.clone.Output == nil || file == nil {
			continue
		}
		content, err := file.read(smallFile)
		if err != nil {
			return err
		}
		if output := l.clone.Output(content); output != "" {
			l.rules = l.rules.without(output)
		}
		if l.rules.match(name, false) && (name == ProjectFile || l.settings(root, ProjectFile) == nil) {
			l.ignoredProject = content
		}
	}
	return nil
}

// settings returns the top-level file with the given name, following symbolic links, or nil if there is none.
func (l *layout) settings(root *treeNode, name string) *treeNode {
	file, err := follow(root, name, new(int))
	if err != nil || file.dir {
		return nil
	}
	return file
}

// directory adds the files of dir. within lists the directories that were entered to reach dir, for detecting link
// loops.
func (l *layout) directory(at string, dir *treeNode, within []*treeNode) error {
	for _, n := range dir.children {
		name := path.Join(at, n.name)
		if name == ignoreFile {
			continue
		}
		target := n
		if n.link != "" {
			if l.rules.match(name, false) && l.rules.match(name, true) {
				continue // excluded whether its target is a file or a directory
			}
			var err error
			if target, err = l.follow(n); errors.Is(err, errDanglingLink) {
				if l.dangling++; l.dangling <= maxReportedLinks {
					l.clone.progressf("skipped dangling link %q", name)
				}
				continue
			} else if err != nil {
				return err
			}
		}
		if l.rules.match(name, target.dir) {
			continue
		}
		if err := l.place(name, target, within); err != nil {
			return err
		}
	}
	return nil
}

func (l *layout) place(name string, n *treeNode, within []*treeNode) error {
	if err := checkName(name); err != nil {
		return badTree(name, err.Error())
	}
	if n.dir {
		if slices.Contains(within, n) {
			return badTree(name, "the entry is a link to a directory that contains the link")
		}
		if l.dirs++; l.dirs > l.clone.Limits.Files {
			return l.tooMany()
		}
		return l.directory(name, n, append(slices.Clip(within), n))
	}
	if err := l.names.add(name, false); err != nil {
		return badTree(name, err.Error())
	}
	limits := l.clone.Limits
	if l.bytes += n.size; l.bytes > limits.Bytes {
		return errs.New(errs.TooLarge, "the commit's files exceed %s in total", bytesize.Format(limits.Bytes)).
			WithHint("deploy from a smaller repository, or exclude files with %s", ignoreFile)
	}
	if l.files = append(l.files, archiveFile{name, n}); len(l.files) > limits.Files {
		return l.tooMany()
	}
	return nil
}

func (l *layout) tooMany() error {
	return errs.New(errs.TooLarge, "the commit has more than %d files and directories, including link targets", l.clone.Limits.Files).
		WithHint("deploy from a smaller repository, or exclude files with %s", ignoreFile)
}

// follow returns the target of a link, or errDanglingLink if the link is dangling.
func (l *layout) follow(n *treeNode) (*treeNode, error) {
	if err := l.clone.ctx.Err(); err != nil {
		return nil, err
	}
	hops := 0
	to, err := follow(n.parent, n.name, &hops)
	if l.followed += hops; l.followed > maxFollowedLinks {
		return nil, badTree(n.path(), "too many symbolic links in the repository point to other symbolic links")
	}
	switch {
	case errors.Is(err, errLinkEscapes):
		return nil, badTree(to.path(), fmt.Sprintf("the entry is a symbolic link to %+q, which is outside the repository", errs.Clip(to.link)))
	case errors.Is(err, errLinkLoop):
		return nil, badTree(to.path(), err.Error())
	}
	return to, err
}

// pack writes the tree's archive. A large archive is not compressed, so that it can share chunks with the archives of
// earlier commits.
func (c *clone) pack(root *treeNode) (*GitTree, error) {
	l, err := c.layout(root)
	if err != nil {
		return nil, err
	}
	format := TarZstd
	if Chunked(len(l.files), l.bytes) {
		format = Tar
	}
	f, err := os.Create(filepath.Join(c.dir, "tree."+string(format)))
	if err != nil {
		return nil, disk.Error(err, "pack the clone")
	}
	if err = l.write(f, format); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return &GitTree{File: f, Format: format, Files: len(l.files), Bytes: l.bytes, IgnoredProject: l.ignoredProject}, nil
}

func (l *layout) write(w io.Writer, format Format) error {
	stream := io.WriteCloser(struct {
		io.Writer
		io.Closer
	}{w, io.NopCloser(nil)})
	if format == TarZstd {
		z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
		if err != nil {
			return fmt.Errorf("failed to pack the clone: %w", err)
		}
		stream = z
	}
	out := tar.NewWriter(stream)
	buf := make([]byte, copySize)
	for _, f := range l.files {
		if err := l.file(out, f, buf); err != nil {
			return err
		}
	}
	if err := errors.Join(out.Close(), stream.Close()); err != nil {
		return disk.Error(err, "pack the clone")
	}
	return nil
}

func (l *layout) file(out *tar.Writer, f archiveFile, buf []byte) error {
	in, err := f.node.content()
	if err != nil {
		return err
	}
	defer in.Close()
	h := &tar.Header{Typeflag: tar.TypeReg, Name: f.path, Size: f.node.size, Mode: int64(f.node.mode), ModTime: f.node.repo.when}
	if from := f.node.path(); from != f.path {
		h.PAXRecords = map[string]string{paxOrigin: from}
	}
	if err := out.WriteHeader(h); err != nil {
		return disk.Error(err, "pack %q", f.path)
	}
	n, err := io.CopyBuffer(struct{ io.Writer }{out}, iofunc.WithContext(l.clone.ctx, in), buf)
	if err != nil {
		return disk.Error(err, "pack %q", f.path)
	}
	if n != f.node.size {
		return fmt.Errorf("failed to pack %q: read %d bytes, expected %d", f.path, n, f.node.size)
	}
	return nil
}

func (n *treeNode) content() (io.ReadCloser, error) {
	if n.file != "" {
		f, err := os.Open(n.file)
		if err != nil {
			return nil, fmt.Errorf("failed to read %q: %w", n.path(), err)
		}
		return f, nil
	}
	return n.open()
}
