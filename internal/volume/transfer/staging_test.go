package transfer

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/volume"
)

func TestStagedVolumeDataIsRemovedUnlessTheStateNeedsIt(t *testing.T) {
	root := t.TempDir()
	var archive bytes.Buffer
	if err := errors.Join(os.Mkdir(filepath.Join(root, "data"), 0o700), volume.Pack(root, &archive)); err != nil {
		t.Fatal(err)
	}
	k, err := OpenStaging(filepath.Join(t.TempDir(), "staging"), "n1")
	if err != nil {
		t.Fatal(err)
	}
	stage := func(name string) (fsm.KeptVolumes, func(), error) {
		return k.Stage(t.Context(), bytes.NewReader(archive.Bytes()), []string{name})
	}
	wantKept := func(want bool) {
		t.Helper()
		if err := k.prune(fsm.New().State); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(k.dir); errors.Is(err, fs.ErrNotExist) == want {
			t.Fatalf("the directory should exist: %v; %v", want, err)
		}
	}
	defer func() { _ = fault.Arm("", "") }() // disarming cannot fail
	for _, point := range []string{"restore.stage.before", "restore.stage.after"} {
		dir := t.TempDir()
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		_, _, err := stage("data")
		if _, fired := os.Stat(filepath.Join(dir, point+".fired")); err == nil || fired != nil {
			t.Fatalf("%s: %v, %v", point, err, fired)
		}
		wantKept(false)
	}
	if _, _, err := stage("other"); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("an archive without the volume: %v", err)
	}
	data, release, err := stage("data")
	if err != nil || data.Holder != "n1" || len(data.Names) != 1 {
		t.Fatalf("%+v, %v", data, err)
	}
	wantKept(true)
	release()
	wantKept(false)
}
