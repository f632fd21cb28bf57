// Package spool holds compressed WAL between PostgreSQL and the node: what archive_command has written and the node has not
// collected yet, or what a recovery is about to replay. docs/design/wal.md specifies the format.
package spool

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
)

// DefaultLimit is the size in bytes from which a spool drops segments.
const DefaultLimit = 1 << 30

const (
	minCost = 64 << 10 // what a file counts for at least, which limits the number of files
	// gapFile says why a file was last dropped. Its modification time says when.
	gapFile = "gap"
	// A file that cannot be read is renamed with damagedSuffix, and removed at the age of keepDamaged.
	damagedSuffix = ".damaged"
	keepDamaged   = 7 * 24 * time.Hour
)

// Spool is a directory of compressed WAL files.
type Spool struct {
	Dir   string
	Limit int64 // bytes; 0 for DefaultLimit
}

// Gap describes the last time that a spool dropped a file.
type Gap struct {
	Time   time.Time `json:"time"`
	Reason string    `json:"reason"`
}

// Archive implements archive_command: it durably adds the file at path to the named archive. If that is impossible, it records a
// gap and returns the reason. The command must succeed anyway, because PostgreSQL would otherwise keep its WAL until the disk is full.
func (s Spool) Archive(archive, path string) error {
	err := s.add(archive, path)
	if err != nil {
		err = errors.Join(fmt.Errorf("dropped %s from the WAL archive: %w", filepath.Base(path), err), s.recordGap(err))
	}
	return err
}

func (s Spool) recordGap(reason error) error {
	return os.WriteFile(filepath.Join(s.Dir, gapFile), []byte(reason.Error()), 0o600)
}

// CheckReadable returns an error if a file cannot be read. If the disk reports it as damaged, CheckReadable also sets it aside and
// records a gap, so that it does not block later files.
func (s Spool) CheckReadable(f File) error {
	in, err := os.Open(s.Path(f))
	if err == nil {
		defer in.Close()
		_, err = io.Copy(io.Discard, in)
	}
	if disk.IsDamaged(err) {
		return errors.Join(err, os.Rename(s.Path(f), s.Path(f)+damagedSuffix), s.recordGap(err))
	}
	return err
}

func (s Spool) add(archive, path string) error {
	name, kind, _ := strings.Cut(filepath.Base(path), ".")
	if kind != "" && kind != "history" { // recovery reads neither partial segments nor backup histories
		return nil
	}
	timeline, err := strconv.ParseUint(name[:min(len(name), 8)], 16, 32)
	if err != nil {
		return errors.New("the file is not part of the WAL")
	}
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	f := File{Archive: archive, Timeline: uint32(timeline)}
	if kind == "" {
		return s.addSegment(f, in)
	}
	history, err := io.ReadAll(io.LimitReader(in, 1<<20))
	if err != nil || len(bytes.TrimSpace(history)) == 0 { // an empty file only reserves a timeline's number
		return err
	}
	if f.Parent, f.Start, err = parseHistory(string(history)); err != nil {
		return err
	}
	return s.write(func(w io.Writer) (File, error) { _, err := w.Write(history); return f, err })
}

// parseHistory returns the last entry of a timeline history file.
func parseHistory(text string) (parent uint32, start uint64, err error) {
	for _, line := range slices.Backward(strings.Split(text, "\n")) {
		if fields := strings.Fields(line); len(fields) >= 2 {
			if number, err := strconv.ParseUint(fields[0], 10, 32); err == nil && number > 0 {
				start, err = ParsePosition(fields[1])
				return uint32(number), start, err
			}
		}
	}
	return 0, 0, errors.New("the timeline history has no entry")
}

func (s Spool) addSegment(f File, in io.Reader) error {
	if err := s.checkRoom(); err != nil {
		return err
	}
	return s.write(func(w io.Writer) (_ File, err error) {
		r := bufio.NewReaderSize(io.TeeReader(in, w), 256<<10)
		f.Start, f.End, err = new(CommitScanner).Scan(r, func(c Commit) { f.LastCommit = max(f.LastCommit, c.Time) })
		return f, err
	})
}

// checkRoom returns an error if the spool must not take another segment. It removes what an interrupted command has left.
func (s Spool) checkRoom() error {
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return err
	}
	var used int64
	for _, e := range entries {
		info, err := e.Info()
		expired := err == nil && strings.HasSuffix(e.Name(), damagedSuffix) && time.Since(info.ModTime()) > keepDamaged
		if expired || strings.HasPrefix(e.Name(), disk.NewPrefix) { // PostgreSQL runs one command at a time
			_ = os.Remove(filepath.Join(s.Dir, e.Name())) // the next command tries again
		} else if err == nil && e.Name() != gapFile { // the node may just have collected it
			used += max(info.Size(), minCost)
		}
	}
	limit := s.Limit
	if limit == 0 {
		limit = DefaultLimit
	}
	if used >= limit {
		return fmt.Errorf("the spool has reached its limit of %s", bytesize.Format(limit))
	}
	free, total, err := disk.Space(s.Dir)
	if err == nil && free < disk.ReserveOf(total)/2 { // a restore stops at the whole reserve, and must not cause a gap
		err = errors.New("the disk is almost full")
	}
	return err
}

// write stores what content writes, under the name that it returns.
func (s Spool) write(content func(io.Writer) (File, error)) error {
	temp, err := os.CreateTemp(s.Dir, disk.NewPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name()) // it is gone after the rename
	defer temp.Close()
	compressed, err := zstd.NewWriter(temp, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return err
	}
	f, err := content(compressed)
	if err = errors.Join(err, compressed.Close(), temp.Sync()); err != nil {
		return err
	}
	if _, err := ParseFile(f.String()); err != nil {
		return err
	}
	if err := os.Rename(temp.Name(), s.Path(f)); err != nil {
		return err
	}
	return disk.SyncDir(s.Dir)
}

// Path returns where the spool keeps a file.
func (s Spool) Path(f File) string { return filepath.Join(s.Dir, f.String()) }

// List returns the files in the order of Compare.
func (s Spool) List() (files []File, err error) {
	entries, err := os.ReadDir(s.Dir)
	for _, e := range entries {
		if f, err := ParseFile(e.Name()); err == nil {
			files = append(files, f)
		}
	}
	slices.SortFunc(files, Compare)
	return files, err
}

// LastGap returns the last gap, or nil if there has been none.
func (s Spool) LastGap() (*Gap, error) {
	path := filepath.Join(s.Dir, gapFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	reason, err := os.ReadFile(path) // empty if the disk was full
	return &Gap{Time: info.ModTime(), Reason: string(reason)}, err
}

// Read calls read with the uncompressed content of a file.
func (s Spool) Read(f File, read func(io.Reader) error) error {
	in, err := os.Open(s.Path(f))
	if err != nil {
		return err
	}
	defer in.Close()
	return decompress(in, read)
}

// Verify returns an error unless content is an intact file of a spool. It uses bounded memory and time, whatever the content.
func Verify(content []byte) error {
	return decompress(bytes.NewReader(content), func(r io.Reader) error {
		n, err := io.Copy(io.Discard, r)
		if err == nil && (n == 0 || n > MaxSegment) {
			return errors.New("the content is empty or too large")
		}
		return err
	})
}

func decompress(in io.Reader, read func(io.Reader) error) error {
	r, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return err
	}
	defer r.Close()
	return read(io.LimitReader(r, MaxSegment+1))
}

// Restore implements restore_command: it writes the file that PostgreSQL knows by name to path. It reports whether the spool has it.
func (s Spool) Restore(name, path string) (found bool, err error) {
	files, err := s.List()
	i := slices.IndexFunc(files, func(f File) bool { return f.PostgresName() == name })
	if err != nil || i < 0 {
		return false, err
	}
	return true, s.Read(files[i], func(r io.Reader) error {
		out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(out, r)
		return errors.Join(err, out.Close())
	})
}
