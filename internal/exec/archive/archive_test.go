package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tarOf returns an archive with one entry per line: "dir/", "file", "symlink -> target" or "hardlink => target".
func tarOf(lines string) *bytes.Buffer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for line := range strings.SplitSeq(lines, "\n") {
		h := &tar.Header{Name: line, Typeflag: tar.TypeReg, Mode: 0o6755, Size: 3}
		if name, target, ok := strings.Cut(line, " -> "); ok {
			h = &tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target}
		} else if name, target, ok := strings.Cut(line, " => "); ok {
			h = &tar.Header{Name: name, Typeflag: tar.TypeLink, Linkname: target}
		} else if strings.HasSuffix(line, "/") {
			h = &tar.Header{Name: line, Typeflag: tar.TypeDir, Mode: 0o755}
		}
		if w.WriteHeader(h) == nil {
			_, _ = w.Write([]byte("new")[:h.Size])
		}
	}
	_ = w.Close()
	return &b
}

// list describes the files below dir, except those below the path skip.
func list(t *testing.T, dir, skip string) string {
	t.Helper()
	var out []string
	err := filepath.Walk(dir, func(file string, info fs.FileInfo, err error) error {
		name, _ := filepath.Rel(dir, file)
		switch {
		case err != nil || name == "." || name == skip || strings.HasPrefix(name, skip+"/"):
		case info.IsDir():
			out = append(out, name+"/")
		case info.Mode()&fs.ModeSymlink != 0:
			target, _ := os.Readlink(file)
			out = append(out, name+" -> "+target)
		default:
			content, _ := os.ReadFile(file)
			if out = append(out, name+"="+string(content)); info.Mode()&(fs.ModeSetuid|fs.ModeSetgid) != 0 {
				t.Errorf("%s has the mode %s", name, info.Mode())
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(out, "\n")
}

var invalid = map[string]string{
	"parent directory":              "a/\na/../../secret",
	"sibling of the root":           "a/\nsecret",
	"name with the root as prefix":  "a/\nab",
	"root above the target":         "../\n../secret",
	"absolute name":                 "a/\n/secret",
	"file below a symbolic link":    "a/\na/l -> ..\na/l/secret",
	"root is a symbolic link":       "a -> .\na/secret",
	"chain of symbolic links":       "a/\na/x -> .\na/y -> x/..\na/y/secret",
	"link replaces a directory":     "a/\na/d/\na/d -> ..\na/d/secret",
	"file replaces a link":          "a/\na/l -> ../secret\na/l",
	"hard link to the outside":      "a/\na/h => secret",
	"hard link through a link":      "a/\na/l -> ..\na/h => a/l/secret",
	"file below an existing link":   "a/\na/up/secret",
	"parent of the root's contents": "./\n../secret",
}

// extractBeside extracts an archive to a target that may already contain links to its neighbours, and checks that those are
// unchanged.
func extractBeside(t *testing.T, lines string, exists bool) (target string, err error) {
	t.Helper()
	top := t.TempDir()
	dir := filepath.Join(top, "dir")
	err = errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(top+"/secret", []byte("old"), 0o644), os.WriteFile(dir+"/secret", []byte("old"), 0o644))
	if exists {
		err = errors.Join(err, os.Mkdir(dir+"/target", 0o755), os.Symlink("..", dir+"/target/up"), os.Symlink("../secret", dir+"/target/soft"), os.Link(dir+"/secret", dir+"/target/hard"))
	}
	if err != nil {
		t.Fatal(err)
	}
	err = Extract(tarOf(lines), dir, "target")
	if got := list(t, top, "dir/target"); got != "dir/\ndir/secret=old\nsecret=old" {
		t.Errorf("after extracting %q, the files outside the target are:\n%s", lines, got)
	}
	return dir + "/target", err
}

func TestInvalidArchivesAreRejected(t *testing.T) {
	for name, lines := range invalid {
		for _, exists := range []bool{false, true} {
			if _, err := extractBeside(t, lines, exists); err == nil {
				t.Errorf("%s: Extract returned no error", name)
			}
		}
		if Rewrite(io.Discard, tarOf(lines), 0, 0, func(root string, _ bool) (string, error) { return root, nil }) == nil {
			t.Errorf("%s: Rewrite returned no error", name)
		}
	}
}

func TestExistingLinksAreNotFollowed(t *testing.T) {
	target, err := extractBeside(t, "a/\na/soft\na/hard\na/copy => a/hard", true)
	if got := list(t, target, ""); err != nil || got != "copy=new\nhard=new\nsoft=new\nup -> .." {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := extractBeside(t, "a/\na/up/\na/up/secret", true); err == nil {
		t.Error("a directory was merged into a symbolic link")
	}
}

func TestTruncatedFileKeepsTheOldOne(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/f", []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	err := Extract(io.LimitReader(tarOf("f"), 513), dir, "f")
	if got := list(t, dir, ""); err == nil || got != "f=old" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestPackRewriteExtract(t *testing.T) {
	source, _ := extractBeside(t, "a/\na/d/\na/d/f\na/empty/\na/l -> /etc", false)
	var packed, rewritten bytes.Buffer
	err := errors.Join(Pack(&packed, source, "."), Rewrite(&rewritten, &packed, 12, 34, func(string, bool) (string, error) { return "b", nil }))
	if h, _ := tar.NewReader(bytes.NewReader(rewritten.Bytes())).Next(); err != nil || h.Name != "b" || h.Uid != 12 || h.Gid != 34 {
		t.Fatalf("the root is %+v: %v", h, err)
	}
	dir := t.TempDir()
	err = Extract(&rewritten, dir, ".")
	if got := list(t, dir, ""); err != nil || got != "d/\nd/f=new\nempty/\nl -> /etc" {
		t.Errorf("got %q, %v", got, err)
	}
}

func FuzzExtractStaysInItsTarget(f *testing.F) {
	for _, lines := range invalid {
		f.Add(lines, true)
	}
	f.Fuzz(func(t *testing.T, lines string, exists bool) { _, _ = extractBeside(t, lines, exists) })
}
