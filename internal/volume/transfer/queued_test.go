package transfer

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/volume"
)

func TestExportQueuedCompletesOnlyIntactData(t *testing.T) {
	root, dir := t.TempDir(), filepath.Join(t.TempDir(), "queued")
	names := []string{"cache", "data"}
	for _, name := range names {
		if err := os.Mkdir(filepath.Join(root, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name, "file"), []byte("content of "+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var archive, out bytes.Buffer
	if err := volume.Pack(root, &archive); err != nil {
		t.Fatal(err)
	}
	staging, err := OpenStaging(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	kept, release, err := staging.Stage(t.Context(), &archive, names)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	volumes := &Volumes{Node: "n1", Staging: staging}
	err = volumes.ExportQueued(t.Context(), kept, names[1:], &out)
	if text := out.String(); err != nil || volume.Check(&out) != nil || !strings.Contains(text, "content of data") || strings.Contains(text, "cache") {
		t.Fatalf("the export is not an archive of the selected volume: %v", err)
	}

	err = filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if err == nil {
			err = os.Remove(path)
		}
		if err != nil {
			return err
		}
		return os.WriteFile(path, bytes.ReplaceAll(content, []byte("content"), []byte("damaged")), 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	out.Reset()
	if err := volumes.ExportQueued(t.Context(), kept, names[1:], &out); errs.CodeOf(err) != errs.Digest || volume.Check(&out) == nil {
		t.Errorf("damaged data was exported as a complete archive: %v", err)
	}
}
