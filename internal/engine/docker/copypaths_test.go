package docker

import (
	"archive/tar"
	"bytes"
	"errors"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

func TestACopyThroughALinkToATmpfsIsRefused(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}, func(s *fsm.Spec) { s.Container.Runtime.Tmpfs = []string{"/run"} })
	e.ensureApp(t, d, nil)
	var packed bytes.Buffer
	archive := tar.NewWriter(&packed)
	if err := errors.Join(archive.WriteHeader(&tar.Header{Name: "var/run", Typeflag: tar.TypeSymlink, Linkname: "../run"}), archive.Close(),
		e.ExtractArchive(t.Context(), d, "/", &packed)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]errs.Code{"/var/run": errs.Invalid, "/var/run/file": errs.Invalid, "/var/run/new/file": errs.Invalid, "/var/runner/file": ""} {
		if _, err := e.StatPath(t.Context(), d, name); errs.CodeOf(err) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
