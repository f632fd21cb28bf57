package node

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/disk"
)

// withFreeSpace returns options whose data directory does not exist yet, on a disk of 100 GiB.
func withFreeSpace(t *testing.T, free int64) RestoreOptions {
	return RestoreOptions{Config: config(filepath.Join(t.TempDir(), "new", "data")), NodeID: "restored",
		mayCompress: func(string) bool { return false },
		space: func(dir string) (int64, int64, error) {
			_, _, err := disk.Space(dir)
			return free, 100 << 30, err
		}}
}

func TestRestoreRefusesVolumeDataThatCannotFit(t *testing.T) {
	public, private, err := backup.NewKey(time.Now())
	must(t, err)
	to, err := backup.For("", []string{public})
	must(t, err)
	var file bytes.Buffer
	must(t, backup.Write(&file, to, newRandomCluster(t, rand.New(rand.NewPCG(1, 1)), fsm.LevelNewest).content(t)))
	o := withFreeSpace(t, disk.Reserved)
	o.Open = saved(file.Bytes()).open
	o.With, err = backup.With("", private)
	must(t, err)
	_, err = Restore(t.Context(), o)
	if _, left := os.Stat(o.DataDir); errs.CodeOf(err) != errs.DiskFull || !os.IsNotExist(left) {
		t.Errorf("restore returns %v; the data directory: %v", err, left)
	}
}

func TestRestoreWarnsWithoutSpaceForASecondCopy(t *testing.T) {
	const gib = 1 << 30
	m := backup.Manifest{Blobs: []backup.Blob{{Size: gib}}, Data: []backup.VolumeData{
		{Project: "shop", Digest: "a", Size: 2 * gib}, {Project: "shop", Digest: "a", Size: 2 * gib}, {Project: "blog", Digest: "b", Size: 3 * gib}}}
	for free, want := range map[int64]string{5: "error", 6: "warning", 10: "warning", 11: ""} {
		o, got := withFreeSpace(t, free*gib), ""
		o.Warn = func(string) { got = "warning" }
		if o.checkSpace(m) != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("with %d GiB free: got %q, want %q", free, got, want)
		}
	}
}

func TestRestoreOnlyWarnsIfTheDiskMayCompress(t *testing.T) {
	o, warned := withFreeSpace(t, 1<<30), false
	o.mayCompress, o.Warn = func(string) bool { return true }, func(string) { warned = true }
	if err := o.checkSpace(backup.Manifest{Data: []backup.VolumeData{{Size: 2 << 30}}}); err != nil || !warned {
		t.Errorf("got %v; warned: %t", err, warned)
	}
}
