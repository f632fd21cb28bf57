//go:build linux

package volume

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// Install copies the running program to dir, durably, and lets every user create files in state. It replaces an earlier copy, because
// a stage gets one for each of its databases.
func Install(dir, state string) error {
	from, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer from.Close()
	program := filepath.Join(dir, "kontiki")
	if err := os.RemoveAll(program); err != nil {
		return err
	}
	to, err := os.OpenFile(program, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	if err = errors.Join(err, to.Sync(), to.Close(), os.Chmod(state, os.ModeSticky|0o777)); err != nil {
		return err
	}
	for _, name := range []string{dir, state} {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
