package buildkit

import (
	"archive/tar"
	"errors"
	"io"
	"testing"

	"kontiki/errs"
)

func TestBuildContextRespectsTheDiskReserve(t *testing.T) {
	_, err := readContext(t.TempDir(), func(w io.Writer) error {
		return tar.NewWriter(w).WriteHeader(&tar.Header{Name: "large", Typeflag: tar.TypeReg, Size: 1 << 60})
	})
	if errs.CodeOf(err) != errs.DiskFull {
		t.Errorf("error is %v", err)
	}
}

// A hard link has the content of its target, wherever it is in the tree.
func TestHardLinksOfABuildContext(t *testing.T) {
	tree, err := readContext(t.TempDir(), func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, f := range []struct{ name, body string }{{"a", "first"}, {"z/file", "second"}, {"m", "third"}} {
			if err := out.WriteHeader(&tar.Header{Name: f.name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(f.body))}); err != nil {
				return err
			}
			if _, err := io.WriteString(out, f.body); err != nil {
				return err
			}
		}
		return errors.Join(out.WriteHeader(&tar.Header{Name: "b", Typeflag: tar.TypeLink, Linkname: "z/file", Mode: 0o644}),
			out.WriteHeader(&tar.Header{Name: "c", Typeflag: tar.TypeLink, Linkname: "b", Mode: 0o644}), out.Close())
	})
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	for name, want := range map[string]string{"a": "first", "b": "second", "c": "second", "m": "third", "z/file": "second"} {
		r, err := tree.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); string(got) != want || err != nil {
			t.Errorf("%s holds %q, %v", name, got, err)
		}
	}
}
