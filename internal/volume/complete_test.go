//go:build linux

package volume

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSetCompleteCanBeRepeated(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []bool{false, true, true, false, false} {
		if err := SetComplete(dir, want); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, CompleteMarker)); (err == nil) != want {
			t.Errorf("after SetComplete(%t), the marker: %v", want, err)
		}
	}
}
