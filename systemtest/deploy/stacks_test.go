package deploy

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// fakeGo replaces the go command. It accepts only the expected command lines, and "compiles" the test application.
const fakeGo = `#!/bin/sh
case "$*" in
"mod download") echo "downloading modules" ;;
"build -trimpath -o bin/ .") mkdir bin && cp /server bin/hello && echo "compiled for $EDITION" > edition.txt ;;
*) echo "unexpected command: go $*"; exit 2 ;;
esac
`

// A Go module without a Dockerfile is detected, built with a generated Dockerfile and served. The build sees the project's
// variables but not its .env file. TestStacksDeployWithoutADockerfile builds with real toolchains.
func TestSystemGeneratedBuild(t *testing.T) {
	c := oneNode.Use(t, "hello")
	dir := t.TempDir()
	image := importFakeGo(t, "kontiki-systemtest/golang:"+strings.ToLower(c.ID))
	harness.ChangeFiles(t, dir, map[string]string{"go.mod": "module example.org/hello\n\ngo 1.24\n", "main.go": "package main\n", ".env": "A=b\n",
		"kontiki.yaml": "build: {image: '" + image + "', runtime_image: '" + image + "'}\n"})

	out := c.AsDeveloper(t, "deploy", dir, "--project", "hello", "--yes", "--env", "VERSION=v1", "--env", "EDITION=everyone")
	harness.WantText(t, out, "detected Go", "Deployed #1")
	c.AwaitServing(t, harness.Host("hello"), "/", "v1")
	c.AwaitServing(t, harness.Host("hello"), "/read?path=/app/edition.txt", "compiled for everyone\n")
	if got, err := harness.Get(c.Nodes[0], harness.Host("hello"), "/read?path=/app/.env"); err == nil {
		t.Errorf("the image has the .env file: %q", got)
	}
	harness.WantText(t, c.AsDeveloper(t, "logs", "hello"), "downloading modules")
}

// importFakeGo creates a base image with fakeGo and the programs that a generated Dockerfile runs, and returns its tag.
func importFakeGo(t *testing.T, tag string) string {
	t.Helper()
	server, err := os.ReadFile(dockertest.App(t))
	files := harness.ProgramFiles(t, "sh", "chown", "cp", "find", "mkdir")
	files["server"], files["bin/go"] = server, []byte(fakeGo)
	files["etc/passwd"], files["etc/group"] = []byte("root:x:0:0::/:/bin/sh\n"), []byte("root:x:0:\n")
	files["etc/ssl/certs/ca-certificates.crt"], files["usr/share/zoneinfo/UTC"] = nil, nil
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, content := range files {
		header := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))})
		_, body := w.Write(content)
		err = errors.Join(err, header, body)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "docker", "import", "--change", "ENV PATH=/bin", "-", tag)
	cmd.Stdin = &archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("docker import: %v\n%s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "--force", tag).Run() }) // best effort
	return tag
}
