package snapshot

import (
	"bufio"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"kontiki/errs"
)

// Hook fills a volume whose containers are not paused. The snapshot fails unless the volume changes while Run runs, and stays
// unchanged from then on. It therefore holds neither an old dump nor files that were read while they were being written.
type Hook struct {
	Volume string
	Run    func() error
}

// runHook calls the hook once the scanner has listed its volume.
func (b *Builder) runHook(w *bufio.Writer, d *decoder) error {
	if d.byte() != recordReady {
		d.fail(errMalformed)
		return d.err
	}
	if err := b.Hook.Run(); err != nil {
		return err
	}
	return send(w, recordReady)
}

// hookError returns the error for a recordHookFailed with the given name.
func (b *Builder) hookError(changed string) error {
	if changed == "" {
		return errs.New(errs.Invalid, "the snapshot hook did not write a file to volume %q", b.Hook.Volume).
			WithHint("change the hook command to write its dump to that volume's mount path")
	}
	return errs.New(errs.Invalid, "%q changed after the snapshot hook had finished, so the copy may be inconsistent", changed).
		WithHint("set snapshots.hook.volume to a separate volume that only the hook writes to")
}

// fileVersion changes whenever a file does, within the resolution of its timestamps.
type fileVersion struct {
	inode
	size, ctime int64
	regular     bool
}

// listHookVolume returns the version of each entry in the hook's volume. Entries that cannot be read are omitted, because the
// final pass reports them.
func (s *scanner) listHookVolume() map[string]fileVersion {
	versions := map[string]fileVersion{}
	add := func(e *dirEntry) {
		if e.err == nil {
			versions[strings.TrimPrefix(e.path, s.root+"/")] = fileVersion{inodeOf(&e.st), e.st.Size, e.st.Ctim.Nano(), e.st.Mode&unix.S_IFMT == unix.S_IFREG}
		}
	}
	top := dirEntry{path: filepath.Join(s.root, s.hookVolume)}
	top.err = unix.Lstat(top.path, &top.st)
	add(&top)
	for e := range walkTree(top.path) {
		add(e)
	}
	return versions
}

// awaitHook waits while the node runs the hook, and fails if it has written no data.
func (s *scanner) awaitHook(d *decoder) error {
	before := s.listHookVolume()
	if err := send(s.out, recordReady); err != nil {
		return err
	}
	if d.byte(); d.err != nil {
		return fmt.Errorf("failed to wait for the hook: %w", d.err)
	}
	s.hookOutput = s.listHookVolume()
	for name, v := range s.hookOutput {
		if v.regular && v.size > 0 && v != before[name] {
			return nil
		}
	}
	return hookFailure("")
}

// checkHookVolume fails if the volume has changed since the hook finished.
func (s *scanner) checkHookVolume() error {
	now := s.listHookVolume()
	for _, names := range []map[string]fileVersion{now, s.hookOutput} {
		for _, name := range slices.Backward(slices.Sorted(maps.Keys(names))) { // files before their directories
			if now[name] != s.hookOutput[name] {
				return hookFailure(name)
			}
		}
	}
	return nil
}

// hookFailure is the name of a file that changed after the hook, or "" if the hook wrote nothing.
type hookFailure string

func (f hookFailure) Error() string {
	return "the snapshot hook's output is missing, or was modified after the hook finished: " + string(f)
}
