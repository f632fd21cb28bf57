package docker

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
)

// own returns an image with a unique ID and layer.
func own() dockertest.Image {
	id := fsm.NewID()
	return dockertest.Image{Ports: []string{"8080/tcp"}, Labels: map[string]string{"test": id}, Files: map[string][]byte{"mark": []byte(id)}}
}

// names returns the names of the image with the given local or cluster ID, or nil if it does not exist.
func (e *Engine) names(t *testing.T, id string) []string {
	t.Helper()
	img, err := e.LookUpImage(t.Context(), fsm.ImageRef{ID: id})
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return append([]string{}, slices.Concat(img.RepoTags, img.RepoDigests)...)
}

func none([]string) bool { return false }

func all([]string) bool { return true }

// of returns a deployment of the image.
func of(id string) *fsm.Deployment {
	return &fsm.Deployment{ID: fsm.NewID(), Project: "shop", Artifact: &fsm.Artifact{Image: &fsm.ImageRef{ID: id}}}
}

// forget force-removes an image after the test.
func (e *Engine) forget(t *testing.T, name string) {
	t.Helper()
	t.Cleanup(func() {
		_, err := e.API.ImageRemove(context.Background(), name, image.RemoveOptions{Force: true})
		if err != nil && !cerrdefs.IsNotFound(err) {
			t.Error(err)
		}
	})
}

func TestSystemImageSaveAndLoadAcrossEngines(t *testing.T) {
	t.Parallel()
	one := open(t)
	dockerd := dockertest.Start(t)
	two := open(t, func(c *engine.Config) { c.Host = dockerd.Host })
	user := own()
	user.Tag = "users-own-" + strings.ToLower(one.Config.ClusterID) + ":1"
	id := dockertest.Load(t, "", user)
	var saved bytes.Buffer
	if err := one.Save(t.Context(), fsm.ImageRef{ID: id}, &saved); err != nil {
		t.Fatal(err)
	}
	if has, err := two.Has(t.Context(), fsm.ImageRef{ID: id}); has || err != nil {
		t.Fatalf("the other has it: %v", err)
	}
	wrong := "sha256:" + strings.Repeat("1", 64)
	if err := two.Load(t.Context(), bytes.NewReader(saved.Bytes()), fsm.ImageRef{ID: wrong}); errs.CodeOf(err) != errs.Digest {
		t.Errorf("another ID: %v", err)
	}
	if names := two.names(t, id); names != nil {
		t.Errorf("the wrong image stays as %q", names)
	}
	for range 2 {
		if err := two.Load(t.Context(), bytes.NewReader(saved.Bytes()), fsm.ImageRef{ID: id}); err != nil {
			t.Fatal(err)
		}
	}
	if names := two.names(t, id); !slices.Equal(names, []string{two.OwnTag(id)}) {
		t.Errorf("its names are %q", names)
	}
	d := of(id)
	if err := two.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}); err != nil {
		t.Fatal(err)
	}
	if err := two.RemoveImages(t.Context(), d, none); err != nil || two.names(t, id) != nil {
		t.Errorf("its names are %q, %v", two.names(t, id), err)
	}
	if names := one.names(t, id); !slices.Equal(names, []string{user.Tag}) {
		t.Errorf("where it came from its names are %q", names)
	}
}

func TestSaveAndLoadFail(t *testing.T) {
	t.Parallel()
	e := open(t)
	archive, id := own().Archive(t)
	broken := errors.New("the disk is broken")
	if err := e.Save(t.Context(), fsm.ImageRef{ID: id}, io.Discard); errs.CodeOf(err) != errs.ImageMissing {
		t.Errorf("save what is not there: %v", err)
	}
	for name, c := range map[string]struct {
		r    io.Reader
		code errs.Code
	}{
		"truncated":     {bytes.NewReader(archive[:len(archive)/2]), errs.Digest},
		"not a tar":     {strings.NewReader(strings.Repeat("no archive ", 200)), errs.Digest},
		"empty":         {strings.NewReader(""), errs.DockerError},
		"a broken disk": {io.MultiReader(bytes.NewReader(archive[:len(archive)/2]), failing{broken}), errs.Internal},
	} {
		err := e.Load(t.Context(), c.r, fsm.ImageRef{ID: id})
		if errs.CodeOf(err) != c.code && !(name == "empty" && errs.CodeOf(err) == errs.Digest) || name == "a broken disk" && !errors.Is(err, broken) {
			t.Errorf("load %s: %s: %v", name, errs.CodeOf(err), err)
		}
		if names := e.names(t, id); names != nil {
			t.Errorf("load %s left it as %q", name, names)
		}
	}
	if err := e.Load(t.Context(), bytes.NewReader(archive), fsm.ImageRef{ID: id}); err != nil {
		t.Fatal(err)
	}
	if err := e.Save(t.Context(), fsm.ImageRef{ID: id}, failingWriter{broken}); !errors.Is(err, broken) {
		t.Errorf("save to a broken disk: %v", err)
	}
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

type failingWriter struct{ err error }

func (f failingWriter) Write([]byte) (int, error) { return 0, f.err }

func TestImagesAreRemovedWithTheirLastDeployment(t *testing.T) {
	t.Parallel()
	e := open(t)
	archive, id := own().Archive(t)
	if err := e.Load(t.Context(), bytes.NewReader(archive), fsm.ImageRef{ID: id}); err != nil {
		t.Fatal(err)
	}
	first, second := of(id), of(id)
	for _, d := range []*fsm.Deployment{first, second} {
		if err := e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.RemoveImages(t.Context(), first, all); err != nil {
		t.Fatal(err)
	}
	if names := e.names(t, id); len(names) != 2 || slices.Contains(names, e.AppTag("shop", first.ID)) {
		t.Errorf("names are %q", names)
	}
	second.Spec = fsm.DefaultSpec()
	second.Spec.Container.StopGrace = 1000
	e.ensureApp(t, second, nil)
	neighbour := open(t, func(c *engine.Config) { c.ClusterID, c.NodeID = e.Config.ClusterID, "n2" })
	if err := neighbour.RemoveImages(t.Context(), &fsm.Deployment{Project: second.Project}, none); err != nil || len(e.names(t, id)) != 2 {
		t.Errorf("another node of the same engine leaves it as %q, %v", e.names(t, id), err)
	}
	for _, remove := range []func() error{
		func() error { return e.RemoveImages(t.Context(), second, none) },
		func() error { return e.RemoveImages(t.Context(), &fsm.Deployment{Project: second.Project}, none) },
	} {
		if err := remove(); errs.CodeOf(err) != errs.Unavailable || len(e.names(t, id)) != 2 {
			t.Errorf("in use by a container that is to go: its names are %q, %v", e.names(t, id), err)
		}
	}
	if err := e.StopContainer(t.Context(), second.Project, second.ID, 0); err != nil {
		t.Fatal(err)
	}
	for range 2 { // removing a missing image succeeds
		if err := e.RemoveImages(t.Context(), second, none); err != nil || e.names(t, id) != nil {
			t.Errorf("its names are %q, %v", e.names(t, id), err)
		}
	}
	if err := e.RemoveImages(t.Context(), &fsm.Deployment{ID: fsm.NewID(), Project: "shop"}, none); err != nil {
		t.Errorf("without an artifact: %v", err)
	}
}

func TestAUsersImageKeepsItsNames(t *testing.T) {
	t.Parallel()
	e := open(t)
	user := own()
	user.Tag = "users-own-" + strings.ToLower(e.Config.ClusterID) + ":1"
	id := dockertest.Load(t, "", user)
	if found, err := e.FindImage(t.Context(), user.Tag); err != nil || found.ID != id {
		t.Fatalf("found %+v, %v", found, err)
	}
	ref, err := e.Pull(t.Context(), fsm.Image{Reference: user.Tag, Pull: fsm.PullNever}, credential.Credential{}, (&lines{}).progress)
	if err != nil || ref.ID != id || ref.Reference != "" || ref.Bytes <= 0 {
		t.Errorf("pulled %+v, %v", ref, err)
	}
	d := of(id)
	tag := func() {
		t.Helper()
		if err := e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}); err != nil {
			t.Fatal(err)
		}
	}
	tag()
	if err := e.RemoveImages(t.Context(), d, none); err != nil || !slices.Equal(e.names(t, id), []string{user.Tag}) {
		t.Errorf("its names are %q, %v", e.names(t, id), err)
	}
	tag()
	if _, err := e.API.ImageRemove(t.Context(), user.Tag, image.RemoveOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := e.RemoveImages(t.Context(), d, none); err != nil || e.names(t, id) == nil {
		t.Errorf("without another name: its names are %q, %v", e.names(t, id), err)
	}
}

func TestFindImage(t *testing.T) {
	t.Parallel()
	e := open(t)
	for ref, code := range map[string]errs.Code{"no-such-image-of-ours": errs.ImageMissing, "sha256:" + strings.Repeat("2", 64): errs.ImageMissing, "Bad": errs.Invalid} {
		if found, err := e.FindImage(t.Context(), ref); found.ID != "" || errs.CodeOf(err) != code {
			t.Errorf("%s: %s, %v", ref, found.ID, err)
		}
		if _, err := e.Pull(t.Context(), fsm.Image{Reference: ref, Pull: fsm.PullNever}, credential.Credential{}, (&lines{}).progress); errs.CodeOf(err) != code {
			t.Errorf("pull %s: %v", ref, err)
		}
	}
	id := dockertest.Load(t, "", own())
	hex := strings.TrimPrefix(id, "sha256:")
	for _, ref := range []string{id, hex, hex[:12], "sha256:" + hex[:12]} { // docker images shows an ID prefix
		named, err := engine.NormalizeImage(ref)
		if err != nil {
			t.Fatal(err)
		}
		if found, err := e.FindImage(t.Context(), named); found.ID != id || err != nil {
			t.Errorf("found %+v by %s, %v", found, named, err)
		}
		if got, err := e.Pull(t.Context(), fsm.Image{Reference: named, Pull: fsm.PullMissing}, credential.Credential{}, (&lines{}).progress); got.ID != id || err != nil {
			t.Errorf("pulled %+v by %s, %v", got, named, err)
		}
	}
}

func TestSystemStalledTransferTimesOut(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	var stuck atomic.Int32
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/get") || strings.HasSuffix(r.URL.Path, "/images/load") || strings.HasSuffix(r.URL.Path, "/images/create") {
			stuck.Add(1)
			w.WriteHeader(http.StatusOK)
			w.(http.Flusher).Flush()
			_, _ = io.Copy(io.Discard, r.Body) // the server notices a disconnect only after reading the body
			<-r.Context().Done()
			return
		}
		real.ServeHTTP(w, r)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	id := dockertest.Load(t, "", own())
	archive, other := own().Archive(t)
	r := dockertest.NewRegistry(t)
	r.Push(t, "team/app", "1", own())
	e.Limits.Idle = 5 * time.Second // it must not expire before a request has been sent
	for what, err := range map[string]error{"save": e.Save(t.Context(), fsm.ImageRef{ID: id}, io.Discard), "load": e.Load(t.Context(), bytes.NewReader(archive), fsm.ImageRef{ID: other})} {
		if errs.CodeOf(err) != errs.DockerTimeout || !strings.Contains(err.Error(), "no progress") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := e.Pull(t.Context(), fsm.Image{Reference: r.Host + "/team/app:1"}, credential.Credential{}, (&lines{}).progress); errs.CodeOf(err) != errs.DockerTimeout && errs.CodeOf(err) != errs.ImageMissing {
		t.Errorf("pull: %v", err)
	}
	if n := stuck.Load(); n != 3 {
		t.Errorf("%d transfers were stuck", n)
	}
}

func TestSystemImageLoadAndRemovalResumeAfterEveryFault(t *testing.T) {
	e := open(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"docker.load.before", "docker.load.after", "docker.tag.before", "docker.tag.after", "docker.untag.before", "docker.untag.after"} {
		archive, id := own().Archive(t)
		d := of(id)
		bring := func() error {
			if err := e.Load(t.Context(), bytes.NewReader(archive), fsm.ImageRef{ID: id}); err != nil {
				return err
			}
			return e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id})
		}
		remove := func() error { return e.RemoveImages(t.Context(), d, none) }
		first, second := bring, remove
		if strings.Contains(point, "untag") {
			if err := bring(); err != nil {
				t.Fatal(err)
			}
			first, second = remove, func() error { return nil }
		}
		dir := t.TempDir()
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		if err := first(); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s: %v", point, err)
		}
		if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
			t.Errorf("the fault did not fire: %v", err)
		}
		if err := first(); err != nil {
			t.Errorf("%s, again: %v", point, err)
		}
		if err := second(); err != nil || e.names(t, id) != nil {
			t.Errorf("%s: left as %q, %v", point, e.names(t, id), err)
		}
	}
}

func TestAnImageThatGotAnotherNameStays(t *testing.T) {
	t.Parallel()
	e := open(t)
	const dockerfile = "FROM scratch AS tool\nCOPY app /app\nRUN [\"/app\", \"write\", \"/made\", \"x\"]\nFROM scratch\nCOPY --from=tool /made /made\n"
	var deployments []*fsm.Deployment
	for range 2 {
		b := tree(t, dockerfile, nil)
		ref, err := e.Build(t.Context(), b, (&lines{}).progress)
		if err != nil {
			t.Fatal(err)
		}
		d := of(ref.ID)
		d.ID = b.Deployment
		deployments = append(deployments, d)
	}
	theirs := "users-own-" + strings.ToLower(e.Config.ClusterID) + ":1" // a user's own tag for the built image
	if err := e.API.ImageTag(t.Context(), deployments[0].Artifact.Image.ID, theirs); err != nil {
		t.Fatal(err)
	}
	e.forget(t, theirs)
	if err := e.RemoveImages(t.Context(), deployments[0], none); err != nil {
		t.Fatal(err)
	}
	if names := e.names(t, deployments[0].Artifact.Image.ID); !slices.Equal(names, []string{theirs}) || len(e.left(t)) != 0 {
		t.Errorf("names are %q, left are %q", names, e.left(t))
	}
	if err := e.RemoveImages(t.Context(), deployments[1], none); err != nil {
		t.Fatal(err)
	}
	if names := e.names(t, deployments[1].Artifact.Image.ID); names != nil || len(e.left(t)) != 0 {
		t.Errorf("names are %q, left are %q", names, e.left(t))
	}
}

func TestTheVariantOfAnotherPlatformIsNotLoaded(t *testing.T) {
	t.Parallel()
	e, image := open(t), own()
	image.Architecture = "s390x"
	archive, id := image.Archive(t)
	err := e.Load(t.Context(), bytes.NewReader(archive), fsm.ImageRef{ID: id, Platforms: []string{"linux/amd64", "linux/arm64", "linux/s390x"}})
	if names := e.names(t, id); errs.CodeOf(err) != errs.ImageMissing || names != nil {
		t.Errorf("it is loaded as %q: %v", names, err)
	}
}
