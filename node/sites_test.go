package node

import (
	"archive/tar"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/static"
)

// The ingress may send one request to several replicas, so the request must not be modified.
func TestWhatASiteIsAskedWith(t *testing.T) {
	for _, row := range []struct {
		edge     fsm.Edge
		spa      string
		notFound string
	}{
		{},
		{fsm.Edge{SPA: true}, "true", ""},
		{fsm.Edge{NotFound: "/errors/404.html"}, "", "/errors/404.html"},
		{fsm.Edge{SPA: true, NotFound: "/lost"}, "true", "/lost"},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/x", nil)
		r.Header.Set("Accept", "text/html")
		asked := askedOfSite(r, &fsm.Deployment{Spec: fsm.Spec{Edge: row.edge}})
		if asked.Header.Get(static.SPAHeader) != row.spa || asked.Header.Get(static.NotFoundHeader) != row.notFound || asked.Header.Get("Accept") != "text/html" {
			t.Errorf("%+v: %v", row.edge, asked.Header)
		}
		if len(r.Header) != 1 {
			t.Errorf("%+v: the ingress has %v now", row.edge, r.Header)
		}
	}
}

func TestASiteOfAnOutputDirectory(t *testing.T) {
	tree := treeOf(t, map[string]string{"dist/index.html": "x", "dist/a.css": "y", "kontiki.yaml": "z"})
	m, err := sites{}.Manifest(t.Context(), tree, "tar", "dist")
	if err != nil || m.Files != 2 || m.Bytes != 2 {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err := (sites{}).Manifest(t.Context(), tree, "tar", ""); errs.CodeOf(err) != errs.NoIndex {
		t.Errorf("without: %v", err)
	}
}

// treeOf returns an archive of a source tree.
func treeOf(t *testing.T, files map[string]string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "tree.tar"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	w := tar.NewWriter(f)
	for name, content := range files {
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return f
}
