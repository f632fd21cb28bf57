package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"kontiki/errs"
)

// Limits bound what an archive may hold.
type Limits struct {
	Files int   // entries, and directories
	Bytes int64 // content of all files together
	Links bool  // symbolic links are taken, wherever they lead: nothing of the archive reaches a disk
	Known bool  // the archive was taken before: what is asked of new ones alone does not count
}

// DefaultLimits are those of a node that is not configured otherwise.
var DefaultLimits = Limits{Files: 20_000, Bytes: 1 << 30}

const (
	maxRatio  = 200      // unpacked bytes for each packed one
	freeRatio = 10 << 20 // unpacked bytes up to which the ratio does not matter
)

// Entry is one file or directory of an archive, as it is to be on a disk.
type Entry struct {
	Name string      // slash-separated, relative, safe to join to a directory
	Dir  bool        //
	Size int64       // bytes
	Mode fs.FileMode // permissions only: 0644 or 0755
	Perm fs.FileMode // permissions as the archive has them, with setgid and sticky
	Link string      // target of a symbolic link, "" for everything else
	Same string      // of a hard link the earlier entry that has its content, "" for everything else
	Time time.Time   // of the last change; that of 1970 for none
	// Origin is the path in a repository of what a link led to that has become this file, "" for everything else.
	Origin string
	Later
}

// Later is something of an archive that earlier versions refuse.
type Later struct {
	Level int    // of the cluster from which every node takes it, 0 for any
	What  string // for people
}

// or gives the later of two.
func (l Later) or(other Later) Later {
	if other.Level > l.Level {
		return other
	}
	return l
}

// Walk reads an archive from its beginning to its end and calls fn for each entry, in the archive's order. What fn does
// not read is read after it, so that checksums are verified: only when Walk returns nil was the archive whole.
//
// An archive that is not safe, sound and within the limits is refused with code InvalidArchive, naming the entry and
// the reason. An error of fn ends the walk and is returned as it is.
func Walk(ctx context.Context, file *os.File, format Format, limits Limits, fn func(Entry, io.Reader) error) error {
	info, err := file.Stat()
	if err != nil {
		return fmt.Errorf("read archive: %w", err)
	}
	w := &walk{fn: fn, limits: limits, names: newTree(limits.Files), stored: map[string]Entry{}, folded: map[string]string{},
		meter: &meter{ctx: ctx, file: file, packed: info.Size(), limits: limits}}
	switch format {
	case Zip:
		err = w.zip()
	case Tar, TarGzip, TarZstd, TarXz, TarBzip2:
		err = w.tar(format)
	default:
		return errs.New(errs.Invalid, "unknown archive format %q", format).WithHint("%s", formatHint)
	}
	if err == nil && w.files == 0 {
		err = errNoFiles()
	}
	return err
}

func errNoFiles() error { return refuse("the archive holds no files") }

func errBehindEnd() error { return refuse("the archive has data behind its end") }

// walk is one reading of an archive.
type walk struct {
	fn      func(Entry, io.Reader) error
	limits  Limits
	names   *tree
	stored  map[string]Entry  // what hard links of a tar may refer to, by name
	folded  map[string]string // names of a zip of Windows, by what they are in small letters
	meter   *meter
	later   Later // of what is no entry
	entries int
	files   int
	bytes   int64 // declared by the entries so far
}

// header is what tar and zip say of an entry.
type header struct {
	name string
	link string
	time time.Time
	mode fs.FileMode // with type and special bits
	size int64

	later Later
}

// admit decides on an entry before its content is touched. skip is set for the archive's own top directory.
func (w *walk) admit(h header) (e Entry, skip bool, err error) {
	if w.entries++; w.entries > w.limits.Files {
		return Entry{}, false, tooMuch("the archive has more than %d entries", w.limits.Files)
	}
	name, err := cleanName(h.name, h.mode.IsDir())
	link := w.limits.Links && h.link != "" && h.mode&fs.ModeSymlink != 0
	if err == nil && !link {
		err = checkMode(h.mode)
	}
	if err == nil && len(h.link) > longestLink {
		err = errors.New("it is a link to a name that is too long")
	}
	if err != nil {
		return Entry{}, false, refuseEntry(h.name, err)
	}
	later := h.later.or(w.later)
	if plainName(h.name, h.mode.IsDir()) != name {
		later = later.or(Later{4, "names that begin with a slash or have an empty element"})
	}
	if h.mode&harmless != 0 {
		later = later.or(Later{4, "folders and files that are setgid or sticky"})
	}
	if name == "" {
		w.later = later
		return Entry{}, true, nil
	}
	if err := w.names.add(name, h.mode.IsDir()); err != nil {
		return Entry{}, false, refuseEntry(h.name, err)
	}
	e = Entry{Name: name, Dir: h.mode.IsDir(), Mode: 0o755, Perm: h.mode & (fs.ModePerm | harmless), Time: h.time, Later: later}
	switch {
	case e.Dir:
		return e, false, nil
	case link:
		e.Link, e.Later = h.link, e.or(Later{3, "symbolic links"})
		return e, false, nil
	}
	if h.size < 0 || h.size > w.limits.Bytes-w.bytes {
		return Entry{}, false, refuseEntry(h.name, fmt.Errorf("the content is over the limit of %d bytes", w.limits.Bytes))
	}
	w.files++
	w.bytes += h.size
	e.Size, e.Mode = h.size, normalMode(h.mode)
	return e, false, nil
}

func normalMode(mode fs.FileMode) fs.FileMode {
	if mode&0o111 != 0 {
		return 0o755
	}
	return 0o644
}

// harmless are the bits that mean nothing for what is served, and to a build what they mean to docker build.
const harmless = fs.ModeSetgid | fs.ModeSticky

// checkMode reports why something of this type must not reach a disk, or nil.
func checkMode(mode fs.FileMode) error {
	for _, bad := range []struct {
		bits fs.FileMode
		what string
	}{
		{fs.ModeSymlink, "it is a symbolic link"}, {fs.ModeNamedPipe, "it is a FIFO"}, {fs.ModeDevice, "it is a device"},
		{fs.ModeSocket, "it is a socket"}, {fs.ModeIrregular, "it is neither a file nor a directory"},
		{fs.ModeSetuid, "it is setuid"},
	} {
		if mode&bad.bits != 0 {
			return fmt.Errorf("%s", bad.what)
		}
	}
	return nil
}

// visit hands an admitted entry to fn and reads what fn left.
func (w *walk) visit(e Entry, body io.Reader) error {
	if err := w.meter.ctx.Err(); err != nil {
		return fmt.Errorf("read archive: %w", err)
	}
	if e.Dir || e.Link != "" || e.Same != "" {
		return w.fn(e, strings.NewReader(""))
	}
	content := &contentReader{meter: w.meter, name: e.Name, r: body}
	err := w.fn(e, content)
	if content.err != nil {
		return content.err // the archive's fault, whatever fn made of it
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, content)
	return err
}

// refuse makes the error for an archive as a whole.
func refuse(format string, args ...any) error {
	return errs.New(errs.InvalidArchive, format, args...).WithHint("make the archive again, and send it again")
}

// tooMuch makes the error for an archive that is over the limits.
func tooMuch(format string, args ...any) error {
	return errs.New(errs.InvalidArchive, format, args...).WithHint("put only the files into the archive that you want to deploy")
}

// refuseEntry makes the error for one entry; a nil reason is no error. The name is quoted and cut to be fit to print.
func refuseEntry(name string, reason error) error {
	if reason == nil {
		return nil
	}
	shown := fmt.Sprintf("%+q", name[:min(len(name), 100)])
	if len(name) > 100 {
		shown += "…"
	}
	return errs.New(errs.InvalidArchive, "archive entry %s: %w", shown, reason).WithField(shown).
		WithHint("leave it out or replace it with a regular file, and pack the archive again")
}
