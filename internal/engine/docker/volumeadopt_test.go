package docker

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/inventory"
)

// declaring is an image with two VOLUMEs, one of which has initial content.
var declaring = dockertest.Image{Ports: []string{"8080/tcp"}, Volumes: []string{"/data/", "/data/deep"}, Files: map[string][]byte{"data/seed": []byte("of the image")}}

// keeps returns the deployment with a volume for each path that its image declares, as the state machine does.
func (e *Engine) keeps(t *testing.T, d *fsm.Deployment) *fsm.Deployment {
	t.Helper()
	declared, err := e.Volumes(t.Context(), *d.Artifact.Image)
	if err != nil {
		t.Fatal(err)
	}
	return d.WithImageData(fsm.Declared(declared).Volumes)
}

func (e *Engine) write(t *testing.T, d *fsm.Deployment, path, text string) {
	t.Helper()
	if rec, err := e.get(d, "/write?path="+path+"&text="+text); err != nil || rec.Code != http.StatusOK {
		t.Fatalf("write %s: %d %s, %v", path, rec.Code, rec.Body, err)
	}
}

func (e *Engine) reads(t *testing.T, d *fsm.Deployment, path, want string) {
	t.Helper()
	if rec, err := e.get(d, "/read?path="+path); err != nil || rec.Body.String() != want {
		t.Errorf("%s has %q (%v), want %q", path, rec.Body, err, want)
	}
}

func (e *Engine) stopApp(t *testing.T, d *fsm.Deployment) {
	t.Helper()
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Fatal(err)
	}
}

func TestImageVolumesOutliveContainers(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.keeps(t, e.deploy(t, declaring))
	e.ensureApp(t, d, nil)
	e.reads(t, d, "/data/seed", "of the image")
	e.write(t, d, "/data/x", "one")
	e.write(t, d, "/data/deep/x", "two")
	e.stopApp(t, d)
	next := e.keeps(t, e.deploy(t, declaring))
	e.ensureApp(t, next, nil)
	e.reads(t, next, "/data/x", "one")
	e.reads(t, next, "/data/deep/x", "two")
	before := e.onlyApp(t).ID
	if e.ensureApp(t, next, nil); e.onlyApp(t).ID != before {
		t.Error("a container that is as it should be was replaced")
	}
}

// Older containers keep an image's data in anonymous volumes. A new deployment, or a replacement container of the same
// one, adopts them completely, wherever it is interrupted. They are removed with the project.
func TestSystemAnonymousVolumesAreAdopted(t *testing.T) {
	e := open(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"docker.volume.after", "docker.remove.before", "docker.remove.after"} {
		d := e.deploy(t, declaring)
		e.ensureApp(t, d, nil)
		e.write(t, d, "/data/x", "one")
		e.write(t, d, "/data/deep/x", "two")
		var nameless []string
		for _, m := range e.onlyApp(t).Mounts {
			if m.Type == mount.TypeVolume {
				nameless = append(nameless, m.Name)
			}
		}
		kept, next := e.keeps(t, d), e.keeps(t, e.deploy(t, declaring))
		if e.ensureApp(t, kept, nil); len(nameless) != 2 {
			t.Fatalf("its volumes are %v", nameless)
		}
		replace := func() error {
			if err := e.AdoptImageVolumes(t.Context(), kept); err != nil {
				return err
			}
			if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
				return err
			}
			_, err := e.EnsureContainer(t.Context(), next, nil)
			return err
		}
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if err := replace(); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s: %v", point, err)
		}
		if err := replace(); err != nil {
			t.Fatalf("%s: %v", point, err)
		}
		e.ensureApp(t, next, nil)
		e.reads(t, next, "/data/x", "one")
		e.reads(t, next, "/data/deep/x", "two")
		e.reads(t, next, "/data/seed", "of the image")
		e.stopApp(t, next)
		e.ensureApp(t, kept, nil) // the container is restored
		e.reads(t, kept, "/data/x", "one")
		e.stopApp(t, kept)
		if err := e.RemoveVolumes(t.Context(), "shop", func(engine.Volume) bool { return false }); err != nil {
			t.Error(err)
		}
		for _, name := range nameless {
			if _, err := e.API.VolumeInspect(t.Context(), name); err == nil {
				t.Errorf("%s: the nameless volume is still there", point)
			}
		}
	}
}

// When a node is removed, the user sees both the anonymous volume and the volume that refers to it, and can discard
// them in any order.
func TestAnonymousVolumesAreOwnedResources(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, declaring)
	e.ensureApp(t, d, nil)
	if err := e.AdoptImageVolumes(t.Context(), e.keeps(t, d)); err != nil {
		t.Fatal(err)
	}
	mounts := e.onlyApp(t).Mounts
	has, err := e.OwnedResources(t.Context())
	if err != nil || len(mounts) != 2 || len(has.Volumes) != 4 {
		t.Fatalf("it has %+v, %v", has.Volumes, err)
	}
	for _, m := range mounts {
		if !slices.ContainsFunc(has.Volumes, func(b inventory.Belonging) bool { return b.ID == m.Name && b.Project == "shop" && b.Name != "" }) {
			t.Errorf("volume %s for %s is not among %+v", m.Name, m.Destination, has.Volumes)
		}
	}
	e.stopApp(t, d)
	if err := e.Discard(t.Context(), has.Volumes); err != nil {
		t.Error(err)
	}
	if has, err = e.OwnedResources(t.Context()); err != nil || len(has.Volumes) != 0 {
		t.Errorf("it still has %+v, %v", has.Volumes, err)
	}
}

func TestARemovedAnonymousVolumeIsNotReadAsEmpty(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}})
	e.ensureApp(t, d, nil)
	kept, data := e.keeps(t, d), e.onlyApp(t).Mounts[0].Name
	if err := e.AdoptImageVolumes(t.Context(), kept); err != nil {
		t.Fatal(err)
	}
	e.stopApp(t, d)
	if err := e.API.VolumeRemove(t.Context(), data, false); err != nil {
		t.Fatal(err)
	}
	if err := e.PackVolumes(t.Context(), "shop", []string{kept.Spec.Container.Volumes[0].Name}, io.Discard); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("reading the volume returned %v", err)
	}
	if _, err := e.API.VolumeInspect(t.Context(), data); err == nil {
		t.Error("the anonymous volume was created again")
	}
}

// A volume can go to the trash, or to another node, before its container is removed.
func TestEarlierGenerationIsNotAdopted(t *testing.T) {
	t.Parallel()
	var generation atomic.Uint64
	e := open(t, func(c *engine.Config) { c.VolumeGeneration = func(string, string) uint64 { return generation.Load() } })
	d := e.keeps(t, e.deploy(t, declaring))
	e.ensureApp(t, d, nil)
	generation.Store(1)
	if err := e.AdoptImageVolumes(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	if names, err := e.VolumeNames(t.Context(), d.Project); err != nil || len(names) > 0 {
		t.Errorf("the new generation has the volumes %v: %v", names, err)
	}
}

// A container that is replaced in place hands over its data after it stops.
func TestAReplacedContainerHandsOverItsData(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, declaring)
	e.ensureApp(t, d, nil)
	e.write(t, d, "/data/x", "one")
	before := e.onlyApp(t).ID
	d.Spec.Container.Command = []string{"serve", "-again"} // as if it were made differently
	kept := e.keeps(t, d)
	e.ensureApp(t, kept, nil)
	if e.onlyApp(t).ID == before {
		t.Fatal("it was not replaced")
	}
	e.reads(t, kept, "/data/x", "one")
}
