package snapshotter

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
)

// directoryEngine has the volume "data" below root, and calls resumed when a pause ends.
type directoryEngine struct {
	Engine
	root    string
	resumed func()
}

func (directoryEngine) VolumeNames(context.Context, string) ([]string, error) {
	return []string{"data"}, nil
}

func (directoryEngine) FindVolumes(context.Context, string, []string) ([]fsm.FoundVolume, error) {
	return []fsm.FoundVolume{{Name: "data", ID: "first"}}, nil
}

func (e directoryEngine) ScanVolumes(_ context.Context, _ string, _, _ []string, _ time.Duration, session engine.ScanSession) error {
	stdin, in := io.Pipe()
	out, stdout := io.Pipe()
	done := make(chan struct{})
	go func() { stdout.CloseWithError(snapshot.Scan(e.root, stdin, stdout)); close(done) }()
	defer func() { in.Close(); out.Close(); <-done }()
	return session(in, out, func(during func() error) (time.Duration, error) {
		defer e.resumed()
		return 0, during()
	})
}

func (e directoryEngine) PackVolumes(_ context.Context, _ string, _ []string, w io.Writer) error {
	return volume.Pack(e.root, w)
}

func TestBackupIsWrittenAfterThePauseAndLeavesNoData(t *testing.T) {
	root, restored := t.TempDir(), t.TempDir()
	file := filepath.Join(root, "data", "file")
	store, err := snapshot.Open(t.TempDir())
	if err := errors.Join(err, os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("paused"), 0o600)); err != nil {
		t.Fatal(err)
	}
	store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	var archive bytes.Buffer
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	m := &Snapshotter{Node: "n1", Replica: log.FSM, Store: store, Logger: slog.New(slog.DiscardHandler), CatchUp: func(context.Context) error { return nil },
		Engine: directoryEngine{root: root, resumed: func() {
			if err := os.WriteFile(file, []byte("resumed"), 0o600); err != nil || archive.Len() > 0 {
				t.Errorf("%d bytes were written during the pause: %v", archive.Len(), err)
			}
		}}}
	progressed := false
	_, err = m.ReadVolumes(t.Context(), "db", &archive, func() { progressed = true })
	if err := errors.Join(err, volume.Unpack(restored, &archive)); err != nil || !progressed {
		t.Fatalf("progress: %t: %v", progressed, err)
	}
	if b, err := os.ReadFile(filepath.Join(restored, "data", "file")); string(b) != "paused" {
		t.Errorf("the backup contains %q: %v", b, err)
	}
	if files, err := store.Blobs.List(); err != nil || len(files) > 0 {
		t.Errorf("the store still has %v: %v", files, err)
	}

	store.Space = func() (int64, int64, error) { return 0, 1 << 40, nil }
	archive.Reset()
	restored = t.TempDir()
	_, err = m.ReadVolumes(t.Context(), "db", &archive, func() {})
	if err := errors.Join(err, volume.Unpack(restored, &archive)); err != nil {
		t.Fatalf("with a full disk: %v", err)
	}
	if b, err := os.ReadFile(filepath.Join(restored, "data", "file")); string(b) != "resumed" {
		t.Errorf("with a full disk, the backup contains %q: %v", b, err)
	}
}

func TestABackupDoesNotCopyAFormerPrimary(t *testing.T) {
	root, c := t.TempDir(), fsmtest.NewReplicated(t, 3)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	store, err := snapshot.Open(t.TempDir())
	if err := errors.Join(err, os.Mkdir(filepath.Join(root, "data"), 0o700)); err != nil {
		t.Fatal(err)
	}
	store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	m := &Snapshotter{Node: "n1", Replica: c.FSM, Store: store, Logger: slog.New(slog.DiscardHandler), CatchUp: func(context.Context) error { return nil },
		Engine: directoryEngine{root: root, resumed: func() { c.Must(t, fsm.DatabaseFence{Group: c.Group().Ref()}) }}}
	var archive bytes.Buffer
	if _, err := m.ReadVolumes(t.Context(), "shop", &archive, func() {}); errs.CodeOf(err) != errs.Unavailable || archive.Len() > 0 {
		t.Errorf("%d bytes were written: %v", archive.Len(), err)
	}
}

// foundVolumes is an engine with the volume "data", whose lookup has a given result.
type foundVolumes struct {
	directoryEngine
	found []fsm.FoundVolume
}

func (e foundVolumes) FindVolumes(context.Context, string, []string) ([]fsm.FoundVolume, error) {
	return e.found, nil
}

func TestBackupOmitsLostAndReplacedVolumes(t *testing.T) {
	log := withDefaultSchedule(t)
	log.Must(t, fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: "first"}}})
	for id, want := range map[string]string{"first": "data unrecorded", "second": "unrecorded", "": "unrecorded"} {
		m := &Snapshotter{Node: "n1", Replica: log.FSM, Engine: foundVolumes{found: []fsm.FoundVolume{{Name: "data", ID: id}, {Name: "lost"}, {Name: "unrecorded", ID: "other"}}}}
		if names, err := m.backupVolumes(t.Context(), "db"); err != nil || strings.Join(names, " ") != want {
			t.Errorf("with the ID %q, the backup contains %v: %v", id, names, err)
		}
	}
}

func TestFetchingACopyBlocksGarbageCollection(t *testing.T) {
	store, err := snapshot.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m := &Snapshotter{Node: "n1", Store: store, Replica: fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"}).FSM}
	locked := false
	store.Space = func() (int64, int64, error) { // called before each download
		_, free := m.files.TryExclusive("")
		locked = !free
		return 0, 1 << 40, nil
	}
	if err := m.keep(t.Context(), &fsm.VolumeSnapshot{Root: "sha256:" + strings.Repeat("a", 64)}, map[string]bool{}, nil); err == nil || !locked {
		t.Errorf("locked: %t: %v", locked, err)
	}
}

func TestBackupDoesNotReuseADamagedPackAgain(t *testing.T) {
	dir, root := t.TempDir(), t.TempDir()
	store, err := snapshot.Open(dir)
	must(t, err)
	store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	n, _ := newDamageNode(t, store)
	m, e := n.m, directoryEngine{root: root, resumed: func() {}}
	m.Engine, m.CatchUp = e, func(context.Context) error { return nil }
	key, err := m.Key(t.Context(), "db")
	must(t, err)
	content := make([]byte, 32<<10)
	rand.Read(content)
	must(t, errors.Join(os.Mkdir(filepath.Join(root, "data"), 0o700), os.WriteFile(filepath.Join(root, "data", "file"), content, 0o600)))
	var result snapshot.Result
	must(t, e.ScanVolumes(t.Context(), "db", nil, nil, time.Minute, func(in io.Writer, out io.Reader, pause engine.Pause) (err error) {
		result, err = store.NewBuilder(key, "").Create(t.Context(), in, out, pause)
		return err
	}))
	n.log.Must(t, fsm.SnapshotCreate{Project: "db"})
	n.log.Must(t, fsm.SnapshotReport{Ref: n.ref(4), Root: result.Root})

	// A write to a mapped page that is already dirty changes no timestamp, like damage on the disk.
	path := func(digest string) string { return filepath.Join(dir, "sha256", digest[7:9], digest[7:]) }
	b, err := os.ReadFile(path(result.Root))
	must(t, err)
	files, err := snapshot.Files(b)
	must(t, err)
	pack, err := os.OpenFile(path(files[1].Digest), os.O_RDWR, 0)
	must(t, err)
	defer pack.Close()
	page, err := syscall.Mmap(int(pack.Fd()), 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	must(t, err)
	defer syscall.Munmap(page)
	_, err = pack.ReadAt(page, 0)
	must(t, err)
	store.Reverify(t.Context(), result.Root)
	page[1000] ^= 1

	backup := func() error {
		_, err := m.exportTemporary(t.Context(), n.log.State(), "db", []string{"data"}, io.Discard, func() {})
		return err
	}
	if err := backup(); err != nil && errs.CodeOf(err) != errs.Digest { // it succeeds if the page was written back in between
		t.Fatal(err)
	}
	must(t, backup())
}

func TestOnlyAnExplicitMaxPauseLimitsABackup(t *testing.T) {
	_, log := newHolder(t, "n3")
	for maxPause, want := range map[fsm.Millis]time.Duration{0: backupMaxPause, 2000: 2 * time.Second} {
		spec := fsm.DefaultSpec()
		spec.Container.Volumes, spec.Snapshots = []fsm.Volume{{Name: "data", Path: "/data"}}, fsm.SnapshotPolicy{Every: 60_000, MaxPause: maxPause}
		log.DeployImage(t, "blog", "n1", spec)
		if got := backupPause(log.State(), "blog"); got != want {
			t.Errorf("with max_pause %s, the limit is %s", maxPause.Std(), got)
		}
	}
}
