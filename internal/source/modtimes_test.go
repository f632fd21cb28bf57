package source

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/errs"
)

var (
	saved = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	made  = saved.Add(time.Hour)
)

// A file keeps its modification time from the directory to the release.
func TestAReleaseHasTheTimesOfTheFolder(t *testing.T) {
	dir := folder(t, "index.html", "a/old.css")
	for name, when := range map[string]time.Time{"index.html": saved, "a/old.css": time.Unix(0, 0)} {
		if err := os.Chtimes(filepath.Join(dir, name), when, when); err != nil {
			t.Fatal(err)
		}
	}
	var packed, again bytes.Buffer
	for _, to := range []*bytes.Buffer{&packed, &again} {
		if _, err := Pack(t.Context(), dir, "", to); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(packed.Bytes(), again.Bytes()) {
		t.Error("the same folder gives other bytes")
	}
	file := asFile(t, packed.Bytes())
	m := mustBuild(t, file, TarGzip)
	if old, index := m.Files[0], m.Files[1]; !index.ModTime().Equal(saved) || !old.ModTime().IsZero() {
		t.Errorf("the manifest has %s and, of 1970, %s", index.ModTime(), old.ModTime())
	}
	release := filepath.Join(t.TempDir(), "r")
	if err := Extract(t.Context(), file, TarGzip, m, release); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(release, "index.html")); err != nil || !info.ModTime().Equal(saved) {
		t.Errorf("the release has %v, %v", info, err)
	}
}

func TestUnchangedFilesKeepTheirModTime(t *testing.T) {
	at := func(hours int) int64 { return saved.Add(time.Duration(hours) * time.Hour).Unix() }
	before := Manifest{Kind: KindStatic, Files: []File{{Path: "changed", SHA256: "a", Time: at(-5)}, {Path: "older", SHA256: "a", Time: at(-5)},
		{Path: "same", SHA256: "a", Time: at(-5)}, {Path: "unknown", SHA256: "a"}}}
	now := Manifest{Kind: KindStatic, Files: []File{{Path: "changed", SHA256: "b", Time: at(-1)}, {Path: "fast", SHA256: "a", Time: at(9)},
		{Path: "none", SHA256: "a"}, {Path: "older", SHA256: "b", Time: at(-5)}, {Path: "same", SHA256: "a", Time: at(-1)}, {Path: "unknown", SHA256: "a", Time: at(-1)}}}
	got := now.After(before, made)
	for i, want := range []int64{at(-1), made.Unix(), made.Unix(), made.Unix(), at(-5), at(-1)} {
		if f := got.Files[i]; f.Time != want {
			t.Errorf("%s has %s, want %s", f.Path, f.ModTime(), time.Unix(want, 0))
		}
	}
	fresh := got.timed(func(File) int64 { return at(3) }) // another checkout
	if !fresh.After(got, made.Add(24*time.Hour)).Equal(got) {
		t.Error("a version in which nothing has changed has another manifest")
	}
	if now.Files[0].Time != at(-1) {
		t.Error("the manifest itself was changed")
	}
	last := got // deployments created within one second, or on nodes with different clocks
	for i, sum := range []string{"c", "d", "e"} {
		next := Manifest{Kind: KindStatic, Files: []File{{Path: "changed", SHA256: sum, Time: at(-5)}}}.After(last, made.Add(-time.Duration(i)*time.Second))
		if was := last.Files[0].Time; next.Files[0].Time <= was {
			t.Errorf("%s has the time %d after %d", sum, next.Files[0].Time, was)
		}
		last = next
	}
}

// Nodes that run earlier versions get a manifest in the format that they write themselves.
func TestAManifestWithoutTimesHasItsEarlierForm(t *testing.T) {
	m := mustBuild(t, asFile(t, tarOf(t, item{name: "index.html", body: "x"})), Tar).After(Manifest{}, made)
	const earlier = `{"root":"","kind":"static","files":[{"path":"index.html","size":1,"mode":420,"sha256":"2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"}]}`
	if got := string(m.WithoutModTimes().Encode()); got != earlier {
		t.Errorf("it is %s", got)
	}
	if back, err := DecodeManifest(m.Encode()); err != nil || !back.Equal(m) || back.Files[0].Time != made.Unix() {
		t.Errorf("%+v, %v", back, err)
	}
	m.Files[0].Time = -1
	if _, err := DecodeManifest(m.Encode()); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a time before 1970: %v", err)
	}
}
