package volume

import (
	"archive/tar"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
)

// Summary describes the content of volumes, so that a loss can be noticed by comparing two summaries. The zero value is empty.
type Summary struct {
	// Sizes has the bytes of data in each volume, without PostgreSQL's WAL, whose size says nothing about the data.
	Sizes map[string]int64
	// Initialized has, for each volume that contains a database, when the oldest one was created, in Unix milliseconds. It is 0 if
	// the volume has a physical backup, because each new one would look like a new database.
	Initialized map[string]int64
}

var (
	// writtenOnce lists the files that PostgreSQL, MySQL, MariaDB and MongoDB write when they create a database. Upgrades leave at
	// least one of them unchanged, unless they create a new data directory.
	writtenOnce = []string{"PG_VERSION", "auto.cnf", "db.opt", "storage.bson"}
	// ofBackups lists the files that pg_basebackup, XtraBackup and mariadb-backup add to their copies.
	ofBackups = []string{"backup_manifest", "xtrabackup_checkpoints", "mariadb_backup_checkpoints"}
)

// Add counts an entry of an archive, which has size bytes of data.
func (s *Summary) Add(h *tar.Header, size int64) {
	if s.Sizes == nil {
		s.Sizes, s.Initialized = map[string]int64{}, map[string]int64{}
	}
	name, _, _ := strings.Cut(h.Name, "/")
	if !strings.Contains(h.Name, "/pg_wal/") {
		s.Sizes[name] += size
	}
	switch oldest, found := s.Initialized[name]; {
	case h.Typeflag != tar.TypeReg:
	case slices.Contains(ofBackups, path.Base(h.Name)):
		s.Initialized[name] = 0
	case slices.Contains(writtenOnce, path.Base(h.Name)) && (!found || h.ModTime.UnixMilli() < oldest):
		s.Initialized[name] = h.ModTime.UnixMilli()
	}
}

// Summarize reads an archive that Pack wrote.
func Summarize(r io.Reader) (s Summary, err error) {
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if err != nil {
			return Summary{}, fmt.Errorf("failed to read the archive: %w", err)
		}
		if h.Name == end {
			return s, nil
		}
		s.Add(h, h.Size)
	}
}
