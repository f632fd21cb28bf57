package transfer

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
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
		if err := k.prune(fsm.New().State, func() error { return nil }); err != nil {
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

func TestAnOutdatedStateRemovesNoStagedData(t *testing.T) {
	root := t.TempDir()
	var archive bytes.Buffer
	if err := errors.Join(os.Mkdir(filepath.Join(root, "data"), 0o700), volume.Pack(root, &archive)); err != nil {
		t.Fatal(err)
	}
	for _, event := range []string{"no leader", "committed", "another upload"} {
		synctest.Test(t, func(t *testing.T) {
			log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
			log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
			spec := fsm.DefaultSpec()
			spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
			log.DeployImage(t, "db", "n1", spec)
			k, err := OpenStaging(filepath.Join(t.TempDir(), "staging"), "n1")
			if err != nil {
				t.Fatal(err)
			}
			upload := func() fsm.KeptVolumes {
				data, release, err := k.Stage(t.Context(), bytes.NewReader(archive.Bytes()), []string{"data"})
				if err != nil {
					t.Fatal(err)
				}
				release()
				data.From = "n1"
				return data
			}
			data := upload()
			v := &Volumes{Node: "n1", Replica: log.FSM, Staging: k, CatchUp: func(context.Context) error {
				switch event {
				case "no leader":
					return errs.New(errs.Unavailable, "no leader")
				case "committed":
					log.Must(t, fsm.VolumesKeep{Project: "db", Kept: []fsm.KeptVolumes{data}})
				default: // its command is committed after the point that this call waits for
					upload()
				}
				return nil
			}}
			ctx, cancel := context.WithTimeout(t.Context(), 3*pruneInterval)
			defer cancel()
			v.PruneStaged(ctx)
			if r, err := v.OpenStaged(t.Context(), data); err != nil || r.Close() != nil {
				t.Errorf("%s: %v", event, err)
			}
		})
	}
}
