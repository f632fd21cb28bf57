package volume

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func archiveOf(t *testing.T, entries ...tar.Header) io.Reader {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range append(entries, tar.Header{Name: end, Typeflag: tar.TypeDir}) {
		h.Mode, h.Uid, h.Gid = 0o751, os.Getuid(), os.Getgid()
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &archive
}

func TestUnpackDoesNotFollowLinks(t *testing.T) {
	base := t.TempDir()
	outside := filepath.Join(base, "outside")
	if err := os.MkdirAll(filepath.Join(outside, "sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(outside, "secret"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	modes := func() (all []os.FileMode) {
		_ = filepath.Walk(outside, func(_ string, info os.FileInfo, _ error) error { all = append(all, info.Mode()); return nil }) // the callback returns no error
		return all
	}
	want := modes()
	dir := func(name string) tar.Header { return tar.Header{Name: name, Typeflag: tar.TypeDir} }
	remove := func(name string) tar.Header {
		return tar.Header{Name: name, Typeflag: tar.TypeReg, PAXRecords: map[string]string{recordUpdate: updateRemove}}
	}
	link := tar.Header{Name: "data/link", Typeflag: tar.TypeSymlink, Linkname: outside}
	for name, entries := range map[string][]tar.Header{
		"a file below a link":         {link, {Name: "data/link/new", Typeflag: tar.TypeReg}},
		"a file further below":        {link, {Name: "data/link/sub/new", Typeflag: tar.TypeReg}},
		"a directory at a link":       {link, dir("data/link/")},
		"a removal below a link":      {link, remove("data/link/secret")},
		"a hard link through a link":  {link, {Name: "data/hard", Typeflag: tar.TypeLink, Linkname: "data/link/secret"}},
		"a hard link out of the root": {{Name: "data/hard", Typeflag: tar.TypeLink, Linkname: "../outside/secret"}},
		"a hard link to a link":       {link, {Name: "data/hard", Typeflag: tar.TypeLink, Linkname: "data/link"}, {Name: "data/hard/new", Typeflag: tar.TypeReg}},
		"a replaced directory":        {dir("data/link"), dir("data/link/sub"), remove("data/link"), link},
		"a replaced root":             {remove("."), {Name: ".", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "new", Typeflag: tar.TypeReg}},
	} {
		root, err := os.MkdirTemp(base, "root")
		if err != nil {
			t.Fatal(err)
		}
		entries = append([]tar.Header{dir("data")}, entries...)
		if err := Unpack(root, archiveOf(t, entries...)); err == nil || !slices.Equal(modes(), want) {
			t.Fatalf("%s: the error is %v, and the modes outside are %v", name, err, modes())
		}
		if Check(archiveOf(t, entries...)) == nil {
			t.Errorf("%s: Check accepts the archive", name)
		}
	}
}

func TestAVolumeCannotBecomeALink(t *testing.T) {
	link := tar.Header{Name: "data", Typeflag: tar.TypeSymlink, Linkname: t.TempDir()}
	if _, err := Select(io.Discard, archiveOf(t, link), []string{"data"}); err == nil {
		t.Error("Select accepts the archive")
	}
	stage, target := t.TempDir(), t.TempDir()
	if err := Stage(stage, "v1", func(string) (io.Reader, bool, error) { return archiveOf(t, link), false, nil }); err != nil {
		t.Fatal(err)
	}
	err := Switch(stage, "v1", map[string]string{"data": target})
	if info, _ := os.Lstat(target); err == nil || info == nil || !info.IsDir() {
		t.Errorf("Switch returned %v, and the volume is %v", err, info)
	}
}
