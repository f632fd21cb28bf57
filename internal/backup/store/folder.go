package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// folder stores files in a directory, such as a mounted share.
type folder struct {
	dir       string
	known     []string
	others    []string
	inherited bool
	alive     func()
	sync      func(*os.File) error
}

// partialPath returns a file's temporary path while it is being written.
func (f *folder) partialPath(name string) string { return filepath.Join(f.dir, "."+name+".partial") }

// check returns an error if the folder is missing or does not hold the expected backups. The folder is never created:
// if a share is not mounted, backups would end up on the node's own disk.
func (f *folder) check() error {
	info, err := os.Stat(f.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errs.New(errs.Unavailable, "the folder %s does not exist", f.dir).WithHint("mount the share that holds the folder, or create the folder: mkdir -p %s && chown %s %s", f.dir, disk.CurrentUser(), f.dir)
	case err != nil:
		return f.explain("check the folder", err)
	case !info.IsDir():
		return errs.New(errs.Unavailable, "%s is not a folder", f.dir).WithHint("specify a folder: kontiki settings set backup_to=…")
	}
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(f.dir, name))
		return !errors.Is(err, fs.ErrNotExist)
	}
	const hint = "mount the network share that contains the folder. If you deleted the backups on purpose, run kontiki backup forget --all"
	switch {
	case slices.ContainsFunc(f.known, exists), slices.ContainsFunc(f.others, exists), f.inherited && f.hasBackup():
	case len(f.known) > 0:
		return errs.New(errs.Unavailable, "the backup folder %s contains none of the %d backups that this node wrote to it", f.dir, len(f.known)).WithHint(hint)
	case len(f.others) > 0 && !exists(localMarker):
		return errs.New(errs.Unavailable, "the backup folder %s contains none of the %d backups that other nodes wrote to it", f.dir, len(f.others)).
			WithHint("%s. If the folder is not meant to be shared between nodes, run this command on this node: touch %s", hint, filepath.Join(f.dir, localMarker))
	}
	return nil
}

// hasBackup reports whether the folder has a backup of any cluster.
func (f *folder) hasBackup() bool {
	names, _ := fs.Glob(os.DirFS(f.dir), "kontiki-*.age") // the pattern is valid
	return len(names) > 0
}

// localMarker is the file with which an operator declares that a folder is not shared with other nodes.
const localMarker = ".kontiki-local"

// Put implements Store.
func (f *folder) Put(ctx context.Context, name string, _ int64, write func(io.Writer) error) (File, error) {
	if err := f.check(); err != nil {
		return File{}, err
	}
	for _, old := range append(slices.Clone(f.known), name) { // remove partial files that a crashed process left behind
		if err := f.gone(f.partialPath(old)); err != nil {
			return File{}, err
		}
	}
	written, err := f.write(ctx, name, write)
	if err != nil {
		return File{}, errors.Join(f.explain("write "+name, err), f.gone(f.partialPath(name)))
	}
	return written, nil
}

func (f *folder) write(ctx context.Context, name string, write func(io.Writer) error) (File, error) {
	if err := fault.Point("backup.file.before"); err != nil {
		return File{}, err
	}
	out, err := os.OpenFile(f.partialPath(name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return File{}, err
	}
	to := counting(disk.KeepReserveWriter(out, f.dir))
	err = write(to)
	if err == nil {
		err = f.sync(out)
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return File{}, err
	}
	if err := fault.Point("backup.file.written"); err != nil {
		return File{}, err
	}
	if err := f.verify(ctx, name, to.file()); err != nil {
		return File{}, err
	}
	if err := os.Rename(f.partialPath(name), filepath.Join(f.dir, name)); err != nil {
		return File{}, err
	}
	if err := f.settle(); err != nil {
		return File{}, err
	}
	return to.file(), fault.Point("backup.file.after")
}

func (f *folder) verify(ctx context.Context, name string, written File) error {
	in, err := os.Open(f.partialPath(name))
	if err != nil {
		return err
	}
	defer in.Close()
	return same(ctx, in, f.alive, written, filepath.Join(f.dir, name))
}

// settle syncs the folder, which makes renames durable.
func (f *folder) settle() error {
	dir, err := os.Open(f.dir)
	if err != nil {
		return err
	}
	err = f.sync(dir)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) { // some shares cannot sync directories
		err = nil
	}
	return errors.Join(err, dir.Close())
}

// Remove implements Store.
func (f *folder) Remove(_ context.Context, name string) error {
	if err := f.check(); err != nil {
		return err
	}
	if err := f.gone(f.partialPath(name)); err != nil {
		return err
	}
	return f.gone(filepath.Join(f.dir, name))
}

func (f *folder) gone(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return f.explain("remove "+filepath.Base(path), err)
	}
	return nil
}

// explain adds a hint to a file system error.
func (f *folder) explain(what string, err error) error {
	if errs.CodeOf(err) != errs.Internal { // the error already has a code and a hint
		return err
	}
	hint := "check the disk or network share that contains the folder"
	switch {
	case errors.Is(err, fault.ErrInjected):
		return err
	case errors.Is(err, fs.ErrPermission):
		hint = fmt.Sprintf("change the folder's owner to the user that runs Kontiki: chown %s %s", disk.CurrentUser(), f.dir)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, disk.ErrReserve):
		hint = "free up space in the backup folder, or keep fewer backups: kontiki settings set backup_keep=…"
	}
	return errs.New(errs.Unavailable, "failed to %s in %s: %w", what, f.dir, err).WithHint("%s", hint)
}
