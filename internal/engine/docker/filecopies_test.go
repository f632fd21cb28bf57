package docker

import (
	"archive/tar"
	"bytes"
	"errors"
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
			{Type: fsm.MountTree, Source: "html", Target: "/html", MayHoldData: true}, {Type: fsm.MountTree, Source: "app.conf", Target: "/etc/app.conf", ReadOnly: true}}}
	})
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
	if saved, err := e.SaveFolder(ctx, copies[0], 1); saved || err != nil {
		t.Fatalf("saving an unchanged folder returned %v, %v", saved, err)
	}
	run(d, "/write?path=/html/photo") // as after a repair
	restarted := *d
	restarted.ID, restarted.FilesOf = fsm.NewID(), d.ID
	run(&restarted, "/read?path=/html/photo")

	if saved, err := e.SaveFolder(ctx, copies[0], 1); !saved || err != nil {
		t.Fatalf("saving a changed folder returned %v, %v", saved, err)
	}
	var archive bytes.Buffer
	name := copies[0].Folders[1]
	if err := errors.Join(e.RemoveFilesCopy(ctx, copies[0]), e.PackVolumes(ctx, d.Project, []string{name}, &archive)); err != nil {
		t.Fatal(err)
	}
	found := false
	for r := tar.NewReader(&archive); !found; {
		h, err := r.Next()
		if err != nil {
			t.Fatalf("the saved folder lacks the new file: %v", err)
		}
		found = h.Name == name+"/photo"
	}
	e.wantVolumes(t, 1)
}
