package docker

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"log/slog"
	"path"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

func TestSystemUsernsRemap(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	host := new(dockertest.Namespace).StartRemappedEngine(t, "").Host
	e := open(t, func(c *engine.Config) {
		c.Host, c.Binary, c.Logger = host, bin, slog.New(slog.NewTextHandler(t.Output(), nil))
	})
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Container.Port, s.Container.Runtime.User = 8080, "1000:2000"
		s.Container.Volumes = []fsm.Volume{{Name: "uploads", Path: "/uploads"}}
		s.Container.Compose = &fsm.Compose{FolderModes: map[string]uint32{"/uploads": 0o755}}
	})
	endpoint := e.ensureApp(t, d, nil).Endpoint

	t.Run("a non-root service can write to a new volume", func(t *testing.T) {
		if got := respond(t, endpoint+"/write?path=/uploads/new"); !strings.HasPrefix(got, "200") {
			t.Errorf("a write returned %q", got)
		}
	})

	t.Run("data outside volumes is saved with its owner", func(t *testing.T) {
		trash := &recordingTrash{d: d}
		e.Config.Trash = trash
		if err := e.ExtractArchive(t.Context(), d, "/", ownedDatabase(t, 1000, 2000)); err != nil {
			t.Fatal(err)
		}
		if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil || len(trash.saved) != 1 {
			t.Fatalf("got %v, and the trash has %+v and has lost %v", err, trash.saved, trash.lost)
		}
		var exported bytes.Buffer
		if err := e.ExportVolume(t.Context(), engine.VolumeRef{Project: d.Project, Name: trash.saved[0].Volume}, &exported); err != nil {
			t.Fatal(err)
		}
		r := tar.NewReader(&exported)
		h, err := r.Next()
		for err == nil && path.Base(h.Name) != "shop.db" {
			h, err = r.Next()
		}
		if err != nil || h.Uid != 1000 || h.Gid != 2000 {
			t.Errorf("the saved file is %+v: %v", h, err)
		}
	})

	t.Run("a stage can be written after a switch", func(t *testing.T) {
		var archive bytes.Buffer
		names := []string{"uploads"}
		if err := e.PackVolumes(t.Context(), d.Project, names, &archive); err != nil {
			t.Fatal(err)
		}
		stage := engine.Stage{Project: d.Project, ID: fsm.NewID()}
		w, err := e.OpenStage(t.Context(), stage)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		source := func(string) (func(io.Writer) error, bool) {
			return func(to io.Writer) error {
				_, err := to.Write(archive.Bytes())
				return err
			}, false
		}
		for _, version := range []string{"1", "2"} {
			if err := w.Write(t.Context(), version, source); err != nil {
				t.Fatal(err)
			}
			e.wantOnlyStagedDataWritable(t, d, stage)
			if err := w.Switch(t.Context(), version, d, names, names); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// wantOnlyStagedDataWritable checks where a project's image can write on a stage that has the volume uploads.
func (e *Engine) wantOnlyStagedDataWritable(t *testing.T, d *fsm.Deployment, stage engine.Stage) {
	t.Helper()
	for dir, writable := range map[string]bool{"uploads": true, "..": false} {
		p, err := e.StartOnStage(t.Context(), d, stage, api.ExecCommand{}, func(root string) []string {
			return []string{"volume-data", "install", path.Join(root, dir), root}
		})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		code, err := p.Wait(t.Context(), &out, &out)
		if err = errors.Join(err, p.Close()); err != nil || (code == 0) != writable || strings.Contains(out.String(), "read-only") == writable {
			t.Errorf("a write to %s exited with code %d: %v: %s", dir, code, err, &out)
		}
	}
}

// ownedDatabase returns an archive with the SQLite database shop.db.
func ownedDatabase(t *testing.T, uid, gid int) io.Reader {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := w.WriteHeader(&tar.Header{Name: "shop.db", Mode: 0o600, Size: int64(len(sqliteFile)), Uid: uid, Gid: gid})
	if _, failed := io.WriteString(w, sqliteFile); err != nil || failed != nil || w.Close() != nil {
		t.Fatal(err, failed)
	}
	return &b
}
