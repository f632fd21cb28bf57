package snapshot

import (
	"context"
	"hash/crc32"
	"syscall"
	"time"
)

// verifyPeriod is how often each file is read again, to find damage that leaves its metadata unchanged.
const verifyPeriod = 7 * 24 * time.Hour

// fileStamp changes when a stored file is written to or replaced.
type fileStamp struct {
	inode              uint64
	size, mtime, ctime int64
}

// verification records that a file had the right content.
type verification struct {
	stamp fileStamp
	at    time.Time
}

func (s *Store) stamp(digest string) (fileStamp, error) {
	f, err := s.Blobs.Get(digest)
	if err != nil {
		return fileStamp{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fileStamp{}, err
	}
	stamp := fileStamp{size: info.Size(), mtime: info.ModTime().UnixNano()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		stamp.inode, stamp.ctime = st.Ino, st.Ctim.Nano()
	}
	return stamp, nil
}

// markVerified records a file whose digest was computed while it was stored.
func (s *Store) markVerified(digest string) {
	if stamp, err := s.stamp(digest); err == nil { // otherwise the file is verified before its next use
		s.verified.Store(digest, verification{stamp, time.Now()})
	}
}

// verify reads a file, compares it with its digest, and records the result.
func (s *Store) verify(ctx context.Context, digest string) error {
	stamp, err := s.stamp(digest) // first, so that a change during the read invalidates the result
	if err == nil {
		err = s.Blobs.Verify(ctx, digest, nil)
	}
	if err == nil {
		s.verified.Store(digest, verification{stamp, time.Now()})
	} else if ctx.Err() == nil {
		s.markLost(digest)
	}
	return err
}

// Reverify reads all files of a snapshot, and marks the damaged ones as lost, so that no new snapshot reuses them.
func (s *Store) Reverify(ctx context.Context, digest string) {
	if root, err := s.root(digest); err == nil {
		for _, f := range root.files() {
			_ = s.verify(ctx, f.Digest) // it records the result
		}
	}
}

// markLost records that a file is missing or damaged.
func (s *Store) markLost(digest string) {
	if _, wasIntact := s.verified.LoadAndDelete(digest); wasIntact {
		s.losses.Add(1)
	}
}

// Losses returns how often a verified file has been found missing or damaged. Any number of snapshots may use such a file.
func (s *Store) Losses() uint64 { return s.losses.Load() }

// verifiedAt returns when a file was last verified. ok is false if it never was, or has changed since.
func (s *Store) verifiedAt(digest string) (at time.Time, ok bool) {
	value, found := s.verified.Load(digest)
	if !found {
		return at, false
	}
	stamp, err := s.stamp(digest)
	return value.(verification).at, err == nil && stamp == value.(verification).stamp
}

// intact reports whether a file has the right content. It reads the file only if it has changed since it was verified.
func (s *Store) intact(ctx context.Context, digest string) bool {
	_, ok := s.verifiedAt(digest)
	return ok || s.verify(ctx, digest) == nil
}

// Verified returns the files that Fetch need not read at the given time: those that are unchanged since they were verified, and
// not due again. Each file is due at its own time of the week, which spreads the reads.
func (s *Store) Verified(now time.Time) map[string]bool {
	files := map[string]bool{}
	for key := range s.verified.Range {
		digest := key.(string)
		period := func(t time.Time) int64 {
			return (t.Unix() + int64(crc32.ChecksumIEEE([]byte(digest)))) / int64(verifyPeriod.Seconds())
		}
		if at, ok := s.verifiedAt(digest); ok && period(at) == period(now) {
			files[digest] = true
		}
	}
	return files
}
