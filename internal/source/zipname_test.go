package source

import (
	"archive/zip"
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
)

// These are zip files as created by PowerShell 5 and Windows Explorer.
func TestZipsOfWindows(t *testing.T) {
	change := func(h *zip.FileHeader) {
		h.CreatorVersion, h.NonUTF8 = 20, true
		h.Name = strings.NewReplacer("/", `\`, "ü", "\x81", "ö", "\x94", "ß", "\xe1").Replace(h.Name)
	}
	m := mustBuild(t, asFile(t, zipOf(t, change, item{name: "site/index.html", body: "x"}, item{name: "site/größe/über.txt", body: "x"})), Zip)
	if diff := cmp.Diff([]string{"größe/über.txt", "index.html"}, names(m.Files)); diff != "" {
		t.Error(diff)
	}
}

func TestNamesThatDifferInCase(t *testing.T) {
	items := []item{{name: "index.html", body: "x"}, {name: "Über.html", body: "1"}, {name: "über.html", body: "2"}}
	fromWindows := func(h *zip.FileHeader) { h.CreatorVersion, h.ExternalAttrs = 20, archived }
	for name, c := range map[string]struct {
		change func(*zip.FileHeader)
		says   string
	}{
		"Linux":             {nil, ""},
		"Java":              {func(h *zip.FileHeader) { h.CreatorVersion, h.ExternalAttrs = 20, 0 }, ""},
		"a disk of Windows": {fromWindows, "the same file on Windows"},
	} {
		archive := asFile(t, zipOf(t, c.change, items...))
		m, err := Build(t.Context(), archive, Zip, DefaultLimits, "")
		if c.says == "" && (err != nil || len(m.Files) != 3) || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %d files, %v", name, len(m.Files), err)
		}
		if err := Walk(t.Context(), archive, Zip, Limits{Files: 9, Bytes: 99, Known: true}, ignoreEntry); err != nil {
			t.Errorf("%s, taken before: %v", name, err)
		}
	}
}

// A zip in which two entries share the same bytes is rejected, but can still be read if it was accepted earlier.
func TestZipEntriesThatOverlap(t *testing.T) {
	b := zipOf(t, nil, item{name: "index.html", body: "x"}, item{name: "second.txt", body: "x"})
	second := bytes.LastIndex(b, []byte("PK\x01\x02"))
	copy(b[second+42:second+46], []byte{0, 0, 0, 0}) // the entry's local header offset
	archive := asFile(t, b)
	err := Walk(t.Context(), archive, Zip, DefaultLimits, ignoreEntry)
	if errs.CodeOf(err) != errs.InvalidArchive || !strings.Contains(err.Error(), `overlaps with the entry "index.html"`) {
		t.Error(err)
	}
	if err := Walk(t.Context(), archive, Zip, Limits{Files: 9, Bytes: 99, Known: true}, ignoreEntry); err != nil {
		t.Errorf("taken before: %v", err)
	}
}
