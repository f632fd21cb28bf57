package blob

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAStoreWorksAfterItsDirectoryIsDeleted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "blobs")
	s, err := Open(dir)
	for range 2 {
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Put(t.Context(), strings.NewReader("content"), 0); err != nil {
			t.Fatal(err)
		}
		err = os.RemoveAll(dir)
	}
}
