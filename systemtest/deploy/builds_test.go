package deploy

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
	"kontiki/testdata/canary"
)

// Building a directory produces the same image as docker build. This covers current Dockerfile syntax on any engine,
// links, empty directories, times, modes, build secrets and .dockerignore.
func TestSystemBuildMatchesDockerBuild(t *testing.T) {
	c := oneNode.Use(t, "docs")
	dir, token := t.TempDir(), canary.New("token")
	program, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"Dockerfile": `# syntax=docker/dockerfile:1
FROM --platform=$BUILDPLATFORM scratch AS made
COPY --chmod=755 app /app
RUN --mount=type=cache,target=/cache --mount=type=secret,id=TOKEN ["/app", "cat", "/run/secrets/TOKEN"]
SHELL ["/app", "write", "/made"]
RUN <<EOF
made by $TARGETARCH
EOF
FROM scratch
COPY . /srv/
COPY --from=made /made /made
COPY app /app
COPY data/ /data/
EXPOSE 8080
ENTRYPOINT ["/app"]
`, ".dockerignore": "*\n!app\n!data\n!index.html\n!latest\n", "index.html": "hello", "node_modules/mime/cli.js": "x", "app": string(program)} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755), os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	when := time.Date(2021, 2, 3, 4, 5, 6, 0, time.UTC)
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "data"), 0o755), os.Symlink("../mime/cli.js", filepath.Join(dir, "node_modules", "mime.js")),
		os.Symlink("index.html", filepath.Join(dir, "latest")), os.Chmod(filepath.Join(dir, "app"), 0o755), os.Chtimes(filepath.Join(dir, "index.html"), when, when)); err != nil {
		t.Fatal(err)
	}
	link, err := os.Lstat(filepath.Join(dir, "latest"))
	if err != nil {
		t.Fatal(err)
	}
	out := c.CLI(t, c.Nodes[0], "deploy", dir, "--project", "docs", "--yes", "--env", "TOKEN="+token)
	logs := c.CLI(t, c.Nodes[0], "logs", "docs")
	if found := canary.In("what is said", []byte(out+logs), token); len(found) > 0 || !strings.Contains(logs, "RUN --mount=type=cache") {
		t.Errorf("%q: %s", found, logs)
	}
	for path, want := range map[string]string{"/stat?path=/srv/index.html": "-rw------- 2021 ", "/stat?path=/srv/latest": "Lrwxrwxrwx " + link.ModTime().UTC().Format("2006") + " index.html",
		"/read?path=/made": "made by "} {
		if got, err := harness.Get(c.Nodes[0], harness.Host("docs"), path); err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("%s is %q, %v", path, got, err)
		}
	}
	if got, err := harness.Get(c.Nodes[0], harness.Host("docs"), "/stat?path=/data"); err != nil || !strings.HasPrefix(got, "drwx") {
		t.Errorf("the empty folder is %q, %v", got, err)
	}
	for _, path := range []string{"/srv/Dockerfile", "/srv/.dockerignore", "/srv/node_modules"} {
		if got, err := harness.Get(c.Nodes[0], harness.Host("docs"), "/stat?path="+path); err == nil {
			t.Errorf("%s is in the image: %q", path, got)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPPY app /app\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	refused, err := c.Nodes[0].Command(t, "deploy", dir, "--project", "docs", "--yes", "--server", "http://127.0.0.1:1").CombinedOutput() // refused before any request
	if err == nil || !strings.Contains(string(refused), "Dockerfile:2: ") {
		t.Errorf("a Dockerfile that makes no sense: %v: %s", err, refused)
	}
}
