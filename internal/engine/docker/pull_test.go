package docker

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
)

func TestPull(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	digest, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	ref := r.Host + "/team/app:1"
	exact := r.Host + "/team/app@" + digest
	var said lines
	got, err := e.Pull(t.Context(), fsm.Image{Reference: ref}, credential.Credential{}, said.progress)
	if err != nil || got.ID != id || got.Reference != exact || got.Bytes <= 0 {
		t.Fatalf("pulled %+v, %v: %s", got, err, said.String())
	}
	if !strings.Contains(said.String(), "Status: Downloaded newer image") || said.percents[len(said.percents)-1] != 100 || !slices.IsSorted(said.percents) {
		t.Errorf("said at %v:\n%s", said.percents, said.String())
	}
	if names := e.names(t, id); !slices.Contains(names, e.OwnTag(id)) || slices.Contains(names, ref) {
		t.Errorf("its names are %q", names)
	}
	if found, err := e.FindImage(t.Context(), ref); found.ID != id || err != nil {
		t.Errorf("found %+v, %v", found, err)
	}
	_, before := r.Received()
	newer, newID := r.Push(t, "team/app", "1", own())
	e.forget(t, newID)
	if again, err := e.Pull(t.Context(), fsm.Image{Reference: ref, Pull: fsm.PullMissing}, credential.Credential{}, said.progress); err != nil || again.ID != got.ID || again.Reference != exact {
		t.Errorf("missing: %+v, %v", again, err)
	}
	if again, err := e.Pull(t.Context(), fsm.Image{Reference: exact}, credential.Credential{}, said.progress); err != nil || again.ID != got.ID || again.Reference != exact {
		t.Errorf("by digest: %+v, %v", again, err)
	}
	if _, after := r.Received(); after != before {
		t.Errorf("%d blobs were fetched for what was there", after-before)
	}
	next, err := e.Pull(t.Context(), fsm.Image{Reference: ref, Pull: fsm.PullAlways}, credential.Credential{}, said.progress)
	if err != nil || next.ID != newID || next.Reference != r.Host+"/team/app@"+newer {
		t.Errorf("always: %+v, %v", next, err)
	}
	r.Require("robot", "hunter")
	downloads, robot := r.ManifestDownloads(), credential.Credential{Server: r.Host, Username: "robot", Secret: "hunter"}
	same, err := e.Pull(t.Context(), fsm.Image{Reference: ref, Pull: fsm.PullAlways}, robot, said.progress)
	if err != nil || same.Reference != next.Reference || r.ManifestDownloads() != downloads {
		t.Errorf("checking an unchanged tag downloaded %d manifests: %+v, %v", r.ManifestDownloads()-downloads, same, err)
	}
	for _, image := range []string{id, newID} {
		d := of(image)
		if err := e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: image}); err != nil {
			t.Fatal(err)
		}
		if err := e.RemoveImages(t.Context(), d, none); err != nil || e.names(t, image) != nil {
			t.Errorf("%s is left as %q, %v", image, e.names(t, image), err)
		}
	}
}

// usersOwn adds the image that the registry has as team/app:1 to the engine, under the user's own tag. In the
// containerd store, a loaded image differs from a pulled one, so there it is pulled from another repository.
func (e *Engine) usersOwn(t *testing.T, r *dockertest.Registry, img dockertest.Image) {
	t.Helper()
	if !dockertest.InContainerd(t, e.Config.Host) {
		dockertest.Load(t, e.Config.Host, img)
		return
	}
	r.Push(t, "team/users", "1", img)
	name := r.Host + "/team/users:1"
	got, err := e.API.ImagePull(t.Context(), name, image.PullOptions{})
	if err == nil {
		_, err = io.Copy(io.Discard, got)
		_ = got.Close()
	}
	if err == nil {
		err = e.API.ImageTag(t.Context(), name, img.Tag)
	}
	if err != nil {
		t.Fatal(err)
	}
	e.forget(t, name)
	e.forget(t, img.Tag)
}

func TestSystemAnImageThatWasThereIsNotOursAfterAPull(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	img := own()
	_, id := r.Push(t, "team/app", "1", img)
	img.Tag = "users-own-" + strings.ToLower(e.Config.ClusterID) + ":1"
	e.usersOwn(t, r, img)
	if _, err := e.Pull(t.Context(), fsm.Image{Reference: r.Host + "/team/app:1"}, credential.Credential{}, (&lines{}).progress); err != nil {
		t.Fatal(err)
	}
	d := of(id)
	if err := e.RemoveImages(t.Context(), d, none); err != nil {
		t.Fatal(err)
	}
	if names := e.names(t, id); !slices.Contains(names, img.Tag) || slices.Contains(names, e.OwnTag(id)) {
		t.Errorf("its names are %q", names)
	}
}

func TestSystemAnImageThatWasPulledAndNotReportedIsRemoved(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	_, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	src := fsm.Image{Reference: r.Host + "/team/app:1"}
	d := &fsm.Deployment{ID: fsm.NewID(), Project: "shop", Source: fsm.Source{Type: fsm.SourceImage, Image: &src}}
	for _, claim := range []bool{false, true} {
		if _, err := e.Pull(t.Context(), src, credential.Credential{}, (&lines{}).progress); err != nil {
			t.Fatal(err)
		}
		if claim {
			if err := e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}); err != nil {
				t.Fatal(err)
			}
			if err := e.RemoveImage(t.Context(), e.PulledTag(mustParse(t, src.Reference))); err != nil { // the tag has moved to a newer image
				t.Fatal(err)
			}
		}
		if err := e.RemoveImages(t.Context(), d, all); err != nil || e.names(t, id) == nil {
			t.Errorf("needed by another: its names are %q, %v", e.names(t, id), err)
		}
		if claim {
			if err := e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}); err != nil {
				t.Fatal(err)
			}
		}
		if err := e.RemoveImages(t.Context(), d, none); err != nil || e.names(t, id) != nil {
			t.Errorf("claimed %v: its names are %q, %v", claim, e.names(t, id), err)
		}
	}
}

func mustParse(t *testing.T, ref string) engine.ImageName {
	t.Helper()
	named, err := engine.ParseImageName(ref)
	if err != nil {
		t.Fatal(err)
	}
	return named
}

func TestSystemOneImageIsPulledByManyAtATime(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	_, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	var all sync.WaitGroup
	for range 6 {
		all.Go(func() {
			got, err := e.Pull(t.Context(), fsm.Image{Reference: r.Host + "/team/app:1", Pull: fsm.PullAlways}, credential.Credential{}, (&lines{}).progress)
			if err != nil || got.ID != id {
				t.Errorf("pulled %+v, %v", got, err)
			}
		})
	}
	all.Wait()
	if left, err := os.ReadDir(filepath.Join(e.Config.DataDir, "docker", "pulling")); err != nil || len(left) != 0 {
		t.Errorf("left are %v, %v", left, err)
	}
	if n := entries(e.Client, "locks"); n != 0 {
		t.Errorf("%d locks remain", n)
	}
}

func TestSystemCredentialsAreShownToTheirRegistryOnly(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	r.Require("alice", "s3cret")
	_, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	ref := r.Host + "/team/app:1"
	for name, auth := range map[string]credential.Credential{"none": {}, "wrong": {Username: "alice", Secret: "wr0ng", Server: r.Host},
		"of another registry": {Username: "alice", Secret: "s3cret", Server: "registry.example.com"}} {
		_, err := e.Pull(t.Context(), fsm.Image{Reference: ref}, auth, (&lines{}).progress)
		if errs.CodeOf(err) != errs.ImageMissing || !strings.Contains(err.Error(), "store a credential") || errors.Is(err, errs.New(errs.Unavailable, "")) {
			t.Errorf("%s: %v", name, err)
		}
		if strings.Contains(err.Error(), "wr0ng") || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: the secret is in %v", name, err)
		}
	}
	secret := base64.StdEncoding.EncodeToString([]byte("alice:s3cret"))
	if shown, _ := r.Received(); slices.ContainsFunc(shown, func(h string) bool { return strings.Contains(h, secret) }) {
		t.Errorf("shown were %q", shown)
	}
	got, err := e.Pull(t.Context(), fsm.Image{Reference: ref}, credential.Credential{Username: "alice", Secret: "s3cret", Server: "http://" + r.Host + "/"}, (&lines{}).progress)
	if err != nil || got.ID != id {
		t.Errorf("the right one: %+v, %v", got, err)
	}
}

func TestSystemPullErrors(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	r.Push(t, "team/app", "1", own())
	r.Push(t, "team/torn", "1", own())
	r.LoseConfig("team/torn", "1") // like an engine that still has the manifest of an image deleted from the registry
	for ref, c := range map[string]struct {
		text      string
		transient bool
	}{
		r.Host + "/team/app:2":   {text: "does not have"},
		r.Host + "/team/other:1": {text: "does not have"},
		r.Host + "/team/torn:1":  {text: "does not have"},
		"127.0.0.1:1/team/app:1": {text: "cannot be reached", transient: true},
	} {
		_, err := e.Pull(t.Context(), fsm.Image{Reference: ref}, credential.Credential{}, (&lines{}).progress)
		if errs.CodeOf(err) != errs.ImageMissing || !strings.Contains(err.Error(), c.text) || errs.From(err).Hint == "" ||
			errors.Is(err, errs.New(errs.Unavailable, "")) != c.transient {
			t.Errorf("%s: %v", ref, err)
		}
	}
}

func TestSystemPullResumesAfterEveryFault(t *testing.T) {
	e := open(t)
	r := dockertest.NewRegistry(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"docker.resolve.before", "docker.pull.before", "docker.pull.after", "docker.tag.before", "docker.tag.after"} {
		digest, id := r.Push(t, "team/app", "1", own())
		e.forget(t, id)
		dir := t.TempDir()
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		src := fsm.Image{Reference: r.Host + "/team/app:1", Pull: fsm.PullAlways}
		if _, err := e.Pull(t.Context(), src, credential.Credential{}, (&lines{}).progress); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s: %v", point, err)
		}
		if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
			t.Errorf("the fault did not fire: %v", err)
		}
		got, err := e.Pull(t.Context(), src, credential.Credential{}, (&lines{}).progress)
		if err != nil || got.ID != id || got.Reference != r.Host+"/team/app@"+digest {
			t.Errorf("%s: %+v, %v", point, got, err)
		}
		if err := e.RemoveImages(t.Context(), of(id), none); err != nil || e.names(t, id) != nil {
			t.Errorf("%s: left as %q, %v", point, e.names(t, id), err)
		}
	}
}

// If a node is killed after the engine pulls an image but before Kontiki tags it, the image still belongs to Kontiki
// and is removed when no deployment needs it.
func TestSystemInterruptedPullIsOwned(t *testing.T) {
	e := open(t)
	r := dockertest.NewRegistry(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	killed := func() (id string) {
		_, id = r.Push(t, "team/app", "1", own())
		e.forget(t, id)
		if err := fault.Arm("docker.pull.after=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, err := e.Pull(t.Context(), fsm.Image{Reference: r.Host + "/team/app:1", Pull: fsm.PullAlways}, credential.Credential{}, (&lines{}).progress); !errors.Is(err, fault.ErrInjected) {
			t.Fatalf("the pull ends with %v", err)
		}
		if err := fault.Arm("", ""); err != nil {
			t.Fatal(err)
		}
		return id
	}
	gone := func(what, id string) {
		t.Helper()
		if names := e.names(t, id); names != nil {
			t.Errorf("%s: left as %q", what, names)
		}
		if begun, err := os.ReadDir(e.pullsDir()); err != nil || len(begun) != 0 {
			t.Errorf("%s: pulls that are open: %v, %v", what, begun, err)
		}
	}

	id := killed()
	if there, err := e.Has(t.Context(), fsm.ImageRef{ID: id}); err != nil || !there {
		t.Fatalf("it is there: %v, %v", there, err)
	}
	d := of(id)
	if err := errors.Join(e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}), e.RemoveImages(t.Context(), d, none)); err != nil {
		t.Fatal(err)
	}
	gone("looked for and kept", id)

	id = killed()
	if err := e.RemoveImages(t.Context(), of(id), none); err != nil {
		t.Fatal(err)
	}
	gone("known by its ID", id)

	id = killed()
	unreported := &fsm.Deployment{ID: fsm.NewID(), Project: "shop", Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: r.Host + "/team/app:1"}}}
	if err := e.RemoveImages(t.Context(), unreported, none); err != nil {
		t.Fatal(err)
	}
	gone("known by its reference", id)
}

// The node is killed after the engine creates the image but before it assigns the digest.
func TestPullInterruptedBeforeTheDigestIsOwned(t *testing.T) {
	t.Parallel()
	e := open(t)
	id := dockertest.Load(t, e.Config.Host, own()) // untagged
	e.forget(t, id)
	d := of(id)
	keeps := func() error {
		if there, err := e.Has(t.Context(), fsm.ImageRef{ID: id}); err != nil || !there {
			t.Fatalf("it is there: %v, %v", there, err)
		}
		return errors.Join(e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}), e.RemoveImages(t.Context(), d, none))
	}
	if err := keeps(); err != nil || len(e.names(t, id)) != 1 {
		t.Fatalf("somebody's own image is left as %q, %v", e.names(t, id), err)
	}
	if _, err := e.API.ImageRemove(t.Context(), id, removeForced); err != nil {
		t.Fatal(err)
	}
	exact := "registry.example.org/team/app@sha256:" + strings.Repeat("1", 64)
	if err := errors.Join(os.MkdirAll(e.pullsDir(), 0o700), os.WriteFile(string(e.markerOf(exact)), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	// A node that restarts before the engine has finished the pull must not forget it.
	if err := e.SweepPulls(t.Context(), none); err != nil || !e.markerOf(exact).open() {
		t.Fatalf("the pull is forgotten before its engine has ended it, %v", err)
	}
	id = dockertest.Load(t, e.Config.Host, own())
	e.forget(t, id)
	d = of(id)
	if err := keeps(); err != nil || e.names(t, id) != nil {
		t.Errorf("it is left as %q, %v", e.names(t, id), err)
	}
}

// CheckRegistry checks whether a registry has an image without pulling it.
func TestSystemCheckRegistry(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	digest, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	exact := r.Host + "/team/app@" + digest
	ask := func(name, reference string, auth credential.Credential, missing, outOfReach bool) {
		t.Helper()
		platforms, err := e.CheckRegistry(t.Context(), reference, auth)
		if !missing && !slices.Equal(platforms, []string{"linux/amd64"}) {
			t.Errorf("%s: it is for %q", name, platforms)
		}
		if (errs.CodeOf(err) == errs.ImageMissing) != missing || errors.Is(err, errs.New(errs.Unavailable, "")) != outOfReach || (err != nil) != missing {
			t.Errorf("%s: %v", name, err)
		}
	}
	ask("there", exact, credential.Credential{}, false, false)
	ask("by its tag", r.Host+"/team/app:1", credential.Credential{}, false, false)
	ask("another digest", r.Host+"/team/app@sha256:"+strings.Repeat("1", 64), credential.Credential{}, true, false)
	r.Require("robot", "hunter2")
	ask("nothing shown", exact, credential.Credential{}, true, false)
	ask("shown to another registry", exact, credential.Credential{Username: "robot", Secret: "hunter2", Server: "example.org"}, true, false)
	ask("shown", exact, credential.Credential{Username: "robot", Secret: "hunter2", Server: r.Host}, false, false)
	r.Require("", "")
	r.Down(true)
	ask("down", exact, credential.Credential{}, true, true)
	r.Down(false)
	r.Forget("team/app", "1")
	ask("gone", exact, credential.Credential{}, true, false)
	if there, err := e.Has(t.Context(), fsm.ImageRef{ID: id}); err != nil || there {
		t.Errorf("it was pulled: %v, %v", there, err)
	}
	if _, err := e.CheckRegistry(t.Context(), "not a reference", credential.Credential{}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("no reference: %v", err)
	}
}

func TestSystemACancelledPullEnds(t *testing.T) {
	t.Parallel()
	e := open(t)
	r := dockertest.NewRegistry(t)
	_, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var begun, hungUp sync.WaitGroup
	begun.Add(1)
	hungUp.Add(1)
	r.Slow(func(downloads int) {
		if downloads > 0 {
			begun.Done()
		} else {
			hungUp.Done()
		}
	})
	var from time.Time
	go func() {
		begun.Wait() // the engine has half of the layer
		from = time.Now()
		cancel()
	}()
	_, err := e.Pull(ctx, fsm.Image{Reference: r.Host + "/team/app:1"}, credential.Credential{}, (&lines{}).progress)
	if err == nil || ctx.Err() == nil {
		t.Fatalf("error is %v", err)
	}
	t.Logf("it takes %s", time.Since(from)) // make faults checks the one-second limit for a complete cancellation
	hungUp.Wait()                           // the engine has aborted the pull too
	if names := e.names(t, id); names != nil {
		t.Errorf("the engine has the image as %q", names)
	}
}

func TestSweepRemovesAMarkerThatWasBeingWritten(t *testing.T) {
	t.Parallel()
	e := open(t)
	if err := errors.Join(os.MkdirAll(e.pullsDir(), 0o700), os.WriteFile(filepath.Join(e.pullsDir(), ".new-1"), nil, 0o600), e.SweepPulls(t.Context(), nil)); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(e.pullsDir()); err != nil || len(left) != 0 {
		t.Errorf("left are %v, %v", left, err)
	}
}
