//go:build bench

package bench

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// writeTables fills dir with files of up to 1 GB. A sixteenth of each page is random, so that the snapshot fits in the memory
// of the S3 server, but reading its packs would still miss the target.
func writeTables(t *testing.T, dir string, megabytes int) {
	t.Helper()
	part := make([]byte, 1e6)
	for first := 0; first < megabytes; first += 1000 {
		f, err := os.Create(filepath.Join(dir, fmt.Sprint("table", first/1000)))
		for n := first; n < min(first+1000, megabytes) && err == nil; n++ {
			for i := 0; i < len(part); i += 4000 {
				rand.Read(part[i : i+250])
			}
			_, err = f.Write(part)
		}
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// evict removes the files below the directories from the page cache, and returns how many of their bytes were in it. That is
// what all processes together have read or written since the last call, including read-ahead.
func evict(t *testing.T, dirs ...string) (cached int64) {
	t.Helper()
	visit := func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil || info.Size() == 0 {
			return err
		}
		data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		pages := make([]byte, (len(data)-1)/os.Getpagesize()+1)
		if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
			err = errno
		}
		for _, state := range pages {
			cached += int64(state&1) * int64(os.Getpagesize())
		}
		return errors.Join(err, unix.Munmap(data), f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	}
	for _, dir := range dirs {
		if err := filepath.WalkDir(dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	return cached
}

// Background load does not affect the bytes and the requests. KONTIKI_BENCH_VOLUME_MB sets the size of the volume.
func TestBenchUnchangedSnapshot(t *testing.T) {
	const (
		rounds      = 6 // the leader starts to delete old catalogs in the fourth
		maxRequests = 2
		idle        = 10 * time.Second // the requests of the leader's background work count too
	)
	megabytes, err := strconv.Atoi(cmp.Or(os.Getenv("KONTIKI_BENCH_VOLUME_MB"), "10000"))
	if err != nil || megabytes <= 0 {
		t.Fatal("KONTIKI_BENCH_VOLUME_MB must be a positive number")
	}
	e := dockertest.Start(t)
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{e.Host}, AutoEngine: true})
	n := c.Nodes[0]
	var requests atomic.Int64
	c.StoreSnapshotsInS3(t, "127.0.0.1", func(*http.Request) { requests.Add(1) })
	c.AwaitStatus(t, c.DeployImage(t, "db", harness.AppImage(t, "v1", e.Host), api.Spec{Health: harness.QuickHealthCheck(), Snapshots: harness.NoSnapshots(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}), fsm.StatusActive)
	app := dockertest.Containers(t, e.Host, "kontiki.role=app")[0]
	data := harness.DockerFields(t, "--host", e.Host, "inspect", "--format", `{{range .Mounts}}{{if eq .Type "volume"}}{{.Source}}{{end}}{{end}}`, app)[0]
	writeTables(t, data, megabytes)
	time.Sleep(2 * time.Second) // a file that has just changed is read again by the next snapshot
	snapshot := func() (fsm.VolumeSnapshot, time.Duration) {
		began := time.Now()
		c.CLI(t, n, "volume", "snapshot", "db")
		took, v := time.Since(began), c.AwaitS3(t, "db")
		time.Sleep(idle)
		return v, took
	}
	first, _ := snapshot()
	dirs, size := []string{data, n.Data("snapshots")}, sizeOfTree(data)
	if evict(t, dirs...); evict(t, dirs...) > size/1000 {
		t.Fatal("cannot remove files from the page cache; set TMPDIR to a directory on a disk")
	}
	requests.Store(0)

	header(fmt.Sprintf("Snapshots of an unchanged volume of %d MB (%d MB stored), load %s; targets: under 1%%, %d requests", size/1e6, first.Added/1e6, load(), maxRequests),
		"", "bytes read", "of the volume", "S3 requests", "bytes added", "time")
	for range rounds {
		v, took := snapshot()
		read, made := evict(t, dirs...), requests.Swap(0)
		row(fmt.Sprint("snapshot ", v.Number), read, fmt.Sprintf("%.2f%%", 100*float64(read)/float64(size)), made, v.Added, took.Round(100*time.Millisecond))
		if read >= size/100 || made > maxRequests {
			t.Errorf("snapshot %d read %d of %d bytes and made %d S3 requests", v.Number, read, size, made)
		}
	}
}
