package disk

import (
	"errors"
	"fmt"
	"io"

	"kontiki/internal/base/iofunc"
)

// A copy of application data leaves 5% of the disk free for the running services, but at most maxReserve bytes and maxInodeReserve inodes.
const (
	maxInodeReserve = 1 << 16
	maxReserve      = 1 << 30
	reserveCheck    = 1 << 20 // bytes between checks
)

// ErrReserve is the error of a copy that would use the reserve.
var ErrReserve = errors.New("not enough disk space for a second copy of the data")

// ReserveOf returns how many bytes of a disk of the given size are reserved for running services.
func ReserveOf(total int64) int64 { return min(total/20, maxReserve) }

// CheckReserve returns ErrReserve if dir's disk has only the space or inodes left that are reserved for running services. A file system
// that does not know its size, or has no inode limit, reports 0 for both figures and so passes.
func CheckReserve(dir string) error {
	free, total, err := Space(dir)
	if err != nil {
		return err
	}
	if free < ReserveOf(total) {
		return fmt.Errorf("%w; %d MiB is reserved for running services", ErrReserve, ReserveOf(total)>>20)
	}
	free, total, err = Inodes(dir)
	if reserve := min(total/20, maxInodeReserve); err == nil && free < reserve {
		return fmt.Errorf("%w; too few inodes are free, and %d are reserved for running services", ErrReserve, reserve)
	}
	return err
}

// FewInodes reports whether dir's file system can create hardly any more files.
func FewInodes(dir string) bool {
	free, total, err := Inodes(dir)
	return err == nil && free < min(total/100, 1000)
}

// KeepReserve returns a reader that fails with ErrReserve before the data that it returns fills dir's disk.
func KeepReserve(r io.Reader, dir string) io.Reader {
	return iofunc.Reader(checkingReserve(r.Read, dir))
}

// KeepReserveWriter is like KeepReserve for a writer.
func KeepReserveWriter(w io.Writer, dir string) io.Writer {
	return iofunc.Writer(checkingReserve(w.Write, dir))
}

func checkingReserve(transfer func([]byte) (int, error), dir string) func([]byte) (int, error) {
	unchecked := 0
	return func(b []byte) (int, error) {
		if unchecked >= reserveCheck {
			unchecked = 0
			if err := CheckReserve(dir); err != nil {
				return 0, err
			}
		}
		n, err := transfer(b)
		unchecked += n
		return n, err
	}
}
