package docker

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
)

// An image can be transferred between the two stores and keeps its identity, whatever ID the engine assigns. It is
// removed with its last deployment, while a user's own image keeps its tags.
func TestSystemImageIsIdenticalInBothStores(t *testing.T) {
	t.Parallel()
	in := func(d *dockertest.Daemon) *Engine { return open(t, func(c *engine.Config) { c.Host = d.Host }) }
	engines := []*Engine{in(dockertest.StartRelease(t, dockertest.Forky, true)), open(t)}
	for i, from := range engines {
		to := engines[1-i]
		user := own()
		user.Tag = "users-own-" + strings.ToLower(fsm.NewID()) + ":1"
		dockertest.Load(t, from.Config.Host, user)
		ref, err := from.Pull(t.Context(), fsm.Image{Reference: user.Tag, Pull: fsm.PullMissing}, credential.Credential{}, (&lines{}).progress)
		if err != nil || ref.Reference != "" || ref.Identity == "" || !slices.Equal(ref.Platforms, []string{"linux/amd64"}) {
			t.Fatalf("an image that no registry has is %+v, %v", ref, err)
		}
		var saved bytes.Buffer
		if err := from.Save(t.Context(), ref, &saved); err != nil {
			t.Fatal(err)
		}
		earlier := ref // the reference used below fsm.Level4
		earlier.Identity = ""
		for _, ref := range []fsm.ImageRef{ref, earlier} {
			d := of(ref.ID)
			d.Artifact.Image = &ref
			if there, err := to.Has(t.Context(), ref); there || err != nil {
				t.Fatalf("it is there: %v, %v", there, err)
			}
			wrong := fsm.ImageRef{ID: "sha256:" + strings.Repeat("1", 64), Identity: ref.Identity + "0"}
			if err := to.Load(t.Context(), bytes.NewReader(saved.Bytes()), wrong); errs.CodeOf(err) != errs.Digest {
				t.Errorf("another image: %v", err)
			}
			if err := to.Load(t.Context(), bytes.NewReader(saved.Bytes()), ref); err != nil {
				t.Fatal(err)
			}
			here, err := to.LookUpImage(t.Context(), ref)
			if err != nil {
				t.Fatal(err)
			}
			if same, err := to.FindImage(t.Context(), here.ID); err != nil || ref.Identity != "" && same.Identity != ref.Identity {
				t.Errorf("it is %s there and %s here, %v", ref.Identity, same.Identity, err)
			}
			if err := to.Tag(t.Context(), d.Project, d.ID, ref); err != nil {
				t.Fatal(err)
			}
			if err := to.RemoveImages(t.Context(), of(ref.ID), func(names []string) bool { return slices.ContainsFunc(names, ref.Is) }); err != nil || len(to.names(t, here.ID)) != 2 {
				t.Errorf("needed by another deployment it has the names %q, %v", to.names(t, here.ID), err)
			}
			if err := to.RemoveImages(t.Context(), d, none); err != nil || to.names(t, here.ID) != nil {
				t.Errorf("it is left as %q, %v", to.names(t, here.ID), err)
			}
			if err := from.RemoveImages(t.Context(), d, none); err != nil || !slices.Equal(from.names(t, ref.ID), []string{user.Tag}) {
				t.Errorf("the user's own image is left as %q, %v", from.names(t, ref.ID), err)
			}
		}
	}
}

// A user's untagged image, known only by digest, is kept after a deployment of the same image that came from an engine
// with the other store.
func TestSystemUntaggedUserImageIsKeptInBothStores(t *testing.T) {
	t.Parallel()
	newer := dockertest.StartRelease(t, dockertest.Forky, true)
	from, to := open(t, func(c *engine.Config) { c.Host = newer.Host }), open(t)
	img, r := own(), dockertest.NewRegistry(t)
	digest, id := r.Push(t, "team/users", "1", img)
	name := r.Host + "/team/users@" + digest
	got, err := to.API.ImagePull(t.Context(), name, image.PullOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, got) // errors are detected below
	_ = got.Close()
	to.forget(t, name)
	img.Tag = "users-own:1"
	dockertest.Load(t, newer.Host, img)
	ref, err := from.FindImage(t.Context(), img.Tag)
	if err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := from.Save(t.Context(), ref, &saved); err != nil {
		t.Fatal(err)
	}
	apart, err := to.CopiesLayers(t.Context()) // whether the engine treats them as separate images
	if err != nil {
		t.Fatal(err)
	}
	d := of(ref.ID)
	d.Artifact.Image = &ref
	for range 2 {
		if err := to.Load(t.Context(), bytes.NewReader(saved.Bytes()), ref); err != nil {
			t.Fatal(err)
		}
		if err := to.Tag(t.Context(), d.Project, d.ID, ref); err != nil || !apart && len(to.names(t, id)) < 3 {
			t.Fatalf("its names are %q, %v", to.names(t, id), err)
		}
		if err := to.RemoveImages(t.Context(), d, none); err != nil || !slices.Equal(to.names(t, id), []string{name}) {
			t.Errorf("it is left as %q, %v", to.names(t, id), err)
		}
	}
}

// This runs the image tests on current engine versions. The full run tests each version with both stores.
func TestSystemImagesOnNewerEngines(t *testing.T) {
	if os.Getenv("KONTIKI_OTHER_ENGINE") != "" {
		return // already inside such a run
	}
	type kind struct {
		release    string
		containerd bool
	}
	kinds, tests := []kind{{dockertest.Forky, true}}, "^(TestPull|TestAUsersImageKeepsItsNames|TestImagesAreRemovedWithTheirLastDeployment|TestADockerfileIsBuilt|TestSystemRemainsAndTheirRemoval|TestSystemBuildCacheLimitKeepsForeignEntries|TestSystemImageIsCompleteWithoutTheBuildCache)$"
	if os.Getenv("KONTIKI_FAULTS") == "all" {
		kinds = []kind{{dockertest.Forky, true}, {dockertest.Forky, false}, {dockertest.Trixie, true}, {dockertest.Trixie, false}}
		tests = "Image|Pull|Build|Built|Remains|Container"
	}
	for _, k := range kinds {
		name := k.release
		if k.containerd {
			name += " with images in containerd"
		}
		t.Run(name, func(t *testing.T) {
			engine := dockertest.StartRelease(t, k.release, k.containerd)
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", tests, "-test.timeout", "20m")
			cmd.Env = append(os.Environ(), "DOCKER_HOST="+engine.Host, "KONTIKI_OTHER_ENGINE=yes")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v:\n%s", err, out)
			}
		})
	}
}
