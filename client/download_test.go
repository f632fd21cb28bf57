package client

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestEveryTruncationOfADownloadIsAnError(t *testing.T) {
	const file, end = "a file that contains END itself", "END?"
	for n := range len(file+end) + 1 {
		for _, from := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.DataErrReader} {
			got, err := io.ReadAll(terminated{bufio.NewReaderSize(from(strings.NewReader((file + end)[:n])), 16), end})
			if complete := n == len(file+end); (err == nil) != complete || complete && string(got) != file {
				t.Errorf("after %d bytes: %q, %v", n, got, err)
			}
		}
	}
}
