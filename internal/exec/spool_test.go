package exec

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"kontiki/internal/base/iofunc"
)

func TestADownloadIsCompleteAlthoughItsSpoolFails(t *testing.T) {
	want := strings.Repeat("0123456789", 10)
	const limit = 60
	for failAt := range len(want) {
		s, err := newSpool(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer s.file.Close()
		source := strings.NewReader(want)
		r, err := s.readAhead(io.TeeReader(iotest.OneByteReader(source), iofunc.Writer(func(b []byte) (int, error) {
			if source.Len() == failAt {
				s.dir += "/missing" // its free space cannot be checked
			}
			return len(b), nil
		})), limit)
		if unread := max(failAt, len(want)-limit); err != nil || source.Len() != unread {
			t.Fatalf("%d bytes are unread, want %d: %v", source.Len(), unread, err)
		}
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, []byte(want)) {
			t.Errorf("got %q, %v", got, err)
		}
	}
}

func TestATruncatedDownloadFails(t *testing.T) {
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer s.file.Close()
	if _, err := s.readAhead(io.MultiReader(strings.NewReader("part"), iotest.ErrReader(io.ErrUnexpectedEOF)), 100); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}
