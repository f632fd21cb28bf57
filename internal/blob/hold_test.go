package blob

import (
	"io"
	"testing"

	"kontiki/errs"
)

func TestHeldBlobsOutliveTheirRemoval(t *testing.T) {
	s := openStore(t)
	ref, other := mustPut(t, s, "held"), mustPut(t, s, "not held")
	h, err := s.Hold()
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Add(ref.Digest); err != nil {
		t.Fatal(err)
	}
	if err := h.Add(digestOf("never there")); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("a blob that is not there: %v", err)
	}
	for _, r := range []Ref{ref, other} {
		if err := s.Remove(r.Digest); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Stat(ref.Digest); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("the store still has it: %v", err)
	}
	if _, err := h.Get(other.Digest); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("one that is not held: %v", err)
	}
	f, err := h.Get(ref.Digest)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(f)
	if err != nil || string(content) != "held" || f.Close() != nil {
		t.Errorf("it is %q: %v", content, err)
	}
	if err := h.Release(); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Get(ref.Digest); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("after its release: %v", err)
	}
}
