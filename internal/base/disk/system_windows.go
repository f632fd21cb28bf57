package disk

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// NoFollow has no flags on Windows, where only the CLI runs.
const NoFollow = 0

// Space returns the available and total bytes of the file system that holds dir.
func Space(dir string) (free, total int64, err error) {
	var available, size uint64
	name, err := windows.UTF16PtrFromString(dir)
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(name, &available, &size, nil)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("failed to check free disk space in %s: %w", dir, err)
	}
	return int64(available), int64(size), nil
}

// Inodes reports no limit.
func Inodes(string) (free, total int64, err error) { return 0, 0, nil }

// IsFull reports whether err means that the disk or quota is full.
func IsFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL) || errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}

// SyncDir does nothing, because Windows cannot sync a directory.
func SyncDir(string) error { return nil }

// rename retries for two seconds while another process, such as a virus scanner or a second kontiki, has either file open.
func rename(from, to string) error {
	for deadline := time.Now().Add(2 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		err := os.Rename(from, to)
		if !errors.Is(err, windows.ERROR_ACCESS_DENIED) && !errors.Is(err, windows.ERROR_SHARING_VIOLATION) || time.Now().After(deadline) {
			return err
		}
	}
}
