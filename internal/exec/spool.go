package exec

import (
	"bytes"
	"errors"
	"io"
	"os"

	"kontiki/internal/base/disk"
)

// spool stores an upload or a download in a file without a name, which disappears when it is closed or the process exits.
type spool struct {
	dir  string
	file *os.File
	size int64
}

func newSpool(dir string) (*spool, error) {
	f, err := os.CreateTemp(dir, disk.NewPrefix)
	if err != nil {
		return nil, disk.Error(err, "store the upload")
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(disk.Error(err, "store the upload"), f.Close())
	}
	return &spool{dir: dir, file: f}, nil
}

// Write implements io.Writer. It leaves enough space to extract the upload, because the engine usually shares the disk.
func (s *spool) Write(b []byte) (int, error) {
	if err := disk.CheckSpace(s.dir, s.size+2*int64(len(b))); err != nil {
		return 0, err
	}
	n, err := s.file.Write(b)
	if s.size += int64(n); err != nil {
		return n, disk.Error(err, "store the upload")
	}
	return n, nil
}

// readAhead stores as much of r as fits into limit bytes and onto the disk, and returns a reader of all of r's content.
func (s *spool) readAhead(r io.Reader, limit int64) (io.Reader, error) {
	for buf := make([]byte, 256<<10); ; {
		n, err := r.Read(buf)
		if err != nil && err != io.EOF {
			return nil, err
		}
		if stored, full := s.Write(buf[:n]); full != nil || err == io.EOF || s.size >= limit {
			return io.MultiReader(s.reader(), bytes.NewReader(buf[stored:n]), r), nil
		}
	}
}

// reader returns what has been written.
func (s *spool) reader() io.Reader { return io.NewSectionReader(s.file, 0, s.size) }
