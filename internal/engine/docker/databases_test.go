package docker

import (
	"archive/tar"
	"bytes"
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

func TestDatabaseFilesOutsideVolumes(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	instance := e.ensureApp(t, d, nil)
	const sqlite = "SQLite format 3\x00 and pages"
	var packed bytes.Buffer
	archive := tar.NewWriter(&packed)
	for name, content := range map[string]string{"srv/shop.db": sqlite, "srv/state": sqlite, "srv/state-wal": "", "srv/gone-journal": "", "srv/Thumbs.db": "other",
		"srv/pg/global/pg_control": "", "srv/.cache/index.db": sqlite, "data/kept.db": sqlite} {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := archive.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	if err := e.ExtractArchive(t.Context(), d, "/", &packed); err != nil {
		t.Fatal(err)
	}
	got, err := e.DatabaseFiles(t.Context(), instance.Container)
	if want := []string{"/srv/pg/global/pg_control", "/srv/shop.db", "/srv/state"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// A new domain must not replace a running container.
func TestContainerGetsItsURL(t *testing.T) {
	t.Parallel()
	e, address := open(t), "http://shop.localhost:7480"
	e.Config.PublicURL = func(*fsm.Deployment) string { return address }
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}})
	first := e.ensureApp(t, d, nil)
	c, err := e.InspectContainer(t.Context(), first.Container)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(c.Config.Env, "KONTIKI_PUBLIC_URL="+address) || !slices.Contains(c.Config.Env, "KONTIKI_PUBLIC_HOST=shop.localhost") {
		t.Errorf("the variables are %q", c.Config.Env)
	}
	address = "https://example.org"
	if again := e.ensureApp(t, d, nil); again.Container != first.Container {
		t.Error("the container was replaced")
	}
}
