package images

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/secret/credential"
)

var testImage = fsm.ImageRef{ID: "sha256:" + strings.Repeat("7", 64)}

// fakeStore returns a Store whose engine is handle. The paths have no version prefix.
func fakeStore(t *testing.T, handle http.HandlerFunc) *Store {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.Handle("/v1.41/", http.StripPrefix("/v1.41", handle))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	cli, err := daemon.Open(t.Context(), engine.Config{Host: "tcp://" + server.Listener.Addr().String(), ClusterID: "c", NodeID: "n1", DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	cli.Limits.Flush = 0
	return &Store{Client: cli}
}

func TestAnImageWithoutItsConfigurationIsRefused(t *testing.T) {
	for system, refused := range map[string]bool{"": true, "linux": false} {
		st := fakeStore(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/containers/json" {
				fmt.Fprint(w, "[]")
				return
			}
			fmt.Fprintf(w, `{"Id":%q,"Os":%q}`, testImage.ID, system)
		})
		_, has := st.Has(t.Context(), testImage)
		_, find := st.FindImage(t.Context(), testImage.ID)
		_, volumes := st.Volumes(t.Context(), testImage)
		_, of := st.ImageOf(t.Context(), &fsm.Deployment{Artifact: &fsm.Artifact{Image: &testImage}})
		for name, err := range map[string]error{"Has": has, "FindImage": find, "Volumes": volumes, "ImageOf": of} {
			if (err != nil) != refused || refused && (!errors.Is(err, engine.ErrIncompleteImage) || errs.CodeOf(err) != errs.ImageMissing) {
				t.Errorf("%s with Os %q: %v", name, system, err)
			}
		}
	}
}

func TestVolumesOfAnIncompleteImageAreReadFromItsContainer(t *testing.T) {
	var st *Store
	st = fakeStore(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/containers/json":
			_ = json.NewEncoder(w).Encode([]any{map[string]any{"Id": "app", "ImageID": testImage.ID, "Labels": st.Labels(daemon.App("shop", "d1"))}})
		case "/containers/app/json":
			fmt.Fprint(w, `{"Id":"app","State":{},"Config":{"Volumes":{"/data":{}}},"NetworkSettings":{}}`)
		default:
			fmt.Fprintf(w, `{"Id":%q}`, testImage.ID)
		}
	})
	if paths, err := st.Volumes(t.Context(), testImage); err != nil || !slices.Equal(paths, []string{"/data"}) {
		t.Errorf("got %q, %v", paths, err)
	}
}

// archiveOf returns a tar with the given entries. "a>b" is a symbolic link, and "a=b" is a hard link.
func archiveOf(t *testing.T, entries string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for entry := range strings.FieldsSeq(entries) {
		h, body := &tar.Header{Name: entry}, ""
		if name, target, ok := strings.Cut(entry, ">"); ok {
			h = &tar.Header{Name: name, Linkname: target, Typeflag: tar.TypeSymlink}
		} else if name, target, ok := strings.Cut(entry, "="); ok {
			h = &tar.Header{Name: name, Linkname: target, Typeflag: tar.TypeLink}
		} else if strings.HasSuffix(entry, "manifest.json") {
			body = `[{"Config":"config","Layers":["a/layer","./b/layer"]}]`
		}
		h.Size = int64(len(body))
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(w, body)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestSaveFailsIfTheArchiveLacksAListedFile(t *testing.T) {
	for entries, missing := range map[string]string{
		"manifest.json config a/layer b/layer":                    "",
		"./config ./a/layer ./b/layer ./manifest.json":            "",
		"a/layer>../b/layer manifest.json b/layer config":         "",
		"a/layer b/layer=a/layer config manifest.json":            "",
		"a/layer b/layer manifest.json":                           "config",
		"config b/layer manifest.json":                            "a/layer",
		"config a/layer b/layer>../c/layer manifest.json":         "./b/layer",
		"config a/layer>../b/layer b/layer=a/layer manifest.json": "a/layer",
		"config a/layer b/layer":                                  "manifest.json",
	} {
		archive := append(archiveOf(t, entries), make([]byte, 64<<10)...)
		st := fakeStore(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/images/get" {
				_, _ = w.Write(archive)
				return
			}
			fmt.Fprintf(w, `{"Id":%q,"Os":"linux"}`, testImage.ID)
		})
		var saved bytes.Buffer
		err := st.Save(t.Context(), testImage, &saved)
		if (err == nil) != (missing == "") || err != nil && (!errors.Is(err, engine.ErrIncompleteImage) || !strings.Contains(err.Error(), "without "+missing)) {
			t.Errorf("%s: %v", entries, err)
		}
		if !bytes.Equal(saved.Bytes(), archive) {
			t.Errorf("%s: wrote %d of %d bytes", entries, saved.Len(), len(archive))
		}
	}
}

func TestLoadRemovesAnUnusableImage(t *testing.T) {
	for _, c := range []struct {
		system, output string
		code           errs.Code
	}{
		{"linux", "", ""},
		{"linux", "Error unpacking image app: content digest sha256:1: not found", errs.DockerError},
		{"linux", "Error unpacking image app: no space left on device", errs.DiskFull},
		{"", "", errs.ImageMissing},
	} {
		var present atomic.Bool
		st := fakeStore(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/images/json":
				fmt.Fprint(w, "[]")
			case r.URL.Path == "/images/load":
				_, _ = io.Copy(io.Discard, r.Body)
				present.Store(true)
				fmt.Fprintf(w, `{"stream":"Loaded image: app\n"}{"stream":%q}`, c.output)
			case r.Method == http.MethodDelete:
				present.Store(false)
				fmt.Fprint(w, "[]")
			case !present.Load() || strings.HasSuffix(r.URL.Path, "/history"):
				http.NotFound(w, r)
			default:
				fmt.Fprintf(w, `{"Id":%q,"Os":%q}`, testImage.ID, c.system)
			}
		})
		err := st.Load(t.Context(), bytes.NewReader(archiveOf(t, "manifest.json")), testImage)
		if errs.CodeOf(err) != c.code || present.Load() != (err == nil) {
			t.Errorf("%+v: present: %v, error: %v", c, present.Load(), err)
		}
	}
}

func TestPullFailsIfThePulledTagCannotBeInspected(t *testing.T) {
	for status, code := range map[int]errs.Code{http.StatusNotFound: "", http.StatusInternalServerError: errs.DockerError} {
		st := fakeStore(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "/pulled-") {
				w.WriteHeader(status)
				return
			}
			fmt.Fprintf(w, `{"Id":%q,"Os":"linux"}`, testImage.ID)
		})
		_, err := st.Pull(t.Context(), fsm.Image{Reference: "app@" + testImage.ID, Pull: fsm.PullAlways}, credential.Credential{}, func(string, int) {})
		if errs.CodeOf(err) != code {
			t.Errorf("status %d: %v", status, err)
		}
	}
}
