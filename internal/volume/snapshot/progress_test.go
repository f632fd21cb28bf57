package snapshot

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A backup times out without progress, so reading data that is already stored must count as progress.
func TestReadingUnchangedDataReportsProgress(t *testing.T) {
	const blocks = 8 * readBlocks
	root, dir, data := t.TempDir(), t.TempDir(), make([]byte, blocks*blockSize)
	rand.Read(data)
	create := func(previous string) (result Result, output []byte, verified int) {
		store, err := Open(dir) // as after a restart, when no pack has been verified
		if err := errors.Join(err, os.MkdirAll(filepath.Join(root, "data"), 0o700), os.WriteFile(filepath.Join(root, "data", "file"), data, 0o600)); err != nil {
			t.Fatal(err)
		}
		store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
		stdin, in := io.Pipe()
		out, stdout := io.Pipe()
		defer in.Close()
		defer out.Close()
		go func() {
			d := newDecoder(stdin)
			s, err := newScanner(root, d, bufio.NewWriter(stdout))
			if err == nil {
				s.progressInterval = 0
				err = s.run(d)
			}
			stdout.CloseWithError(err)
		}()
		var sent bytes.Buffer
		b := store.NewBuilder(Key{}, previous)
		b.Progress = func() { verified++ }
		result, err = b.Create(t.Context(), in, io.TeeReader(out, &sent), func(during func() error) (time.Duration, error) { return 0, during() })
		if err != nil {
			t.Fatal(err)
		}
		return result, sent.Bytes(), verified
	}
	first, _, _ := create("")
	second, output, verified := create(first.Root)
	reports := len(output) - len(bytes.TrimLeft(output, string(recordProgress)))
	if reports < blocks || verified != 1 || second.Size != int64(len(data)) {
		t.Errorf("%d reports for %d blocks, %d for one pack, and a snapshot of %d bytes", reports, blocks, verified, second.Size)
	}
}
