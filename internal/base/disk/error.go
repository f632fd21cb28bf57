package disk

import (
	"errors"
	"fmt"
	"syscall"

	"kontiki/errs"
)

// Error wraps a file system error with the failed action. It has the code DiskFull if the disk or quota is full.
func Error(err error, format string, args ...any) error {
	action := fmt.Sprintf(format, args...)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return errs.New(errs.DiskFull, "%s: %w", action, err).WithHint("free up space on the disk that holds the data directory")
	}
	return fmt.Errorf("%s: %w", action, err)
}
