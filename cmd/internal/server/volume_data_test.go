package server

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"kontiki/cmd/internal/cli"
)

// When the reader confirms receipt, the packer reports the size and waits for the confirmation before exiting.
func TestPackedVolumesAreConfirmed(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "x"), []byte("kept"), 0o600); err != nil {
		t.Fatal(err)
	}
	in, confirm := io.Pipe()
	messages, problems := io.Pipe()
	var out bytes.Buffer
	ended := make(chan error, 1)
	go func() { ended <- packVolumes(&cli.App{In: in, Out: &out, Err: problems}, dir, true) }()
	var size int
	if _, err := fmt.Fscanln(messages, &size); err != nil || size == 0 || size != out.Len() {
		t.Errorf("it prints %d of %d bytes: %v", size, out.Len(), err)
	}
	select {
	case err := <-ended:
		t.Errorf("it exits before the reader has confirmed: %v", err)
	default:
	}
	if err := confirm.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if err := packVolumes(&cli.App{Out: &out}, dir, false); err != nil || out.Len() != 2*size {
		t.Errorf("without a confirmation it writes %d bytes: %v", out.Len()-size, err)
	}
}
