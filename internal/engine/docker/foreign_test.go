package docker

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/inventory"
)

// commit creates an image from a container, like docker commit. An empty name leaves it untagged.
func (e *Engine) commit(t *testing.T, id, name string) string {
	t.Helper()
	made, err := e.API.ContainerCommit(t.Context(), id, container.CommitOptions{Reference: name})
	if err != nil {
		t.Fatal(err)
	}
	e.forget(t, made.ID)
	return made.ID
}

// buildAs builds an image as another user of the engine would, and returns its ID.
func (e *Engine) buildAs(t *testing.T, dockerfile, name string) string {
	t.Helper()
	app, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	opts := build.ImageBuildOptions{Version: build.BuilderV1, Remove: true}
	id := ""
	if name != "" {
		opts.Tags = []string{name}
	}
	source := dockertest.Tree(t, map[string][]byte{"Dockerfile": []byte(dockerfile), "app": app})
	res, err := e.API.ImageBuild(t.Context(), bytes.NewReader(source), opts)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	err = daemon.ReadMessages(res.Body, func(m daemon.Message) {
		if built, found := strings.CutPrefix(m.Stream, "Successfully built "); found {
			id = strings.TrimSpace(built)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	img, err := e.InspectImage(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	e.forget(t, img.ID)
	return img.ID
}

// An image committed from one of our containers inherits its labels, and so do containers run from that image.
func TestSystemACopyOfAContainerIsNotOurs(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	e.ensure(t, "shop")
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	app, site := e.onlyApp(t), e.only(t)
	var copies []string
	for _, c := range []container.InspectResponse{app, site} {
		name := "copy-of-" + c.ID[:12]
		copies = append(copies, dockertest.Create(t, "", name, e.commit(t, c.ID, name), nil))
	}
	e.ensure(t, "shop")
	e.ensureApp(t, d, nil)
	if e.onlyApp(t).ID != app.ID || e.only(t).ID != site.ID {
		t.Error("the copies are taken for ours")
	}
	remains, err := e.ListOwned(t.Context())
	if err != nil || slices.ContainsFunc(remains, func(s inventory.Zombie) bool { return slices.Contains(copies, s.ID) }) {
		t.Errorf("there is %+v, %v", remains, err)
	}
	for i, s := range []inventory.Zombie{{Kind: inventory.ZombieContainer, ID: copies[0], Project: "shop", Deployment: d.ID}, {Kind: inventory.ZombieServer, ID: copies[1], Project: "shop"}} {
		if err := e.RemoveZombie(t.Context(), s, 0); errs.CodeOf(err) != errs.Conflict {
			t.Errorf("copy %d is a stray: %v", i, err)
		}
	}
	if err := e.RemoveServer(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Error(err)
	}
	if err := e.RemoveImages(t.Context(), d, none); err != nil {
		t.Errorf("a copy keeps the images from going: %v", err)
	}
	for _, id := range copies {
		if _, err := e.InspectContainer(t.Context(), id); err != nil {
			t.Errorf("a copy is gone: %v", err)
		}
	}
}

// An image that is committed from, or built on, an application built here inherits the build's labels.
func TestSystemForeignUsesOfABuiltImageAreKept(t *testing.T) {
	t.Parallel()
	e := open(t)
	build := func(version string) *fsm.Deployment {
		t.Helper()
		b := tree(t, "FROM scratch\nCOPY app /app\nENV VERSION="+version+"\nENTRYPOINT [\"/app\"]\nEXPOSE 8080\n", nil)
		ref, err := e.Build(t.Context(), b, (&lines{}).progress)
		if err != nil {
			t.Fatal(err)
		}
		d := of(ref.ID)
		d.ID, d.Spec = b.Deployment, fsm.DefaultSpec()
		return d
	}
	d := build("one")
	snapshot := e.commit(t, e.ensureApp(t, d, nil).Container, "")
	built := e.buildAs(t, "FROM "+e.AppTag(d.Project, d.ID)+"\nENV MORE=tools\n", "")
	build("two")
	if err := e.SweepBuilds(t.Context()); err != nil {
		t.Error(err)
	}
	for what, id := range map[string]string{"committed": snapshot, "built": built} {
		if e.names(t, id) == nil {
			t.Errorf("the image that somebody has %s is gone", what)
		}
	}
}

// A user's base image loses its tag to their next build, but still belongs to them.
func TestANamelessBaseImageStays(t *testing.T) {
	t.Parallel()
	e := open(t)
	name := "users-base-" + strings.ToLower(e.Config.ClusterID) + ":1"
	base := e.buildAs(t, "FROM scratch\nCOPY app /app\n", name)
	b := tree(t, "FROM "+name+"\nENV A=b\nENTRYPOINT [\"/app\"]\n", nil)
	ref, err := e.Build(t.Context(), b, (&lines{}).progress)
	if err != nil {
		t.Fatal(err)
	}
	e.buildAs(t, "FROM scratch\nCOPY app /newer\n", name)
	d := of(ref.ID)
	d.ID = b.Deployment
	if err := e.RemoveImages(t.Context(), d, none); err != nil || e.names(t, ref.ID) != nil {
		t.Errorf("the image has names %q, %v", e.names(t, ref.ID), err)
	}
	if e.names(t, base) == nil {
		t.Error("the base image is gone")
	}
	if left := e.left(t); len(left) != 0 {
		t.Errorf("left are %q", left)
	}
}
