package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

// stagedData accepts any archive without storing it.
type stagedData struct{}

func (stagedData) Stage(_ context.Context, _ io.Reader, names []string) (fsm.KeptVolumes, func(), error) {
	return fsm.KeptVolumes{Digest: "sha256:" + strings.Repeat("b", 64), Size: 1, Names: names, Holder: "n1"}, func() {}, nil
}

func (stagedData) Manual(string, string, *fsm.Project, fsm.VolumeRecord) (name, create string) {
	return "", ""
}

func (stagedData) StaleName(string, string, fsm.StaleVolume) string { return "" }

func TestARetriedVolumeRestoreIsReplayed(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.VolumeData = stagedData{} })
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	g.DeployImage(t, "shop", "n1", spec)
	report := func(id string) {
		g.must(t, fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: id}}})
	}
	restore := func(key, archive string, want int) {
		t.Helper()
		res := g.ask(t, "POST", "/api/projects/shop/volumes/restore?node=n1", archive, api.HeaderKey, key, "Content-Type", "application/x-tar")
		if res.StatusCode != want {
			t.Errorf("key %s, archive %s: status %d, want %d", key, archive, res.StatusCode, want)
		}
	}
	report("id")
	report("")
	restore("first", "one", http.StatusOK)
	report("id") // the volume is no longer missing
	restore("first", "one", http.StatusOK)
	restore("first", "another", errs.Status(errs.IdempotencyReuse))
	restore("second", "one", http.StatusConflict)
}
