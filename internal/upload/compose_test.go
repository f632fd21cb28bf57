package upload

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/config/compose"
	"kontiki/internal/source"
)

func folderOf(t *testing.T, files map[string]string) string {
	t.Helper()
	tree, dir := fstest.MapFS{}, t.TempDir()
	for name, content := range files {
		tree[name] = &fstest.MapFile{Data: []byte(content)}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestComposeUploadHasWhatTheNodeNeedsAndNoSecrets(t *testing.T) {
	c := Content{Path: folderOf(t, map[string]string{
		"compose.yaml": `
services:
  web:
    build: app
    env_file: web.env
    secrets: [token]
    volumes: [./data:/data, "./public:/public:ro", "./local.conf:/local.conf:ro"]
  dev: {image: dev, profiles: [dev], env_file: other.conf}
secrets: {token: {file: token.txt}}`,
		".gitignore": "/data\ndist\nnode_modules\npublic\n*.conf\n!kept.conf\n.env\n", ".git/config": "x", ".kontikiignore": "notes.txt",
		".env": "A=1", "web.env": "B=2", "token.txt": "t0ken", "notes.txt": "x", "README.md": "x",
		"local.conf": "x", "other.conf": "x", "kept.conf": "x", "data/db": "x", "public/index.html": "x",
		"app/Dockerfile": "FROM scratch", "app/.dockerignore": "node_modules", "app/dist/main": "x", "app/node_modules/a": "x",
	})}
	var spec api.Spec
	if err := c.ScanFolder("shop", &spec); err != nil {
		t.Fatal(err)
	}
	sealed := map[string]string{compose.FileVariable(".env"): "A=1", compose.FileVariable("web.env"): "B=2", compose.FileVariable("token.txt"): "t0ken"}
	if diff := cmp.Diff(api.Spec{Env: sealed, Compose: &fsm.ComposeOptions{}}, spec); diff != "" {
		t.Errorf("spec (-want +got):\n%s", diff)
	}
	archive, done, err := c.Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	var packed []string
	err = source.Walk(t.Context(), archive, source.TarGzip, source.DefaultLimits, func(e source.Entry, _ io.Reader) error {
		if !e.Dir {
			packed = append(packed, strings.TrimPrefix(e.Name, "app/"))
		}
		return nil
	})
	want := []string{".gitignore", "README.md", "app/.dockerignore", "app/Dockerfile", "app/dist/main", "compose.yaml", "kept.conf", "local.conf", "public/index.html"}
	if err != nil || !slices.Equal(packed, want) || c.Files != len(want) {
		t.Errorf("packed %q (counted %d), %v; want %q", packed, c.Files, err, want)
	}

	// The node gets the same services from the archive and the variables.
	survey, err := source.SurveyArchive(t.Context(), archive, source.TarGzip, source.DefaultLimits)
	if err != nil {
		t.Fatal(err)
	}
	tree, err := survey.Unpack(t.Context(), archive, source.TarGzip, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	app, err := compose.Load(tree, compose.Options{ComposeOptions: *spec.Compose, Project: "shop", Variables: spec.Env})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(c.App.Services, app.Services); diff != "" {
		t.Errorf("services (-client +node):\n%s", diff)
	}
}

func TestADockerfileOrASiteWinsOverAComposeFile(t *testing.T) {
	for name, kind := range map[string]fsm.ArtifactKind{"Dockerfile": fsm.ArtifactImage, "index.html": fsm.ArtifactStatic} {
		c := Content{Path: folderOf(t, map[string]string{name: "FROM scratch\nEXPOSE 80\nCMD /shop", "docker-compose.yml": "services: {web: {image: nginx}}"})}
		var spec api.Spec
		if err := c.ScanFolder("shop", &spec); err != nil || c.Kind != kind || spec.Compose != nil || len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "-f docker-compose.yml") {
			t.Errorf("%s: %v, kind %s, warnings %q", name, err, c.Kind, c.Warnings)
		}
	}
}
