package toolbox

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestTheImageHoldsTheBinaryAlone(t *testing.T) {
	t.Parallel()
	bin := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(bin, []byte("a program"), 0o700); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := pack(&b, bin, DiscardProgress); err != nil {
		t.Fatal(err)
	}
	r := tar.NewReader(&b)
	h, err := r.Next()
	if err != nil || h.Name != "kontiki" || h.Mode != 0o755 {
		t.Fatalf("first is %+v, %v", h, err)
	}
	got, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	if want, err := os.ReadFile(bin); err != nil || !bytes.Equal(got, want) {
		t.Errorf("it is another program, %v", err)
	}
	if _, err := r.Next(); err != io.EOF {
		t.Errorf("then comes %v", err)
	}
}
