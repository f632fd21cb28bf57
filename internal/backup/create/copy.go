package create

import (
	"errors"
	"io"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/blob"
)

// errNoSpace ends a backup, because another node may have the space for a complete one. A full disk at the data's source only makes
// the backup incomplete.
var errNoSpace = errors.New("the backup's temporary copy does not fit on this node")

// copyInto calls put, which stores source in hold. It leaves the disk space that is reserved for running services.
func copyInto(hold *blob.Hold, source io.Reader, progress func(), put func(io.Reader) (blob.Ref, error)) (blob.Ref, error) {
	sourceFailed := false
	ref, err := put(disk.KeepReserve(iofunc.Reader(func(b []byte) (int, error) {
		progress()
		n, err := source.Read(b)
		sourceFailed = err != nil && err != io.EOF
		return n, err
	}), hold.Dir()))
	if !sourceFailed && (errors.Is(err, disk.ErrReserve) || errs.CodeOf(err) == errs.DiskFull) {
		return ref, errs.New(errs.DiskFull, "%w: %v", errNoSpace, err).
			WithHint("free up space on the disk that holds the data directory, or create the backup on another node")
	}
	return ref, err
}
