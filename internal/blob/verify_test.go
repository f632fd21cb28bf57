package blob

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kontiki/errs"
)

// A rate-limited read detects a corrupt blob. The blob is replaced only once an intact copy has arrived from another
// node.
func TestRefetch(t *testing.T) {
	here, there := openStore(t), openStore(t)
	content := strings.Repeat("x", 3*copySize)
	ref, err := here.Put(t.Context(), strings.NewReader(content), 0)
	if err != nil {
		t.Fatal(err)
	}
	path, err := here.path(ref.Digest)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Repeat("y", len(content))), 0o600); err != nil {
		t.Fatal(err)
	}
	read := 0
	pace := func(_ context.Context, n int) error { read += n; return nil }
	if err := here.Verify(t.Context(), ref.Digest, pace); errs.CodeOf(err) != errs.Digest || read != len(content) {
		t.Errorf("%v after %d bytes", err, read)
	}
	stop := errors.New("enough")
	if err := here.Verify(t.Context(), ref.Digest, func(context.Context, int) error { return stop }); !errors.Is(err, stop) || errs.CodeOf(err) == errs.Digest {
		t.Errorf("one that was broken off: %v", err)
	}
	server := httptest.NewServer(Handler(there))
	defer server.Close()
	if err := here.Refetch(t.Context(), server.Client(), server.URL, ref.Digest); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("from a node without it: %v", err)
	}
	if _, err := here.Stat(ref.Digest); err != nil {
		t.Errorf("it is gone: %v", err)
	}
	if _, err := there.Put(t.Context(), strings.NewReader(content), 0); err != nil {
		t.Fatal(err)
	}
	if err := here.Refetch(t.Context(), server.Client(), server.URL, ref.Digest); err != nil {
		t.Fatal(err)
	}
	if err := here.Verify(t.Context(), ref.Digest, nil); err != nil {
		t.Error(err)
	}
}

func TestIOErrorsAreDamage(t *testing.T) {
	s := openStore(t)
	bad, good := mustPut(t, s, "bad"), mustPut(t, s, "good")
	for errno, want := range map[syscall.Errno]bool{syscall.EIO: true, syscall.EBADMSG: true, syscall.EMFILE: false} {
		if err := s.Verify(t.Context(), bad.Digest, func(context.Context, int) error { return errno }); (errs.CodeOf(err) == errs.Digest) != want {
			t.Errorf("Verify with %v: %v", errno, err)
		}
		refs, unreadable, err := s.list(func(digest string) (Ref, error) {
			if digest == bad.Digest {
				return Ref{}, absent(errno, digest)
			}
			return s.Stat(digest)
		})
		if (err == nil) != want || want && (!slices.Equal(refs, []Ref{good}) || !slices.Equal(unreadable, []string{bad.Digest})) {
			t.Errorf("list with %v: %v, unreadable %v: %v", errno, refs, unreadable, err)
		}
	}
}
