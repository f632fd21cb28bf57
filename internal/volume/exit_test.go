//go:build linux

package volume

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"kontiki/internal/base/disk"
)

func TestErrorsSurviveTheExitOfAHelper(t *testing.T) {
	all := []error{disk.ErrReserve, ErrNotStaged, ErrPauseLimit}
	for _, sent := range append(all, io.EOF) {
		received := ExitError{Code: ExitCode(fmt.Errorf("context: %w", sent)), Message: "reworded"}
		for _, other := range all {
			if errors.Is(received, other) != (other == sent) {
				t.Errorf("sent %q with code %d: errors.Is(%q) is %t", sent, received.Code, other, other != sent)
			}
		}
	}
}

func TestUnpackKeepsTheReserveError(t *testing.T) {
	root := t.TempDir()
	var archive bytes.Buffer
	if err := errors.Join(os.Mkdir(filepath.Join(root, "data"), 0o700), os.WriteFile(filepath.Join(root, "data", "file"), make([]byte, 4096), 0o600), Pack(root, &archive)); err != nil {
		t.Fatal(err)
	}
	for n := 0; n < archive.Len(); n += 500 {
		r := io.MultiReader(bytes.NewReader(archive.Bytes()[:n]), iotest.ErrReader(disk.ErrReserve))
		if err := Unpack(t.TempDir(), r); !errors.Is(err, disk.ErrReserve) {
			t.Errorf("after %d of %d bytes: %v", n, archive.Len(), err)
		}
	}
}
