//go:build linux

package volume

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/disk"
)

// A staging directory holds new data for volumes until Switch renames it into place. It has these entries.
const (
	stageNew     = StagedDir // one directory per volume
	stageOld     = "old"     // the directories that Switch replaced; exists once a switch has begun
	stageVersion = "version" // identifies the content of stageNew; exists only while that is complete and durable
	stageEmpty   = "empty-"  // followed by a volume's name; exists if Switch found that volume's staged directory empty
)

// LockStage waits until no other process uses the staging directory, such as the helper of a node that was killed.
func LockStage(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to lock %s: %w", dir, err), f.Close())
	}
	return f, nil
}

func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func stagedVersion(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, stageVersion))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(b), err
}

// Stage writes a version of some volumes to the staging directory dir. It first calls open with the version that is staged
// now, or "" if there is none. Unless that is the requested version, it then applies the archive that open returns. If
// incremental is true, the archive contains the changes since the staged version. The data is durable when Stage returns.
func Stage(dir, version string, open func(staged string) (archive io.Reader, incremental bool, err error)) error {
	lock, err := LockStage(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	staged, err := stagedVersion(dir)
	if err != nil {
		return err
	}
	switched, err := exists(filepath.Join(dir, stageOld))
	if err != nil {
		return err
	}
	if switched && staged != version {
		staged = ""
	}
	archive, incremental, err := open(staged)
	if err != nil || staged == version {
		return err
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, stageVersion)), lock.Sync()); err != nil {
		return err
	}
	root := filepath.Join(dir, stageNew)
	if !incremental {
		if err := errors.Join(removeContent(dir), os.Mkdir(root, 0o700)); err != nil {
			return err
		}
	}
	temp := filepath.Join(dir, stageVersion+".tmp")
	if err := disk.Durably(dir, func() error {
		if err := Unpack(root, disk.KeepReserve(archive, dir)); err != nil {
			return err
		}
		return os.WriteFile(temp, []byte(version), 0o600)
	}); err != nil {
		return err
	}
	return errors.Join(os.Rename(temp, filepath.Join(dir, stageVersion)), lock.Sync())
}

// ErrNotStaged is returned by Switch if the staging directory does not hold the requested version.
var ErrNotStaged = errors.New("the volume data to restore is not in the staging directory")

// Switch replaces directories with the data that is staged in dir, and keeps the replaced data there. targets maps the name
// of each volume to its directory, which must be on the same mount as dir. If Switch is interrupted, a directory may be
// absent until it is called again, but never has partial data. Once it has succeeded, further calls change nothing.
// If a directory has lost its data since an earlier call, Switch returns ErrNotStaged, and Stage writes the version again.
func Switch(dir, version string, targets map[string]string) error {
	lock, err := LockStage(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if staged, err := stagedVersion(dir); err != nil || staged != version {
		return errors.Join(ErrNotStaged, err)
	}
	if err := createOld(dir); err != nil {
		return err
	}
	for name, target := range targets {
		lost, err := prepareSwitch(dir, name, target)
		if err != nil {
			return fmt.Errorf("failed to check the data of volume %s: %w", name, err)
		}
		if lost {
			return errors.Join(ErrNotStaged, os.Remove(filepath.Join(dir, stageVersion)), lock.Sync())
		}
	}
	if err := lock.Sync(); err != nil {
		return err
	}
	for name, target := range targets {
		staged := filepath.Join(dir, stageNew, name)
		pending, err := exists(staged)
		if err == nil && pending {
			if err = rename(target, filepath.Join(dir, stageOld, name)); err == nil {
				err = rename(staged, target)
			}
		} else if err == nil {
			err = syncDir(filepath.Dir(target)) // an earlier call may have been interrupted after its rename
		}
		if invalid := checkDirectory(target); err == nil && invalid != nil { // a container that ran on the stage may have outlived the node's process
			err = errors.Join(invalid, os.Remove(target))
		}
		if err != nil {
			return fmt.Errorf("failed to replace the data of volume %s: %w", name, err)
		}
	}
	return nil
}

// checkDirectory returns an error if a volume's data is something other than a directory. Docker would mount the target of a symbolic link.
func checkDirectory(path string) error {
	if info, err := os.Lstat(path); err == nil && !info.IsDir() {
		return errors.New("the restored volume is not a directory")
	}
	return nil
}

// createOld creates stageOld with the owner of dir. With userns-remap, Switch runs as the host's root, but Stage and Discard do not.
func createOld(dir string) error {
	var parent unix.Stat_t
	if err := unix.Stat(dir, &parent); err != nil {
		return fmt.Errorf("failed to read the owner of %s: %w", dir, err)
	}
	old := filepath.Join(dir, stageOld)
	if err := os.MkdirAll(old, 0o700); err != nil {
		return err
	}
	return os.Lchown(old, int(parent.Uid), int(parent.Gid))
}

// prepareSwitch reports whether a volume was re-created after its switch began, for example after docker volume prune. Its
// directory is then empty. To tell that from a volume that should be empty, it first records whether the staged directory is.
func prepareSwitch(dir, name, target string) (lost bool, err error) {
	marker := filepath.Join(dir, stageEmpty+name)
	begun, err := exists(filepath.Join(dir, stageOld, name))
	if err != nil {
		return false, err
	}
	if err := checkDirectory(filepath.Join(dir, stageNew, name)); err != nil {
		return false, err
	}
	if !begun {
		if empty, err := isEmptyDir(filepath.Join(dir, stageNew, name)); err != nil || !empty {
			return false, err
		}
		return false, os.WriteFile(marker, nil, 0o600)
	}
	if empty, err := isEmptyDir(target); err != nil || !empty {
		return false, err
	}
	intended, err := exists(marker)
	return !intended, err
}

// isEmptyDir reports whether a directory exists and has no entries.
func isEmptyDir(path string) (bool, error) {
	dir, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer dir.Close()
	if _, err = dir.Readdirnames(1); errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// rename durably renames a directory, unless it is absent.
func rename(from, to string) error {
	found, err := exists(from)
	if err != nil {
		return err
	}
	if found {
		if err := os.Rename(from, to); err != nil {
			return err
		}
	}
	return errors.Join(syncDir(filepath.Dir(to)), syncDir(filepath.Dir(from)))
}

// Discard empties a staging directory.
func Discard(dir string) error {
	lock, err := LockStage(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, stageVersion)), lock.Sync()); err != nil {
		return err
	}
	return removeContent(dir)
}

func removeContent(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
