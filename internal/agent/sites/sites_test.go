package sites

import (
	"archive/tar"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"kontiki/errs"
)

func TestManifestOfAnOutputDirectory(t *testing.T) {
	tree, err := os.Create(filepath.Join(t.TempDir(), "tree.tar"))
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	w := tar.NewWriter(tree)
	files := fstest.MapFS{"dist/index.html": {Data: []byte("x")}, "dist/a.css": {Data: []byte("y")}, "kontiki.yaml": {Data: []byte("z")}}
	if err := errors.Join(w.AddFS(files), w.Close()); err != nil {
		t.Fatal(err)
	}
	m, err := Store{}.Manifest(t.Context(), tree, "tar", "dist")
	if err != nil || m.Files != 2 || m.Bytes != 2 {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err := (Store{}).Manifest(t.Context(), tree, "tar", ""); errs.CodeOf(err) != errs.NoIndex {
		t.Errorf("without an output directory: %v", err)
	}
}
