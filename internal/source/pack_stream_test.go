package source

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"kontiki/errs"
)

// An archive that is packed from a stream can be read like any other.
func TestStreamedArchiveIsReadable(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "a.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	p := NewPacker(f, "site")
	for name, text := range map[string]string{"index.html": "<p>hello", "ü/ö \"%22.txt": strings.Repeat("x", 100_000), "run": "#!/bin/sh\n", "empty": ""} {
		if err := p.Add(name, saved, strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	err = Walk(t.Context(), f, Zip, DefaultLimits, func(e Entry, r io.Reader) error {
		b, err := io.ReadAll(r)
		found[e.Name] = e.Mode.String()
		if !e.Time.Equal(saved) || len(b) == 0 != (e.Name == "empty") || e.Later.Level != 0 {
			t.Errorf("%+v with %d bytes", e, len(b))
		}
		return err
	})
	if err != nil || len(found) != 4 || found["run"] != "-rwxr-xr-x" || found["index.html"] != "-rw-r--r--" {
		t.Errorf("%v %v", found, err)
	}
}

func TestSourcesThatCannotBeStreamed(t *testing.T) {
	broken := errors.New("gone")
	for _, name := range []string{"", "/a", "../a", "a//b", `a\b`, "a\x00", "there", "there/below"} {
		p := NewPacker(io.Discard, "site")
		if err := p.Add("there", saved, strings.NewReader("")); err != nil {
			t.Fatal(err)
		}
		if err := p.Add(name, saved, strings.NewReader("")); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%q: %v", name, err)
		}
	}
	if err := NewPacker(io.Discard, "site").Add("a", saved, iotest.ErrReader(broken)); !errors.Is(err, broken) {
		t.Errorf("a content that breaks off: %v", err)
	}
	if err := NewPacker(io.Discard, "site").Close(); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("an empty folder: %v", err)
	}
	p := NewPacker(io.Discard, "site")
	p.bytes = DefaultLimits.Bytes - 1
	if err := p.Add("a", saved, strings.NewReader("xx")); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("too much: %v", err)
	}
}
