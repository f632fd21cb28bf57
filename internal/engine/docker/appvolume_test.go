package docker

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/volumes"
)

func TestVolumesOutliveContainers(t *testing.T) {
	t.Parallel()
	e := open(t)
	volumes := func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} }
	anonymous := serving
	anonymous.Volumes = []string{"/scratch"}
	d := e.deploy(t, anonymous, volumes)
	e.ensureApp(t, d, nil)
	if rec, err := e.get(d, "/write?path=/data/x&text=kept"); err != nil || rec.Code != http.StatusOK {
		t.Fatalf("write: %d %s, %v", rec.Code, rec.Body, err)
	}
	var scratch string
	for _, m := range e.onlyApp(t).Mounts {
		if m.Destination == "/scratch" {
			scratch = m.Name
		}
	}
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Fatal(err)
	}
	if _, err := e.API.VolumeInspect(t.Context(), scratch); scratch == "" || err == nil {
		t.Errorf("the nameless volume %q is still there: %v", scratch, err)
	}
	next := e.deploy(t, serving, volumes)
	e.ensureApp(t, next, nil)
	if rec, err := e.get(next, "/read?path=/data/x"); err != nil || rec.Body.String() != "kept" {
		t.Errorf("read %q, %v", rec.Body, err)
	}
	v, err := e.API.VolumeInspect(t.Context(), "kontiki-shop_data_n1_"+e.ClusterMark())
	if err != nil || v.Labels[daemon.LabelProject] != "shop" || v.Labels[daemon.LabelManaged] != "true" {
		t.Errorf("the volume is %+v, %v", v, err)
	}
}

func TestAChangedDataDirectoryMustHaveTheDatabase(t *testing.T) {
	t.Parallel()
	e := open(t)
	volumes := func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} }
	live, next := e.deploy(t, serving, volumes), e.deploy(t, serving, volumes)
	e.ensureApp(t, live, nil)
	check := func(from, to string, refused bool) {
		t.Helper()
		err := e.CheckDataDirectory(t.Context(), next, live, map[string]string{"PGDATA": to}, map[string]string{"PGDATA": from})
		if (err != nil) != refused || refused && errs.CodeOf(err) != errs.Conflict {
			t.Errorf("from %s to %s: %v", from, to, err)
		}
	}
	check("/data", "/data/pgdata", false) // there is no database yet
	if rec, err := e.get(live, "/write?path=/data/PG_VERSION&text=17"); err != nil || rec.Code != http.StatusOK {
		t.Fatalf("write: %d %s, %v", rec.Code, rec.Body, err)
	}
	check("/data", "/data/pgdata", true)
	check("/data", "/outside", true)
	check("/data", "/data/", false)
	check("/data/pgdata", "/data", false)
	next.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/moved"}}
	check("/data", "/data", true)
	check("/data", "/moved", false)
	live.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data", ReadOnly: true}} // as in a backup sidecar
	check("/data", "/data", false)
}

func TestNoTwoProjectsHaveAVolumeInCommon(t *testing.T) {
	t.Parallel()
	e := open(t)
	for _, v := range [][2]string{{"shop", "api-data"}, {"shop-api", "data"}} {
		if _, err := e.CreateVolume(t.Context(), &fsm.Deployment{ID: fsm.NewID(), Project: v[0]}, v[1], ""); err != nil {
			t.Errorf("%v: %v", v, err)
		}
	}
	other := open(t, func(c *engine.Config) { c.ClusterID, c.NodeID = e.Config.ClusterID, "a-n1" })
	if one, two := e.VolumeName("shop", "data-a"), other.VolumeName("shop", "data"); one == two {
		t.Errorf("of two nodes on one engine: %s", one)
	}
}

func TestForeignVolumeIsNotAdopted(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	name := e.VolumeName("shop", "data")
	if _, err := e.API.VolumeCreate(t.Context(), volume.CreateOptions{Name: name}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.API.VolumeRemove(context.Background(), name, false); err != nil {
			t.Error(err)
		}
	})
	if _, err := e.EnsureContainer(t.Context(), d, nil); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), name) || strings.Contains(errs.From(err).Hint, "volume rm") {
		t.Errorf("ensure: %v", err)
	}
}

// Docker can prune a volume whenever no container refers to it.
func TestNothingRunsOnAPrunedVolume(t *testing.T) {
	t.Parallel()
	recorded := false
	e := open(t, func(c *engine.Config) { c.VolumeRecorded = func(string, string) bool { return recorded } })
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	e.ensureApp(t, d, nil)
	recorded = true
	name := e.VolumeName("shop", "data")
	if err := errors.Join(e.StopContainer(t.Context(), d.Project, d.ID, 0), e.API.VolumeRemove(t.Context(), name, false)); err != nil {
		t.Fatal(err)
	}
	if _, err := e.EnsureContainer(t.Context(), d, nil); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("starting a service: %v", err)
	}
	if _, err := e.API.VolumeInspect(t.Context(), name); !cerrdefs.IsNotFound(err) {
		t.Errorf("an empty volume was created: %v", err)
	}

	// The engine creates a volume that is pruned after the last check.
	mounts := []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}}
	defer func() { _ = e.API.VolumeRemove(t.Context(), name, false) }() // it has no labels, so the sweep would leave it
	b := daemon.Blueprint{Part: daemon.App(d.Project, d.ID), Name: e.ContainerName(daemon.App(d.Project, d.ID)), Host: &container.HostConfig{Mounts: mounts}}
	b.Config = &container.Config{Image: d.Artifact.Image.ID, Labels: e.Labels(b.Part)}
	if _, err := e.CreateContainer(t.Context(), b, nil); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("creating a container: %v", err)
	}
	if _, err := e.CreateHelper(t.Context(), volumes.Copier("shop", "scan", mounts...)); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("creating a helper: %v", err)
	}
	if err := e.API.VolumeRemove(t.Context(), name, false); err != nil {
		t.Errorf("a container is left: %v", err)
	}
}
