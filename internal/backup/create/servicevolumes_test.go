package create

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/volume"
	"kontiki/internal/volume/transfer"
)

// nodeArchives holds each node's volumes as volume.Pack writes them.
type nodeArchives struct {
	Volumes
	of map[string][]byte
}

func (a nodeArchives) Open(_ context.Context, node, _ string, _ func()) (io.ReadCloser, func() []string, error) {
	return io.NopCloser(bytes.NewReader(a.of[node])), nil, nil
}

// packed returns an archive of volumes that each have one file with the given name.
func packed(t *testing.T, file string, volumes ...string) []byte {
	root := t.TempDir()
	for _, name := range volumes {
		if err := errors.Join(os.Mkdir(filepath.Join(root, name), 0o700), os.WriteFile(filepath.Join(root, name, file), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var archive bytes.Buffer
	if err := volume.Pack(root, &archive); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

// fillingEngine counts how often each file is restored.
type fillingEngine struct {
	transfer.Engine
	mu    sync.Mutex
	files map[string]int
}

func (*fillingEngine) FindVolumes(context.Context, string, []string) ([]fsm.FoundVolume, error) {
	return nil, nil
}

func (e *fillingEngine) FillVolumes(_ context.Context, _ *fsm.Deployment, _ []string, r io.Reader) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if name := path.Clean(h.Name); path.Dir(name) != "." {
			e.files[name]++
		}
	}
}

func TestServicesOnSeveralNodesGetTheirOwnDataBackOnOne(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	services := []fsm.Service{fsmtest.Service("db", "1"), fsmtest.Service("cache", "1"), fsmtest.Service("files", "1")}
	for i, s := range services {
		services[i].Spec.Container.Volumes = []fsm.Volume{{Name: s.Name, Path: "/data"}}
	}
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services[:2]...)
	id := log.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), services...)

	hold := newHold(t)
	defer hold.Release()
	var c backup.Content
	source := nodeArchives{of: map[string][]byte{"n1": packed(t, "of-n1", "db", "cache"), "n2": packed(t, "of-n2", "files", "db")}} // the second db is a leftover
	if err := AddVolumes(t.Context(), source, log.State(), hold, &c, false, func() {}); err != nil || len(c.DataMissing) > 0 {
		t.Fatalf("%v, missing %v", err, c.DataMissing)
	}

	staging, err := transfer.OpenStaging(filepath.Join(t.TempDir(), "staging"), "n3")
	if err != nil {
		t.Fatal(err)
	}
	keep := fsm.VolumesKeep{Project: "shop"}
	for _, data := range c.Data {
		archive, err := hold.Get(data.Digest)
		if err != nil {
			t.Fatal(err)
		}
		kept, release, err := staging.Stage(t.Context(), archive, data.Names)
		if err := errors.Join(err, archive.Close()); err != nil {
			t.Fatal(err)
		}
		defer release()
		kept.From = data.Node
		keep.Kept = append(keep.Kept, kept)
		log.Must(t, fsm.NodeRemove{ID: data.Node}, fsm.NodeLeft{ID: data.Node})
	}
	log.Must(t, keep)
	e := &fillingEngine{files: map[string]int{}}
	n3 := &transfer.Volumes{Node: "n3", Replica: log.FSM, Propose: log.Propose, Engine: e, Staging: staging, Logger: slog.New(slog.DiscardHandler)}
	var wg sync.WaitGroup
	for _, w := range log.State().Workloads(log.State().Deployment(id)) {
		wg.Go(func() {
			if err := n3.Restore(t.Context(), w); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if want := map[string]int{"db/of-n1": 1, "cache/of-n1": 1, "files/of-n2": 1}; !maps.Equal(e.files, want) {
		t.Errorf("restored %v, want %v", e.files, want)
	}
	if p := log.State().Project("shop"); p.Kept != nil || len(p.Volumes) != 3 || slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Node != "n3" || r.Missing != "" }) {
		t.Errorf("after the restore %v is waiting, and the volumes are %v", p.Kept, p.Volumes)
	}
}
