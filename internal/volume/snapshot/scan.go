package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/volume"
)

const (
	// livePasses is the number of passes over the volumes before their containers are paused. The second pass copies
	// what was written during the first.
	livePasses = 2
	// clockSlack allows for the coarse resolution of file timestamps. If a file's ctime is less than clockSlack old,
	// another write may leave it unchanged, so the file must be read again.
	clockSlack = time.Second
	// maxDeferred is how much changed data is held in memory, so that it can be sent after the pause.
	maxDeferred = 32 << 20
)

// Scan reads the volumes below root for Builder.Create, which is connected to in and out. It copies them while they are in
// use, and then, while their writers are paused, only what has changed since. It returns when in is closed.
func Scan(root string, in io.Reader, out io.Writer) error {
	d, key := newDecoder(in), make([]byte, len(Key{}))
	d.read(key)
	w := bufio.NewWriterSize(out, 256<<10)
	s := &scanner{root: root, out: w, hasher: newBlockHasher(key), seed: maphash.MakeSeed(), files: map[inode]*scannedFile{}, buf: make([]byte, 16*blockSize)}
	for n := d.number(maxSize); n > 0 && d.err == nil; n-- {
		var id blockID
		d.read(id[:])
		s.known = append(s.known, id)
	}
	if d.err != nil {
		return fmt.Errorf("read the request: %w", d.err)
	}
	slices.SortFunc(s.known, compareIDs)
	for range livePasses {
		if err := filepath.WalkDir(root, s.visitLive); err != nil {
			return err
		}
	}
	deferred := bufio.NewWriterSize(w, maxDeferred)
	if err := send(w, recordReady); err != nil {
		return err
	}
	if d.byte(); d.err != nil {
		return fmt.Errorf("wait for the pause: %w", d.err)
	}
	s.out, s.paused, s.links = deferred, true, map[inode]string{}
	if err := filepath.WalkDir(root, s.visitPaused); err != nil {
		return err
	}
	if err := send(w, recordScanned); err != nil {
		return err
	}
	if err := deferred.Flush(); err != nil {
		return err
	}
	if _, err := s.entries.WriteTo(w); err != nil {
		return err
	}
	if err := send(w, recordEnd); err != nil {
		return err
	}
	// Do not exit until the node closes the input, because Docker may drop the unread output of a container that has
	// exited.
	_, err := io.Copy(io.Discard, d.r)
	return err
}

func send(w *bufio.Writer, record byte) error { return errors.Join(w.WriteByte(record), w.Flush()) }

func compareIDs(a, b blockID) int { return bytes.Compare(a[:], b[:]) }

type inode struct{ dev, ino uint64 }

func inodeOf(st *unix.Stat_t) inode { return inode{uint64(st.Dev), st.Ino} }

// scannedFile describes the content of a file as it was last sent.
type scannedFile struct {
	number      int64
	size, ctime int64
	settled     bool       // whether any later write is certain to change ctime
	blocks      []blockSum // sorted by index, without holes
}

type blockSum struct {
	index int64
	sum   uint64
}

func (f *scannedFile) unchanged(st *unix.Stat_t) bool {
	return f != nil && f.settled && f.size == st.Size && f.ctime == st.Ctim.Nano()
}

type scanner struct {
	root    string
	out     *bufio.Writer
	sendErr error
	hasher  *blockHasher
	known   []blockID // sorted
	seed    maphash.Seed
	files   map[inode]*scannedFile
	buf     []byte
	record  []byte

	paused  bool
	links   map[inode]string // first name of each hard-linked file
	entries bytes.Buffer
}

// visitLive copies a file that may be changing. It ignores read errors, because the final pass reads the file again.
func (s *scanner) visitLive(path string, entry fs.DirEntry, err error) error {
	var st unix.Stat_t
	if err == nil && entry.Type().IsRegular() && unix.Lstat(path, &st) == nil && !s.files[inodeOf(&st)].unchanged(&st) {
		_, _ = s.read(path)
	}
	return s.sendErr
}

var entryTypes = map[uint32]byte{unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink, unix.S_IFIFO: tar.TypeFifo}

// visitPaused records an entry, and copies the blocks that have changed. Like volume.Pack, it skips sockets and devices.
func (s *scanner) visitPaused(path string, _ fs.DirEntry, err error) error {
	name, rerr := filepath.Rel(s.root, path)
	if err = errors.Join(err, rerr); err != nil || name == "." {
		return err
	}
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return fmt.Errorf("stat %s: %w", name, err)
	}
	h := &tar.Header{Typeflag: entryTypes[uint32(st.Mode)&unix.S_IFMT], Name: name, Mode: int64(st.Mode) & 0o7777, Uid: int(st.Uid), Gid: int(st.Gid),
		ModTime: time.Unix(st.Mtim.Unix()), PAXRecords: map[string]string{}}
	var number int64
	switch id := inodeOf(&st); {
	case h.Typeflag == 0:
		return nil
	case h.Typeflag == tar.TypeDir:
		h.Name += "/"
	case h.Typeflag == tar.TypeSymlink:
		h.Linkname, err = os.Readlink(path)
	case h.Typeflag == tar.TypeFifo:
	case s.links[id] != "":
		h.Typeflag, h.Linkname = tar.TypeLink, s.links[id]
	default:
		if st.Nlink > 1 {
			s.links[id] = name
		}
		f := s.files[id]
		if !f.unchanged(&st) {
			if f, err = s.read(path); err != nil {
				return fmt.Errorf("read %s: %w", name, err)
			}
		}
		number, h.Size = f.number, f.size
	}
	if err = errors.Join(err, volume.Xattrs(path, h.PAXRecords)); err != nil {
		return err
	}
	s.record = appendNumbers(appendHeader(append(s.record[:0], recordEntry), h), number)
	s.entries.Write(s.record)
	return s.sendErr
}

// read sends the blocks of a file that differ from those that were last sent for its inode.
func (s *scanner) read(path string) (*scannedFile, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	start := time.Now()
	tracked := !s.paused && trackWrites(file)
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return nil, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, errors.New("no longer a regular file")
	}
	f := s.files[inodeOf(&st)]
	if f == nil {
		f = &scannedFile{number: int64(len(s.files)) + 1}
		s.files[inodeOf(&st)] = f
	}
	f.size, f.ctime = st.Size, st.Ctim.Nano()
	err = s.diff(file, f)
	f.settled = err == nil && tracked && f.ctime < start.Add(-clockSlack).UnixNano()
	return f, err
}

// diff compares a file with f.blocks and sends the differences. Even after an error, f.blocks matches what was sent.
func (s *scanner) diff(file *os.File, f *scannedFile) error {
	old := f.blocks
	f.blocks = make([]blockSum, 0, len(old))
	dropBefore := func(index int64) {
		for ; len(old) > 0 && old[0].index < index; old = old[1:] {
			s.write(recordHole, f, old[0].index, nil)
		}
	}
	defer dropBefore(maxSize)
	ranges, err := volume.DataRanges(file, f.size)
	if err != nil {
		return err
	}
	var at int64
	for _, r := range ranges {
		end := min(f.size, (r.Offset+r.Length+blockSize-1)/blockSize*blockSize)
		for at = max(at, r.Offset/blockSize*blockSize); at < end && s.sendErr == nil; {
			buf := s.buf[:min(int64(len(s.buf)), end-at)]
			if _, err := file.ReadAt(buf, at); err != nil {
				return err
			}
			for data := range slices.Chunk(buf, blockSize) {
				b := blockSum{at / blockSize, maphash.Bytes(s.seed, data)}
				dropBefore(b.index)
				if len(old) == 0 || old[0] != b {
					s.sendBlock(f, b.index, data)
				}
				if len(old) > 0 && old[0].index == b.index {
					old = old[1:]
				}
				f.blocks, at = append(f.blocks, b), at+int64(len(data))
			}
		}
	}
	return s.sendErr
}

func (s *scanner) sendBlock(f *scannedFile, index int64, data []byte) {
	if len(s.known) > 0 && !s.paused {
		id := s.hasher.id(data)
		if _, found := slices.BinarySearchFunc(s.known, id, compareIDs); found {
			s.write(recordKnown, f, index, id[:])
			return
		}
	}
	s.write(recordData, f, index, data)
}

// write sends a record about a block. It never splits a record across flushes, because Scan sends recordScanned ahead
// of the records that are still buffered, and it must not land in the middle of one.
func (s *scanner) write(record byte, f *scannedFile, index int64, payload []byte) {
	s.record = append(appendNumbers(append(s.record[:0], record), f.number, index, int64(len(payload))), payload...)
	if s.out.Available() < len(s.record) {
		_ = s.out.Flush() // Write returns the same error
	}
	_, s.sendErr = s.out.Write(s.record)
}
