package docker

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
)

func TestLostResponseCreatesNoSecondContainer(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	for _, path := range []string{"/containers/create", "/start", "/tag", "/volumes/create"} {
		t.Run(strings.Trim(path, "/"), func(t *testing.T) {
			t.Parallel()
			var lost atomic.Int32
			f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, path) && lost.Add(1) == 1 {
					real.ServeHTTP(httptest.NewRecorder(), r)
					panic(http.ErrAbortHandler)
				}
				real.ServeHTTP(w, r)
			})
			e := open(t, func(c *engine.Config) { c.Host = f.host() })
			d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
			inst, err := e.EnsureContainer(t.Context(), d, nil)
			if err != nil {
				inst, err = e.EnsureContainer(t.Context(), d, nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			if c := e.onlyApp(t); c.ID != inst.Container || !c.State.Running || lost.Load() == 0 {
				t.Errorf("it is %s %s, not %s; %d replies were lost", c.ID, c.State.Status, inst.Container, lost.Load())
			}
		})
	}
}

// With the containerd store, the engine reports an existing image as not found while it removes another image that
// shares its layers.
func TestImageStaysAvailableWhileOthersAreRemoved(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	said := map[string]string{"/containers/create": "parent snapshot sha256:3a does not exist: not found", "/images/json": "content digest sha256:f4: not found"}
	var mu sync.Mutex
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		message := ""
		for path, text := range said {
			if strings.HasSuffix(r.URL.Path, path) {
				message = text
				delete(said, path)
			}
		}
		mu.Unlock()
		if message == "" {
			real.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = fmt.Fprintf(w, `{"message":%q}`, message)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	e.ensureApp(t, e.deploy(t, serving), nil)
	if _, err := e.ListImages(t.Context(), image.ListOptions{}); err != nil || len(said) != 0 {
		t.Errorf("%v; not asked for: %v", err, said)
	}
}

// everyAppCall runs each operation and returns the errors.
func everyAppCall(ctx context.Context, e *Engine, d *fsm.Deployment) map[string]error {
	out := map[string]error{}
	quiet := func(string, int) {}
	_, out["ensure"] = e.EnsureContainer(ctx, d, nil)
	_, out["check"] = e.CheckContainer(ctx, d)
	out["stop"] = e.StopContainer(ctx, d.Project, d.ID, time.Second)
	out["images"] = e.RemoveImages(ctx, d, func([]string) bool { return false })
	_, out["states"] = e.Containers(ctx)
	_, out["serve"] = e.get(d, "/")
	_, out["find"] = e.FindImage(ctx, "app:1")
	_, out["has"] = e.Has(ctx, *d.Artifact.Image)
	_, out["pull"] = e.Pull(ctx, fsm.Image{Reference: "app:1"}, credential.Credential{}, quiet)
	_, out["pull always"] = e.Pull(ctx, fsm.Image{Reference: "app:1", Pull: fsm.PullAlways}, credential.Credential{}, quiet)
	out["save"] = e.Save(ctx, *d.Artifact.Image, io.Discard)
	out["load"] = e.Load(ctx, strings.NewReader("x"), *d.Artifact.Image)
	_, out["build"] = e.Build(ctx, engine.Build{Project: "shop", Deployment: d.ID, Context: func(io.Writer) error { return nil }}, quiet)
	out["sweep"] = e.SweepBuilds(ctx)
	_, out["logs"] = e.Tail(ctx, d.Project, d.ID, 1)
	return out
}

func anyDeployment() *fsm.Deployment {
	return &fsm.Deployment{ID: fsm.NewID(), Project: "shop", Spec: fsm.DefaultSpec(),
		Artifact: &fsm.Artifact{Image: &fsm.ImageRef{ID: "sha256:" + strings.Repeat("1", 64)}}}
}

func TestAppOperationsFailOnAHangingEngine(t *testing.T) {
	t.Parallel()
	f := hangingEngine(t)
	e := openAt(t, f)
	e.Limits.Call, e.Limits.Registry = 50*time.Millisecond, 50*time.Millisecond
	for what, err := range everyAppCall(t.Context(), e, anyDeployment()) {
		if code := errs.CodeOf(err); code != errs.DockerTimeout && (what != "pull always" || code != errs.ImageMissing) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := f.changes.Load(); n != 0 {
		t.Errorf("%d changes were asked for", n)
	}
}

func TestFailingEngineIsNotReportedAsEmpty(t *testing.T) {
	t.Parallel()
	f := failingEngine(t, "broken inside")
	for what, err := range everyAppCall(t.Context(), openAt(t, f), anyDeployment()) {
		if errs.CodeOf(err) != errs.DockerError || !strings.Contains(err.Error(), "broken inside") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := f.changes.Load(); n != 0 {
		t.Errorf("%d changes were asked for: a failure is not an empty answer", n)
	}
}

// A container that fails to start twice is replaced by one with the same name, and keeps its anonymous volumes. It is
// not replaced if the second start succeeds, or if it runs despite the engine's error.
func TestAContainerThatCannotBeStartedIsReplaced(t *testing.T) {
	t.Parallel()
	scratch := serving
	scratch.Volumes = []string{"/scratch"}
	for what, c := range map[string]struct {
		starts   bool
		failures int32
	}{"it does not start": {false, 2}, "it starts the second time": {false, 1}, "it starts": {true, 1}} {
		t.Run("application, "+what, func(t *testing.T) {
			t.Parallel()
			failing, e := startsFail(t, c.starts)
			d := e.deploy(t, scratch)
			failing.replaces(t, c.failures, daemon.App(d.Project, d.ID), e, func() { e.ensureApp(t, d, nil) })
		})
		t.Run("server, "+what, func(t *testing.T) {
			t.Parallel()
			failing, e := startsFail(t, c.starts)
			failing.replaces(t, c.failures, daemon.Server("shop"), e, func() { e.ensure(t, "shop") })
		})
	}
}

func TestAContainerWithAVolumeIsKeptOnAFullDisk(t *testing.T) {
	t.Parallel()
	scratch := serving
	scratch.Volumes = []string{"/scratch"}
	failing, e := startsFail(t, false)
	d := e.deploy(t, scratch)
	e.ensureApp(t, d, nil)
	find := func() string {
		found, err := e.FindContainers(t.Context(), daemon.App(d.Project, d.ID))
		if err != nil || len(found) != 1 {
			t.Fatalf("there are %+v, %v", found, err)
		}
		return found[0].ID
	}
	before := find()
	dockertest.Kill(t, "", before)
	failing.full.Store(true)
	failing.left.Store(2)
	if _, err := e.EnsureContainer(t.Context(), d, nil); errs.CodeOf(err) != errs.DiskFull || find() != before {
		t.Errorf("the repair returned %v, and %s became %s", err, before, find())
	}
}

// failingStarts is an engine that fails a given number of container starts.
type failingStarts struct {
	left   atomic.Int32
	failed atomic.Int32
	full   atomic.Bool // whether the cause is a full disk
}

// startsFail returns a failingStarts. If starts is set, the container starts despite the error.
func startsFail(t *testing.T, starts bool) (*failingStarts, *Engine) {
	real, s := realEngine(t), &failingStarts{}
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/start") || s.left.Load() == 0 { // one start at a time
			real.ServeHTTP(w, r)
			return
		}
		s.left.Add(-1)
		s.failed.Add(1)
		if starts {
			real.ServeHTTP(httptest.NewRecorder(), r)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		cause := map[bool]string{false: "file exists", true: "no space left on device"}[s.full.Load()]
		_, _ = io.WriteString(w, `{"message":"failed to start shim: mkdir /run/x: `+cause+`: unknown"}`) // a write error shows up in the log
	})
	return s, open(t, func(c *engine.Config) { c.Host = f.host() })
}

// replaces kills the part's only container and calls ensure while the given number of starts fail. Two failures cause a
// replacement.
func (s *failingStarts) replaces(t *testing.T, failures int32, p daemon.Part, e *Engine, ensure func()) {
	only := func() container.InspectResponse {
		found, err := e.FindContainers(t.Context(), p)
		if err != nil || len(found) != 1 || !found[0].State.Running {
			t.Fatalf("there are %+v, %v", found, err)
		}
		return found[0]
	}
	ensure()
	before := only()
	dockertest.Kill(t, "", before.ID)
	s.left.Store(failures)
	ensure()
	if after := only(); (after.ID == before.ID) != (failures < 2) || after.Name != before.Name || s.failed.Load() != failures {
		t.Errorf("%s %s became %s %s; %d starts failed", before.Name, before.ID, after.Name, after.ID, s.failed.Load())
	}
	for _, m := range before.Mounts {
		if m.Destination != "/scratch" {
			continue
		}
		if _, err := e.API.VolumeInspect(t.Context(), m.Name); err != nil {
			t.Errorf("what it had in a nameless volume is gone: %v", err)
		}
		t.Cleanup(func() { _ = e.API.VolumeRemove(context.Background(), m.Name, true) }) // the current container may still use it
	}
}
