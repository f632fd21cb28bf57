package static

import (
	"archive/tar"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kontiki/internal/base/fault"
	"kontiki/internal/source"
)

// install extracts or repairs a release from an archive, as the agent does.
func install(t *testing.T, s *Sites, project, deployment string, content files) error {
	t.Helper()
	archive, err := os.Create(filepath.Join(t.TempDir(), "site.tar"))
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	w := tar.NewWriter(archive)
	for name, body := range content {
		err = errors.Join(err, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(body)), Mode: 0o644}))
		_, failed := w.Write([]byte(body))
		err = errors.Join(err, failed)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return s.RepairRelease(t.Context(), project, deployment, content.manifest(), func(dst string) error {
		return source.Extract(t.Context(), archive, source.Tar, content.manifest(), dst, s.Reusable(project, deployment)...)
	})
}

// withSharedStyle returns a release in which only index.html is specific to the deployment.
func withSharedStyle(deployment string) files {
	return files{"index.html": "index of " + deployment, "a/b.css": "style"}
}

func installAll(t *testing.T, s *Sites, project string, deployments ...string) {
	t.Helper()
	for _, d := range deployments {
		if err := install(t, s, project, d, withSharedStyle(d)); err != nil {
			t.Fatal(err)
		}
	}
}

func wantIntact(t *testing.T, s *Sites, deployments ...string) {
	t.Helper()
	for _, d := range deployments {
		if err := source.VerifyTree(filepath.Join(s.releases("shop"), d), withSharedStyle(d).manifest(), true); err != nil {
			t.Errorf("release %s: %v", d, err)
		}
	}
}

func sameFile(t *testing.T, a, b string) bool {
	t.Helper()
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	return os.SameFile(first, second)
}

func TestReleasesShareOnlyIntactFilesOfTheirProject(t *testing.T) {
	s := openSites(t, t.TempDir())
	style := func(project, d string) string { return filepath.Join(s.releases(project), d, "a/b.css") }
	installAll(t, s, "shop", "1", "2")
	installAll(t, s, "blog", "1")
	if !sameFile(t, style("shop", "1"), style("shop", "2")) || sameFile(t, style("shop", "1"), style("blog", "1")) {
		t.Error("an unchanged file must be shared within its project, and only there")
	}
	if err := s.RemoveRelease(t.Context(), "shop", "1"); err != nil {
		t.Fatal(err)
	}
	wantIntact(t, s, "2")
	if err := os.WriteFile(style("shop", "2"), []byte("STYLE"), 0o644); err != nil {
		t.Fatal(err)
	}
	installAll(t, s, "shop", "3")
	wantIntact(t, s, "3")
}

func TestDamagedSharedFileIsRepairedInAllReleases(t *testing.T) {
	data := t.TempDir()
	s := openSites(t, data)
	file := func(d, name string) string { return filepath.Join(s.releases("shop"), d, name) }
	installAll(t, s, "shop", "1", "2", "3")
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"static.shared.before", "static.shared.after"} {
		// The link to another release's page is damage too, but that release is intact.
		if err := errors.Join(os.WriteFile(file("3", "a/b.css"), []byte("STYLE"), 0o644), os.Remove(file("3", "index.html")),
			os.Link(file("1", "index.html"), file("3", "index.html")), fault.Arm(point+"=error", t.TempDir())); err != nil {
			t.Fatal(err)
		}
		if err := install(t, s, "shop", "3", withSharedStyle("3")); !errors.Is(err, fault.ErrInjected) {
			t.Fatalf("%s did not fire: %v", point, err)
		}
		installAll(t, s, "shop", "3")
		wantIntact(t, s, "1", "2", "3")
		if !sameFile(t, file("1", "a/b.css"), file("3", "a/b.css")) {
			t.Errorf("%s: the repaired file is not shared", point)
		}
		wantTidy(t, data)
	}
}
