package snapshot

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/volume"
)

// A first pass over the volumes that takes longer than quickPass is repeated before their containers are paused, to copy
// what was written meanwhile. Tests change it.
var quickPass = time.Second

const (
	// maxDeferred is how much changed data is held in memory, so that it can be compressed and sent after the pause.
	maxDeferred = 32 << 20
	readBlocks  = 16
	readSize    = readBlocks * blockSize
)

// Scan reads the volumes below root for Builder.Create, which is connected to in and out. It copies them while they are in
// use, and then, while their writers are paused, only what has changed since. It returns when in is closed.
func Scan(root string, in io.Reader, out io.Writer) error {
	defer LimitHeapGrowth()()
	d, w := newDecoder(in), bufio.NewWriterSize(out, 256<<10)
	s, err := newScanner(root, d, w)
	if err != nil {
		return fmt.Errorf("failed to read the request: %w", err)
	}
	err = s.run(d)
	if failure, ok := errors.AsType[hookFailure](err); ok {
		_, _ = w.Write(appendString([]byte{recordHookFailed}, string(failure))) // Flush returns the error
		err = w.Flush()
	}
	if err != nil {
		return err
	}
	// Do not exit until the node closes the input, because Docker may drop the unread output of a container that has
	// exited.
	_, err = io.Copy(io.Discard, d.r)
	return err
}

// newScanner reads what Builder.writeRequest writes.
func newScanner(root string, d *decoder, out *bufio.Writer) (*scanner, error) {
	key := make([]byte, len(Key{}))
	d.read(key)
	s := &scanner{root: filepath.Clean(root), boot: bootID(), out: out, seed: maphash.MakeSeed(), files: map[inode]*scannedFile{}, links: map[volume.LinkKey]string{}, hookVolume: d.string()}
	s.header.PAXRecords, s.progressInterval, s.reported = map[string]string{}, 10*time.Second, time.Now()
	for range d.number(maxOnline) {
		s.online = append(s.online, d.online())
	}
	s.encoder = newEncoder(key, func(f *frame) error { return f.send(out) })
	for range workers() {
		s.readers = append(s.readers, reader{newBlockHasher(key), make([]byte, readSize)})
	}
	record := d.byte()
	for id := (blockID{}); record == recordKnown; record = d.byte() {
		for range d.number(maxPackBlocks) {
			d.read(id[:])
			s.encoder.ids.add(id)
		}
	}
	for ; record == recordEntry; record = d.byte() {
		s.inherit(d)
	}
	return s, d.end(record)
}

// run sends the blocks and the entries of the volumes.
func (s *scanner) run(d *decoder) error {
	w := s.out
	if s.hookVolume != "" {
		if err := s.awaitHook(d); err != nil {
			return err
		}
	}
	online, err := s.onlinePass()
	if err != nil {
		return err
	}
	began := time.Now()
	if s.livePass(); time.Since(began) > quickPass {
		s.livePass()
	}
	if err := cmp.Or(s.encoder.drain(0), send(w, recordReady)); err != nil {
		return err
	}
	if d.byte(); d.err != nil {
		return fmt.Errorf("failed to wait for the containers to pause: %w", d.err)
	}
	s.encoder.backlog, s.paused, s.links = maxDeferred/frameSize, true, map[volume.LinkKey]string{}
	err = s.finalPass()
	if s.hookVolume != "" {
		err = cmp.Or(s.checkHookVolume(), err) // a change also explains a file that could not be read
	}
	if err != nil {
		return err
	}
	if err := send(w, recordScanned); err != nil {
		return err
	}
	s.entries = append(s.entries, online...)
	if err := s.overlayPass(); err != nil {
		return err
	}
	if err := s.encoder.flush(); err != nil {
		return err
	}
	if _, err := s.entries.WriteTo(w); err != nil {
		return err
	}
	return send(w, recordEnd)
}

func send(w *bufio.Writer, record byte) error { return errors.Join(w.WriteByte(record), w.Flush()) }

type inode struct{ dev, ino uint64 }

func inodeOf(st *unix.Stat_t) inode { return inode{uint64(st.Dev), st.Ino} }

// scannedFile describes the content of a file when it was last read, by this snapshot or the previous one.
type scannedFile struct {
	size, ctime int64
	settled     bool           // whether any later write is certain to change ctime
	untracked   bool           // whether trackWrites has failed; the kernel reports a write error to it only once
	partial     bool           // whether blocks lacks those in packs that cannot be shared
	noXattrs    bool           // whether the file is known to have no extended attributes; setting one changes ctime
	blocks      []scannedBlock // sorted by index, without holes
}

type scannedBlock struct {
	index  int64
	sum    uint64 // a checksum that is much faster to compute than the ID; 0 if the block has not been read yet
	number int32  // in the encoder
}

// unchanged reports whether nothing has to be read from the file.
func (f *scannedFile) unchanged(st *unix.Stat_t) bool { return f.sameVersion(st) && !f.partial }

// sameVersion reports whether the known blocks are certain to be current.
func (f *scannedFile) sameVersion(st *unix.Stat_t) bool {
	return f != nil && f.settled && f.size == st.Size && f.ctime == st.Ctim.Nano()
}

// reader holds the buffer and hasher that one goroutine uses to compare blocks.
type reader struct {
	hasher *blockHasher
	buf    []byte
}

type scanner struct {
	root    string
	boot    string // see bootID
	out     *bufio.Writer
	encoder *encoder
	readers []reader
	seed    maphash.Seed
	files   map[inode]*scannedFile
	header  tar.Header
	record  []byte
	changes int64 // the number of blocks that differed from what was known about their file

	progressInterval time.Duration
	reported         time.Time // when the last recordProgress was sent

	hookVolume string                 // "" if there is no hook
	hookOutput map[string]fileVersion // the content of that volume when the hook had finished

	online []Online

	paused  bool
	links   map[volume.LinkKey]string // first name of each hard-linked file
	entries net.Buffers               // grows in small steps, unlike one slice
}

// progress sends a recordProgress if one is due, so that reading unchanged data does not look like a hung volume. Only the
// goroutine that writes to s.out may call it.
func (s *scanner) progress() {
	if time.Since(s.reported) >= s.progressInterval {
		s.reported = time.Now()
		_ = send(s.out, recordProgress) // the next write returns the same error
	}
}

// livePass copies files that may be changing. It ignores read errors, because the final pass reads such a file again.
func (s *scanner) livePass() {
	for e := range walkTree(s.root) {
		if s.encoder.err != nil {
			return
		}
		s.progress()
		if e.err == nil && e.st.Mode&unix.S_IFMT == unix.S_IFREG && !s.isOnline(e.path) && !s.files[inodeOf(&e.st)].unchanged(&e.st) {
			_, _ = s.read(e.path)
		}
	}
}

// finalPass records all entries, and copies the blocks that have changed.
func (s *scanner) finalPass() error {
	for e := range walkTree(s.root) {
		if s.isOnline(e.path) {
			continue
		}
		if err := s.add(e, strings.TrimPrefix(e.path, s.root+"/")); err != nil {
			return err
		}
	}
	return nil
}

// add records an entry under the given name.
func (s *scanner) add(e *dirEntry, name string) error {
	if e.err != nil {
		return e.err
	}
	s.progress()
	clear(s.header.PAXRecords)
	s.header = tar.Header{Typeflag: entryTypes[uint32(e.st.Mode)&unix.S_IFMT], Name: name, Mode: int64(e.st.Mode) & 0o7777,
		Uid: int(e.st.Uid), Gid: int(e.st.Gid), ModTime: time.Unix(e.st.Mtim.Unix()), PAXRecords: s.header.PAXRecords}
	return s.addEntry(&s.header, e.path, &e.st)
}

var entryTypes = map[uint32]byte{unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink, unix.S_IFIFO: tar.TypeFifo}

// maxAttributes leaves room for two paths in a tar header, which archive/tar limits to 1 MiB. A larger one could not be restored.
const maxAttributes = 1<<20 - 2*maxString - 4<<10

// addEntry completes a header and records it. Like volume.Pack, it skips sockets and devices.
func (s *scanner) addEntry(h *tar.Header, path string, st *unix.Stat_t) (err error) {
	name, content := h.Name, &scannedFile{}
	id := inodeOf(st)
	switch link := volume.LinkKeyOf(name, id.dev, id.ino); {
	case h.Typeflag == 0:
		return nil
	case len(name) >= maxString:
		return fmt.Errorf("the path %.100q… is longer than the limit of %d KiB; move or delete it", name, maxString>>10)
	case h.Typeflag == tar.TypeDir:
		h.Name += "/"
	case h.Typeflag == tar.TypeSymlink:
		h.Linkname, err = volume.ResultAt(path, os.Readlink)
	case h.Typeflag == tar.TypeFifo:
	case s.links[link] != "":
		h.Typeflag, h.Linkname = tar.TypeLink, s.links[link]
	default:
		if st.Nlink > 1 {
			s.links[link] = name
		}
		f, changes := s.files[id], s.changes
		if !f.unchanged(st) {
			if f, err = s.read(path); err != nil {
				return fmt.Errorf("failed to read %s: %w", name, err)
			}
		}
		if s.changes != changes && strings.HasPrefix(name, s.hookVolume+"/") { // a write that left ctime unchanged
			return hookFailure(name)
		}
		content, h.Size, h.PAXRecords[attributeStamp] = f, f.size, s.stamp(id, f)
	}
	if err == nil && !(content.settled && content.noXattrs) {
		err = volume.Xattrs(path, h.PAXRecords)
	}
	if err != nil {
		return err
	}
	size := 0
	for key, value := range h.PAXRecords {
		size += len(key) + len(value) + 16 // with the record's framing
	}
	if size > maxAttributes {
		return fmt.Errorf("the extended attributes of %.100q exceed the limit of %d KiB; remove some", name, maxAttributes>>10)
	}
	s.record = appendNumbers(appendRuns(appendHeader(append(s.record[:0], recordEntry), h), content.blocks), 0)
	if n := len(s.entries); n == 0 || len(s.entries[n-1])+len(s.record) > cap(s.entries[n-1]) {
		s.entries = append(s.entries, make([]byte, 0, 64<<10))
	}
	last := &s.entries[len(s.entries)-1]
	*last = append(*last, s.record...)
	return s.encoder.err
}

// read updates what is known about a file's inode, and encodes the blocks that have changed.
func (s *scanner) read(path string) (*scannedFile, error) {
	file, err := openPath(path, unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	now := time.Now()
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return nil, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, errors.New("the path is no longer a regular file")
	}
	f := s.files[inodeOf(&st)]
	if f == nil {
		f = &scannedFile{}
		s.files[inodeOf(&st)] = f
	}
	// A file that has just changed is read again anyway, so its dirty pages need not be written back.
	tracked := !s.paused && !f.untracked && outdated(st.Ctim.Nano(), now)
	if tracked && !trackWrites(file) {
		tracked, f.untracked = false, true
	}
	current := f.sameVersion(&st)
	f.size, f.ctime, f.noXattrs = st.Size, st.Ctim.Nano(), tracked && hasNoXattrs(file)
	err = s.diff(file, f, current)
	f.settled, f.partial = err == nil && tracked, false
	return f, err
}

func hasNoXattrs(file *os.File) bool {
	size, err := unix.Flistxattr(int(file.Fd()), nil)
	return err == nil && size == 0
}
