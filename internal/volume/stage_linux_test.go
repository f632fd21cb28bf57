package volume

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestSwitchRequiresNewDataForARecreatedVolume(t *testing.T) {
	source, dir, live := t.TempDir(), t.TempDir(), t.TempDir()
	check := func(all ...error) {
		t.Helper()
		if err := errors.Join(all...); err != nil {
			t.Fatal(err)
		}
	}
	targets := map[string]string{"data": filepath.Join(live, "data"), "blank": filepath.Join(live, "blank")}
	for name, target := range targets {
		check(os.Mkdir(filepath.Join(source, name), 0o700), os.Mkdir(target, 0o700))
	}
	var archive bytes.Buffer
	check(os.WriteFile(filepath.Join(source, "data", "file"), []byte("restored"), 0o600), Pack(source, &archive))
	stage := func() error {
		return Stage(dir, "1", func(string) (io.Reader, bool, error) { return bytes.NewReader(archive.Bytes()), false, nil })
	}
	check(stage(), Switch(dir, "1", targets))
	check(Switch(dir, "1", targets)) // a volume that was staged empty has lost nothing

	check(os.RemoveAll(targets["data"]), os.Mkdir(targets["data"], 0o700))
	for range 2 {
		if err := Switch(dir, "1", targets); !errors.Is(err, ErrNotStaged) {
			t.Fatalf("switching a re-created volume returned %v", err)
		}
	}
	check(stage(), Switch(dir, "1", targets))
	if b, err := os.ReadFile(filepath.Join(targets["data"], "file")); string(b) != "restored" {
		t.Errorf("the volume contains %q: %v", b, err)
	}
}

// Earlier versions do not record which volumes are empty.
func TestSwitchContinuesAStageOfAnEarlierVersion(t *testing.T) {
	dir, live := t.TempDir(), t.TempDir()
	err := errors.Join(os.MkdirAll(dir+"/new/pending/restored", 0o700), os.MkdirAll(dir+"/old/switched", 0o700), os.WriteFile(dir+"/version", []byte("1"), 0o600),
		os.Mkdir(live+"/pending", 0o700), os.MkdirAll(live+"/switched/restored", 0o700),
		Switch(dir, "1", map[string]string{"pending": live + "/pending", "switched": live + "/switched"}))
	if found, _ := filepath.Glob(live + "/*/restored"); err != nil || len(found) != 2 {
		t.Errorf("restored %v: %v", found, err)
	}
}
