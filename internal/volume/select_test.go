package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// packedFolders returns an archive of the folders data and database, each with one file.
func packedFolders(t testing.TB) []byte {
	root := t.TempDir()
	for _, name := range []string{"data", "database"} {
		if err := os.Mkdir(filepath.Join(root, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name, "file"), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var archive bytes.Buffer
	if err := Pack(root, &archive); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

func TestSelectCopiesOnlyTheNamedFolders(t *testing.T) {
	archive := packedFolders(t)
	var selected bytes.Buffer
	found, err := Select(&selected, bytes.NewReader(archive), []string{"data", "absent"})
	if err != nil || !slices.Equal(found, []string{"data"}) {
		t.Fatalf("found %v, %v", found, err)
	}
	root := t.TempDir()
	if err := Unpack(root, &selected); err != nil {
		t.Fatal(err)
	}
	if files, _ := filepath.Glob(filepath.Join(root, "*", "*")); !slices.Equal(files, []string{filepath.Join(root, "data", "file")}) {
		t.Errorf("unpacked %v", files)
	}
	if _, err := Select(&selected, bytes.NewReader(archive[:len(archive)/2]), []string{"data"}); err == nil {
		t.Error("a truncated archive is accepted")
	}
}

func FuzzSelect(f *testing.F) {
	f.Add(packedFolders(f))
	f.Fuzz(func(t *testing.T, archive []byte) {
		var selected bytes.Buffer
		found, err := Select(&selected, bytes.NewReader(archive), []string{"data"})
		if err != nil {
			return
		}
		again, err := Select(new(bytes.Buffer), &selected, []string{"data", "database"})
		if err != nil || !slices.Equal(again, found) {
			t.Errorf("selected %v, and the result has %v: %v", found, again, err)
		}
	})
}
