package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/internal/source"
	"kontiki/internal/volume"
)

// The limits of an import. They bound the memory and the time that a small compressed archive can cost.
const (
	minImportMemory = 512 << 20 // the lowest limit; see Store.ImportMemory
	maxImportSize   = 4 << 40   // including holes
	maxLinkTarget   = 4095
	maxComponent    = 255
	maxAttribute    = 64 << 10

	entryCost = 128
	blockCost = 80
)

func invalidArchive(err error) error {
	if strings.Contains(err.Error(), "sparse map too long") { // archive/tar does not export the error
		return errs.New(errs.InvalidArchive, "a sparse file in the archive has too many holes").WithHint("create the archive without --sparse; the import restores the holes")
	}
	return errs.New(errs.InvalidArchive, "invalid archive: %w", err).WithHint("create the archive with: tar -c -C <directory> .")
}

// importer converts a tar archive into a snapshot.
type importer struct {
	*Builder
	encoder *encoder
	volume  string
	strip   int                    // the number of leading directories to remove from each name
	prefix  string                 // those directories, once an entry has named them
	hasRoot bool                   // the archive has an entry for the volume's root directory
	devices map[string]bool        // the skipped entries
	records [][]byte               // encoded entries without the end of their runs, parents first
	entries map[string]importEntry // by cleaned name in the archive
	acls    map[int]pendingACLs    // by index in records
	owners  ownerIDs
	memory  int64
	counted int64 // the part of memory that has been added to total
	total   *atomic.Int64
	limit   int64 // of total
	size    int64
	buf     []byte
}

type importEntry struct {
	record int
	dir    bool
}

// Import stores a tar archive, which may be compressed, as a snapshot of one volume. Blocks of zeros become holes, and devices
// are skipped. strip is the number of leading directories to remove from each name. If it is nil, an archive that wraps its
// files in a directory is refused.
//
// It returns errs.InvalidArchive if the archive is truncated, or if unpacking it could write outside the volume.
//
// Collect may run while the archive is read, which can take hours. Import then calls received, which must block garbage collection
// until the caller has recorded the new root.
func (s *Store) Import(ctx context.Context, key Key, name string, strip *int, archive io.Reader, received func() error) (Result, error) {
	stream, release, err := decompress(archive)
	if err != nil {
		return Result{}, invalidArchive(err)
	}
	defer release()
	in := &zeroCounter{r: stream}
	im := &importer{Builder: s.NewBuilder(key, ""), volume: name, entries: map[string]importEntry{}, devices: map[string]bool{}, buf: make([]byte, blockSize)}
	im.encoder = newEncoder(key.derive("block", nil), func(f *frame) error { return im.storePinned(ctx, f) })
	defer im.unpin()
	im.total, im.limit, im.acls, im.owners = &s.importMemory, max(s.ImportMemory, minImportMemory), map[int]pendingACLs{}, ownerIDs{}
	defer func() { im.total.Add(-im.counted) }()
	if strip != nil {
		im.strip = *strip
	}
	for entries := tar.NewReader(in); ; {
		in.zeros = 0
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return Result{}, invalidArchive(err)
		}
		if err := im.addEntry(ctx, h, entries); err != nil {
			return Result{}, err
		}
	}
	if err := im.checkEnd(in); err != nil {
		return Result{}, invalidArchive(err)
	}
	if dir := im.wrapper(); strip == nil && dir != "." {
		return Result{}, errs.New(errs.InvalidArchive, "cannot tell which directory to import: all files in the archive are inside the directory %q", errs.Clip(dir)).WithField("strip_components").
			WithHint("to import only the contents of that directory, add --strip-components %d. To import the directory itself, add --strip-components 0", strings.Count(dir, "/")+1)
	}
	if err := cmp.Or(im.resolveACLs(), im.encoder.flush()); err != nil {
		return Result{}, err
	}
	if err := received(); err != nil {
		return Result{}, err
	}
	endOfRuns := appendNumbers(nil, 0)
	manifest := bytes.Join(append(im.records, []byte{recordEnd}), endOfRuns)
	return im.finish(ctx, newDecoder(bytes.NewReader(manifest[1:])))
}

// storePinned is like storeFrame, and protects the pack that it may store from Collect.
func (im *importer) storePinned(ctx context.Context, f *frame) error {
	im.store.collecting.RLock()
	defer im.store.collecting.RUnlock()
	before := len(im.packs)
	err := im.storeFrame(ctx, f)
	for _, p := range im.packs[before:] {
		im.store.pinned.Store(p.Digest, true)
	}
	return err
}

func (im *importer) unpin() {
	for _, p := range im.packs {
		im.store.pinned.Delete(p.Digest)
	}
}

func decompress(archive io.Reader) (io.Reader, func(), error) {
	buffered := bufio.NewReaderSize(archive, 256<<10)
	head, _ := buffered.Peek(tarBlock) // the next read returns the error again
	if _, err := tar.NewReader(bytes.NewReader(head)).Next(); err == nil {
		return buffered, func() {}, nil // even if the first name starts like a compressed file
	}
	format, _ := source.DetectHead(head, "") // the tar reader reports an unknown format
	if format == source.Zip {
		return nil, nil, errors.New("zip files are not supported, because they do not preserve file ownership")
	}
	return source.Decompress(buffered, format)
}

// wrapper returns the deepest directory that contains all files, or "." if the archive describes the volume's root. An archive
// from "tar -cf backup.tar /dbdata" has one, and a database would start empty if its files were imported into a subdirectory.
func (im *importer) wrapper() string {
	if im.hasRoot {
		return "."
	}
	only := map[string]string{} // each directory's only child; "" if it has several
	for name := range im.entries {
		if _, several := only[path.Dir(name)]; several && name != "." {
			only[path.Dir(name)] = ""
		} else if name != "." {
			only[path.Dir(name)] = name
		}
	}
	dir := "."
	for im.entries[only[dir]].dir {
		dir = only[dir]
	}
	return dir
}

// zeroCounter counts the zero bytes at the end of what has been read.
type zeroCounter struct {
	r     io.Reader
	zeros int64
}

func (z *zeroCounter) Read(b []byte) (int, error) {
	n, err := z.r.Read(b)
	data := len(bytes.TrimRight(b[:n], "\x00"))
	if data > 0 {
		z.zeros = 0
	}
	z.zeros += int64(n - data)
	return n, err
}

// checkEnd checks the end-of-archive marker, which archive/tar does not require, and reads the rest of the input, which
// verifies the checksum of a compressed archive.
func (im *importer) checkEnd(in *zeroCounter) error {
	const marker, maxPadding = 1024, 16 << 20
	if in.zeros < marker {
		return errors.New("the archive is truncated")
	}
	in.zeros = 0
	switch n, err := io.Copy(io.Discard, io.LimitReader(in, maxPadding)); {
	case err != nil:
		return err
	case n != in.zeros || n == maxPadding:
		return errors.New("unexpected data after the end of the archive")
	case len(im.records) == 0:
		return errors.New("it contains no files")
	}
	return nil
}

func (im *importer) addEntry(ctx context.Context, from *tar.Header, content io.Reader) error {
	if im.skip(from) {
		return im.checkMemory()
	}
	h, err := im.header(from)
	if err == nil {
		name := h.Name
		if err = im.record(h); err == nil {
			err = im.addACLs(from, h, im.entries[name].record)
		}
	}
	if code := errs.CodeOf(err); code == errs.TooLarge || code == errs.Conflict { // from checkMemory
		return err
	}
	if err != nil {
		return invalidArchive(fmt.Errorf("%q %w", errs.Clip(from.Name), err))
	}
	if h.Size > maxImportSize-im.size {
		return errs.New(errs.TooLarge, "the archive's files exceed %d TiB in total", maxImportSize>>40)
	}
	im.size += h.Size
	im.hasRoot = im.hasRoot || h.Name == im.volume+"/"
	var blocks []scannedBlock
	for at := int64(0); at < h.Size && ctx.Err() == nil; at += blockSize {
		data := im.buf[:min(blockSize, h.Size-at)]
		if _, err := io.ReadFull(content, data); err != nil {
			return invalidArchive(fmt.Errorf("failed to read %q: %w", errs.Clip(from.Name), err))
		}
		if bytes.Count(data, []byte{0}) == len(data) {
			continue
		}
		blocks = append(blocks, scannedBlock{index: at / blockSize, number: im.encoder.add(data)})
		im.memory += blockCost
		if err := cmp.Or(im.encoder.err, im.checkMemory()); err != nil {
			return err
		}
	}
	last := &im.records[len(im.records)-1] // a file with blocks is always a new entry
	*last = appendRuns(*last, blocks)
	return cmp.Or(im.checkMemory(), ctx.Err())
}

func (im *importer) checkMemory() error {
	total := im.total.Add(im.memory - im.counted)
	im.counted = im.memory
	switch {
	case im.memory > im.limit:
		return errs.New(errs.TooLarge, "the archive has too many files or too much data").
			WithHint("an import holds about %d GiB on this node; upload to a node with more memory, or extract the archive in a container, with kontiki exec -i and tar", im.limit/blockCost*blockSize>>30)
	case total > im.limit:
		return errs.New(errs.Conflict, "this node does not have enough memory for another volume import").WithHint("try again when the other imports have finished")
	}
	return nil
}

// skip reports whether the entry is a device, a hard link to one, a stripped directory or a global header.
func (im *importer) skip(h *tar.Header) bool {
	if h.Typeflag == tar.TypeChar || h.Typeflag == tar.TypeBlock || h.Typeflag == tar.TypeLink && im.devices[h.Linkname] {
		im.devices[h.Name], im.memory = true, im.memory+entryCost+int64(len(h.Name))
		return true
	}
	return h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == tar.TypeDir && len(components(h.Name)) < im.strip
}

// components splits a name. Like tar, it treats an absolute name as relative.
func components(name string) []string {
	return slices.DeleteFunc(strings.Split(name, "/"), func(part string) bool { return part == "" || part == "." })
}

// localName returns an entry's cleaned name in the volume. Unlike tar, it refuses to drop files or to merge directories when it
// strips components.
func (im *importer) localName(name string) (string, error) {
	parts := components(name)
	invalid := func(part string) bool { return part == ".." || len(part) > maxComponent }
	if len(im.volume)+len(name)+len("//") > maxString || slices.ContainsFunc(parts, invalid) {
		return "", errors.New("is outside the volume or has a name that is too long")
	}
	if len(parts) < im.strip {
		return "", errors.New("has fewer path components than --strip-components removes")
	}
	prefix := path.Join(parts[:im.strip]...)
	if im.prefix = cmp.Or(im.prefix, prefix); prefix != im.prefix {
		return "", fmt.Errorf("is outside the stripped directory %q", errs.Clip(im.prefix))
	}
	return cmp.Or(path.Join(parts[im.strip:]...), "."), nil
}

// header validates a header, and returns the fields that a snapshot keeps.
func (im *importer) header(from *tar.Header) (*tar.Header, error) {
	name, err := im.localName(from.Name)
	if err != nil {
		return nil, err
	}
	h := &tar.Header{Typeflag: from.Typeflag, Name: name, Mode: from.Mode & 0o7777, Uid: from.Uid, Gid: from.Gid, ModTime: from.ModTime, PAXRecords: map[string]string{}}
	if min(h.Uid, h.Gid) < 0 || int64(max(h.Uid, h.Gid)) >= maxUint32 {
		return nil, errors.New("has an invalid owner")
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		h.Typeflag, h.Size = tar.TypeReg, from.Size
	case tar.TypeSymlink:
		if h.Linkname = from.Linkname; h.Linkname == "" || len(h.Linkname) > maxLinkTarget {
			return nil, errors.New("has an invalid link target")
		}
	case tar.TypeLink:
		target, _ := im.localName(from.Linkname)
		if e, found := im.entries[target]; !found || e.dir {
			return nil, errors.New("is a hard link whose target is not a file earlier in the archive")
		}
		h.Linkname = path.Join(im.volume, target)
	case tar.TypeDir, tar.TypeFifo:
	default:
		return nil, fmt.Errorf("has the unsupported type %q", h.Typeflag)
	}
	for key, value := range from.PAXRecords {
		if attribute, found := strings.CutPrefix(key, "SCHILY.xattr."); found {
			if len(key)+len(value) > maxAttribute {
				return nil, errors.New("has an extended attribute that is too large")
			}
			volume.AddXattr(h.PAXRecords, xattrUnescaper.Replace(attribute), value)
		}
	}
	return h, nil
}

// xattrUnescaper reverses what GNU tar escapes in the names of extended attributes.
var xattrUnescaper = strings.NewReplacer("%25", "%", "%3D", "=")

// record adds an entry, after any parent directories that the archive omits. Those get the entry's owner, so that an application
// without root can write to them. Every parent must be a directory, so that unpacking never follows a symbolic link.
func (im *importer) record(h *tar.Header) error {
	name, dir := h.Name, h.Typeflag == tar.TypeDir
	old, exists := im.entries[name]
	if exists && !(old.dir && dir) {
		return errors.New("occurs more than once")
	}
	if name == "." && !dir {
		return errors.New("must be a directory")
	}
	above := cmp.Or(name[:max(strings.LastIndexByte(name, '/'), 0)], ".") // unlike path.Dir, this does not scan the whole name
	if parent, found := im.entries[above]; found && !parent.dir {
		return errors.New("is below a file or a symbolic link")
	} else if !found && name != "." {
		if err := im.record(&tar.Header{Typeflag: tar.TypeDir, Name: above, Mode: 0o755, Uid: h.Uid, Gid: h.Gid, ModTime: time.Now()}); err != nil {
			return err
		}
	}
	if h.Name = path.Join(im.volume, name); dir {
		h.Name += "/"
	}
	if !exists {
		old = importEntry{len(im.records), dir}
		im.entries[name], im.records = old, append(im.records, nil)
	}
	im.records[old.record] = appendHeader([]byte{recordEntry}, h)
	im.memory += entryCost + 3*int64(len(im.records[old.record]))
	return im.checkMemory() // here, because one deep name adds many parents
}
