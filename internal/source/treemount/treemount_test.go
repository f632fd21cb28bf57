package treemount

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
)

func testTree(t testing.TB) *os.Root {
	t.Helper()
	tree, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tree.Close() })
	err = errors.Join(tree.Mkdir("conf", 0o700), tree.WriteFile("conf/.env", []byte("a"), 0o600), tree.WriteFile("conf/run", []byte("b"), 0o700),
		tree.Symlink("run", "conf/link"), tree.Symlink("conf/run", "script"), tree.Symlink("conf", "etc"), tree.Symlink(t.TempDir(), "outside"))
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func pack(t testing.TB, tree *os.Root, paths ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := Pack(&b, tree, paths, nil); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

var firstTwo = map[string]Target{"0": {Name: "0"}, "1": {Name: "1"}}

// list returns a description of each entry that Copy writes.
func list(archive []byte) (entries []string, err error) {
	var b bytes.Buffer
	if err := Copy(tar.NewWriter(&b), bytes.NewReader(archive), modTime, firstTwo); err != nil {
		return nil, err
	}
	for r := tar.NewReader(&b); ; {
		h, err := r.Next()
		if err != nil {
			return entries, nil
		}
		content, _ := io.ReadAll(r)
		entries = append(entries, strings.TrimSpace(fmt.Sprintf("%c %o %s %s%s", h.Typeflag, h.Mode, h.Name, content, h.Linkname)))
	}
}

func TestPackFollowsOnlyTheMountedLinks(t *testing.T) {
	got, err := list(pack(t, testTree(t), "etc", "script"))
	want := []string{"5 755 0/", "0 644 0/.env a", "2 755 0/link run", "0 755 0/run b", "0 755 1 b"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestCopyKeepsModesAndSetsOwners(t *testing.T) {
	modes := map[string]os.FileMode{"conf": 0o777 | os.ModeSticky, "conf/.env": 0o600, "conf/run": 0o775 | os.ModeSetgid}
	var packed, out bytes.Buffer
	err := Pack(&packed, testTree(t), []string{"conf", "conf", "script"}, func(name string) os.FileMode { return modes[name] })
	targets := map[string]Target{"0": {Name: "rw", UID: 7, GID: 8, Writable: true}, "1": {Name: "ro", UID: 7, GID: 8}}
	if err := errors.Join(err, Copy(tar.NewWriter(&out), &packed, modTime, targets)); err != nil {
		t.Fatal(err)
	}
	var got []string
	r := tar.NewReader(&out)
	for h, err := r.Next(); err == nil; h, err = r.Next() {
		got = append(got, fmt.Sprintf("%s %o %d:%d", h.Name, h.Mode, h.Uid, h.Gid))
	}
	want := []string{"rw/ 1777 7:8", "rw/.env 600 7:8", "rw/link 755 7:8", "rw/run 775 7:8", "ro/ 1777 0:0", "ro/.env 600 7:8", "ro/link 755 0:0", "ro/run 775 0:0"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPackOfTheWholeTree(t *testing.T) {
	got, err := list(pack(t, testTree(t), "."))
	if err != nil || got[0] != "5 755 0/" || !slices.Contains(got, "0 644 0/conf/.env a") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestPackDependsOnlyOnContent(t *testing.T) {
	tree := testTree(t)
	before := pack(t, tree, "conf")
	if err := errors.Join(tree.Chtimes("conf/run", time.Unix(1, 0), time.Unix(1, 0)), tree.Chmod("conf/.env", 0o664)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(before, pack(t, tree, "conf")) {
		t.Error("times or permissions changed the archive")
	}
}

func TestPackRejectsPathsOutsideTheTree(t *testing.T) {
	tree := testTree(t)
	for _, name := range []string{"missing", "outside", "../x"} {
		if err := Pack(io.Discard, tree, []string{name}, nil); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCopyRejectsLinksThatTheHostWouldResolve(t *testing.T) {
	dir, link := tar.Header{Typeflag: tar.TypeDir, Name: "0/"}, tar.Header{Typeflag: tar.TypeSymlink, Name: "0/l", Linkname: ".."}
	for name, headers := range map[string][]tar.Header{
		"top-level link": {{Typeflag: tar.TypeSymlink, Name: "0", Linkname: "x"}},
		"through a link": {dir, link, {Typeflag: tar.TypeReg, Name: "0/l/1"}},
		"parent":         {dir, {Typeflag: tar.TypeSymlink, Name: "0/..", Linkname: "x"}},
		"hard link":      {dir, {Typeflag: tar.TypeLink, Name: "0/h", Linkname: "x"}},
		"duplicate":      {dir, dir},
	} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for _, h := range headers {
			if err := w.WriteHeader(&h); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := list(b.Bytes()); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzCopy(f *testing.F) {
	f.Add(pack(f, testTree(f), "conf", "script"))
	f.Fuzz(func(t *testing.T, archive []byte) {
		var b bytes.Buffer
		if Copy(tar.NewWriter(&b), bytes.NewReader(archive), modTime, firstTwo) != nil {
			return
		}
		r := tar.NewReader(&b)
		for h, err := r.Next(); err == nil; h, err = r.Next() {
			if h.Typeflag == tar.TypeSymlink && !strings.Contains(strings.TrimSuffix(h.Name, "/"), "/") {
				t.Errorf("top-level link %q", h.Name)
			}
		}
	})
}
