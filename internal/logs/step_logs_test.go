package logs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
)

func TestStepLogs(t *testing.T) {
	l := New(Config{Dir: filepath.Join(t.TempDir(), "logs"), Node: "n1"})
	id := fsm.NewID()
	if lines, err := l.read(id); err != nil || lines != nil {
		t.Fatalf("before anything was written: %v %v", lines, err)
	}
	for i, phase := range []fsm.Phase{fsm.PhaseBuilding, fsm.PhaseCopyingFiles} {
		w, err := l.Create(id, phase, i+1)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Fprintf(w, "2026-01-02T03:04:05.678Z info line of %s\n", phase); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.OpenFile(filepath.Join(l.cfg.Dir, id+".log"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("2026-01-02T03:04"); err != nil { // truncated by a crash
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	lines, err := l.read(id)
	if err != nil || len(lines) != 2 {
		t.Fatalf("%v %v", lines, err)
	}
	if got := lines[1]; got.Phase != fsm.PhaseCopyingFiles || got.Attempt != 2 || got.Node != "n1" || got.Line != "info line of copying_files" || got.At != 1767323045678 {
		t.Fatalf("%+v", got)
	}
	for _, bad := range []string{"", "..", "../x", id + "/../x"} {
		if _, err := l.Create(bad, fsm.PhaseBuilding, 1); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%q: %v", bad, err)
		}
		if _, err := l.read(bad); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// knowing returns a state that contains one deployment.
func knowing(t *testing.T, id string) *fsm.State {
	t.Helper()
	f := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1"})
	f.Must(t, fsm.DeploymentCreate{ID: id, Project: "hello", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("0", 64), Size: 1, Format: "tar"}})
	return f.State()
}

// Logs of deployments that are no longer in the state are removed in batches, and an interrupted removal is resumed.
// Logs of known deployments and unrelated files are kept. Nothing is removed while the state is empty.
func TestLogsOfPrunedDeploymentsAreRemoved(t *testing.T) {
	l := New(Config{Dir: filepath.Join(t.TempDir(), "logs"), Node: "n1"})
	known := fsm.NewID()
	state := func() *fsm.State { return knowing(t, known) }
	if err := l.sweep(state); err != nil {
		t.Fatalf("no folder yet: %v", err)
	}
	for i := range 21 {
		id := fsm.NewID()
		if i == 0 {
			id = known
		}
		w, err := l.Create(id, fsm.PhaseBuilding, 1)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"notes.log", fsm.NewID() + ".txt"} {
		if err := os.WriteFile(filepath.Join(l.cfg.Dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	left := func(want int) {
		t.Helper()
		entries, err := os.ReadDir(l.cfg.Dir)
		if err != nil || len(entries) != want {
			t.Fatalf("%d files are left, want %d: %v", len(entries), want, err)
		}
	}
	if err := l.sweep(func() *fsm.State { return fsm.New().State() }); err != nil {
		t.Fatal(err)
	}
	left(23)
	for point, want := range map[string]int{"logs.remove.before": 0, "logs.remove.after": 1} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		entries, _ := os.ReadDir(l.cfg.Dir) // left checks the error
		if err := l.sweep(state); err == nil {
			t.Errorf("the error at %s is lost", point)
		}
		left(len(entries) - want)
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		if err := l.sweep(state); err != nil {
			t.Fatal(err)
		}
	}
	left(3)
	if _, err := os.Stat(filepath.Join(l.cfg.Dir, known+".log")); err != nil {
		t.Error(err)
	}
}

// Logs of failed deployments are removed when the logs themselves are old enough. Those of successful and running
// deployments are kept.
func TestLogsOfFailedDeploymentsExpire(t *testing.T) {
	id := func(i int) string { return fmt.Sprintf("01ARZ3NDEKTSV4RRFFQ69G%04d", i) }
	settings := fsm.DefaultSettings()
	settings.KeepLogs, settings.Queue = 3_600_000, "all"
	f := fsmtest.New(t, settings, fsm.Node{ID: "n1", ClusterAddr: "n1"})
	digest := "sha256:" + strings.Repeat("a", 64)
	l := New(Config{Dir: filepath.Join(t.TempDir(), "logs"), Node: "n1"})
	for i := range 4 {
		f.Must(t, fsm.DeploymentCreate{ID: id(i), Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 1, Format: "tar"}})
		w, err := l.Create(id(i), fsm.PhaseBuilding, 1)
		if err != nil || w.Close() != nil {
			t.Fatal(err)
		}
	}
	f.Must(t, fsm.DeploymentCancel{ID: id(0)}, fsm.DeploymentCancel{ID: id(1)})
	for _, i := range []int{0, 2} {
		old := time.Now().Add(-2 * time.Hour)
		if err := os.Chtimes(filepath.Join(l.cfg.Dir, id(i)+".log"), old, old); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.sweep(f.State); err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		_, err := os.Stat(filepath.Join(l.cfg.Dir, id(i)+".log"))
		if gone := err != nil; gone != (i == 0) {
			t.Errorf("log %d is gone: %v", i, gone)
		}
	}
}
