package docker

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

func TestSystemWritesToASourceFolderOutliveTheContainer(t *testing.T) {
	testtier.Slow(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e, ctx := open(t, mountedFiles(t), func(c *engine.Config) { c.Binary = bin }), t.Context()
	d := e.deploy(t, dockertest.Image{Ports: []string{"8080/tcp"}}, func(s *fsm.Spec) {
		s.Container.Port, s.Container.Command = 8080, []string{"serve"}
		s.Container.Compose = &fsm.Compose{Files: "digest", Mounts: []fsm.Mount{
			{Type: fsm.MountTree, Source: "html", Target: "/html", MayHoldData: true}, {Type: fsm.MountTree, Source: "app.conf", Target: "/etc/app.conf"}}}
	})
	trash := &recordingTrash{d: d}
	e.Config.Trash = trash
	run := func(d *fsm.Deployment, request string) {
		t.Helper()
		if got := respond(t, e.ensureApp(t, d, nil).Endpoint+request); !strings.HasPrefix(got, "200") {
			t.Fatalf("%s returned %q", request, got)
		}
		if err := e.StopContainer(ctx, d.Project, d.ID, time.Second); err != nil {
			t.Fatal(err)
		}
	}
	run(d, "/read?path=/html/index.html")
	copies, err := e.UnusedFilesCopies(ctx, d.Project)
	if err != nil || len(copies) != 1 || copies[0].Owner != d.ID {
		t.Fatalf("the copies are %+v, %v", copies, err)
	}
	c := copies[0]
	save := func(n int, wantSaved, wantExists bool) {
		t.Helper()
		if saved, exists, err := e.SaveFolder(ctx, c, n, c.Folders[n]); saved != wantSaved || exists != wantExists || err != nil {
			t.Fatalf("entry %d is saved: %t, exists: %t: %v", n, saved, exists, err)
		}
	}
	save(0, false, true)
	save(1, false, true)
	save(2, false, false)
	run(d, "/write?path=/html/photo&text=cat") // as after a repair
	restarted := *d
	restarted.ID, restarted.FilesOf = fsm.NewID(), d.ID
	run(&restarted, "/read?path=/html/photo")
	run(&restarted, "/write?path=/etc/app.conf&text=edited")
	if len(trash.absent) != 1 || trash.absent[0] != d.ID {
		t.Errorf("the copies of %v were absent, want only the first", trash.absent)
	}

	save(0, true, true)
	save(1, true, true)
	var archive bytes.Buffer
	file, folder := c.Folders[0].Volume, c.Folders[1].Volume
	if err := errors.Join(e.RemoveFilesCopy(ctx, c), e.PackVolumes(ctx, d.Project, []string{file, folder}, &archive)); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{file + "/app.conf": "edited", folder + "/photo": "cat"}
	for r := tar.NewReader(&archive); len(want) > 0; {
		h, err := r.Next()
		if err != nil {
			t.Fatalf("the saved volumes lack %v: %v", want, err)
		}
		if content, _ := io.ReadAll(r); want[h.Name] == string(content) {
			delete(want, h.Name)
		}
	}
	e.wantVolumes(t, 2)
}

func TestSystemSourceFoldersFollowTheDataRoot(t *testing.T) {
	dockerd := dockertest.Start(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, mountedFiles(t), func(c *engine.Config) { c.Host, c.Binary = dockerd.Host, bin })
	d := e.deploy(t, dockertest.Image{Ports: []string{"8080/tcp"}}, func(s *fsm.Spec) {
		s.Container.Port, s.Container.Command = 8080, []string{"serve"}
		s.Container.Compose = &fsm.Compose{Files: "digest", Mounts: []fsm.Mount{
			{Type: fsm.MountTree, Source: "html", Target: "/html", MayHoldData: true}, {Type: fsm.MountTree, Source: "app.conf", Target: "/etc/app.conf", ReadOnly: true}}}
	})
	trash := &recordingTrash{d: d}
	e.Config.Trash = trash
	old := e.ensureApp(t, d, nil)
	if got := respond(t, old.Endpoint+"/write?path=/html/photo&text=cat"); !strings.HasPrefix(got, "200") {
		t.Fatalf("a write returned %q", got)
	}
	dockerd.MoveRoot(t)
	eventually(t, "the engine responds", func() bool { return e.Ping(t.Context()) == nil })
	if err := e.StartContainer(t.Context(), old.Container); err != nil {
		t.Fatal(err)
	}

	replaced := e.ensureApp(t, d, nil)
	if replaced.Container == old.Container || !slices.Equal(trash.lost, []string{"/html"}) {
		t.Errorf("container %s is now %s, and the changes to %v are reported as lost", old.Container, replaced.Container, trash.lost)
	}
	if got := respond(t, replaced.Endpoint+"/read?path=/html/photo"); !strings.HasSuffix(got, "cat") {
		t.Errorf("a read returned %q", got)
	}
	if again := e.ensureApp(t, d, nil); again.Container != replaced.Container {
		t.Error("the container was replaced twice")
	}
}
