package snapshotter

import (
	"context"
	"io"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// Import stores a tar archive on this node as the data of a project's volume, and calls start with the digest of its root.
// start must commit an fsm.VolumeImport and wait until this node has applied it; otherwise the data is deleted.
func (m *Snapshotter) Import(ctx context.Context, project, volume string, strip *int, archive io.Reader, start func(root string) error) error {
	defer m.imports.Add(1)
	key, err := m.Key(ctx, project)
	if err != nil {
		return err
	}
	var unlock func() // the lock is taken only after the upload, which may stall for hours
	result, err := m.Store.Import(ctx, key, volume, strip, archive, func() (err error) {
		unlock, err = m.files.Shared(ctx, "", nil)
		return err
	})
	if unlock != nil {
		defer unlock()
	}
	if err != nil {
		return err
	}
	if err := fault.Point("volume.import.after"); err != nil {
		return err
	}
	return start(result.Root)
}

// otherRoots returns the roots that no project's snapshot lists: those of archives that are being restored, and those in the trash.
func otherRoots(s *fsm.State) (roots []string) {
	for p := range s.Projects("") {
		if p.Restore.Active() && p.Restore.Snapshot == 0 {
			roots = append(roots, p.Restore.Root)
		}
	}
	for _, e := range s.Trash() {
		if e.Snapshot != nil {
			roots = append(roots, e.Snapshot.Root)
		}
	}
	return roots
}

// Export fetches and verifies a snapshot, and then writes one of its volumes as a tar archive to the writer that open returns.
func (m *Snapshotter) Export(ctx context.Context, v *fsm.VolumeSnapshot, volume string, sparse bool, open func() io.Writer) error {
	unlock, err := m.files.Shared(ctx, "", nil)
	if err != nil {
		return err
	}
	defer unlock()
	key, err := m.Key(ctx, v.Project)
	if err != nil {
		return err
	}
	if err := m.fetchVolumes(ctx, key, v, []string{volume}, map[string]bool{}); err != nil {
		return err
	}
	return m.Store.ExportTar(ctx, key, v.Root, volume, sparse, open())
}
