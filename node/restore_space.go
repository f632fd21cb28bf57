package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"kontiki/errs"
	"kontiki/internal/backup"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
)

// checkSpace returns errs.DiskFull if a backup's volume data cannot fit in the data directory. It only warns if the rest may not fit,
// because blobs can share their content, and the volumes can be unpacked on another disk or node.
func (o RestoreOptions) checkSpace(m backup.Manifest) error {
	dir := o.DataDir
	free, total, err := o.space(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		free, total, err = o.space(dir)
	}
	if err != nil || len(m.Data) == 0 {
		return nil // every write checks the space again, and reports the error
	}
	var data, largest int64
	stored, projects := map[string]bool{}, map[string]int64{}
	for _, d := range m.Data {
		if !stored[d.Digest] {
			stored[d.Digest], data = true, data+d.Size
		}
		projects[d.Project] += d.Size
		largest = max(largest, projects[d.Project])
	}
	if need := data + disk.Reserved; free < need && !o.mayCompress(dir) {
		return errs.New(errs.DiskFull, "not enough disk space: the backup's volume data requires %s in %s, but %s is free", bytesize.Format(need), o.DataDir, bytesize.Format(free)).
			WithHint("free up space, or choose a data directory on a larger disk with --data; nothing was changed")
	}
	need := data + largest + disk.ReserveOf(total)
	for _, b := range m.Blobs {
		need += b.Size
	}
	if free < need && o.Warn != nil {
		o.Warn(fmt.Sprintf("the disk that holds %s has %s free, but the backup and a second copy of the largest project's volumes require about %s. "+
			"If Docker stores its volumes on this disk, free up space, or some of them may not be restored", o.DataDir, bytesize.Format(free), bytesize.Format(need)))
	}
	return nil
}
