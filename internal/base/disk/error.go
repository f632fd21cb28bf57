package disk

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"

	"kontiki/errs"
)

// Error wraps a file system error with the failed action. It has the code DiskFull if the disk or quota is full.
func Error(err error, format string, args ...any) error {
	action := fmt.Sprintf(format, args...)
	if IsFull(err) {
		return errs.New(errs.DiskFull, "failed to %s: %w", action, err).WithHint("free up space on the disk that holds the data directory")
	}
	return fmt.Errorf("failed to %s: %w", action, err)
}

// IsDamaged reports whether err is how a disk or a file system reports a damaged file.
func IsDamaged(err error) bool {
	const euclean = syscall.Errno(117) // only Linux defines it
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || runtime.GOOS == "linux" && errors.Is(err, euclean)
}
