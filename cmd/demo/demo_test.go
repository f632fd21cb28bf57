package demo_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine/docker/dockertest"
)

// asKontiki makes the test binary act as kontiki, because the demo re-executes its own binary.
const asKontiki = "DEMO_TEST_AS_KONTIKI"

func TestMain(m *testing.M) {
	if os.Getenv(asKontiki) != "" {
		os.Exit(cmd.Main())
	}
	os.Exit(m.Run())
}

var (
	siteProgress = []string{"3 voting nodes", "killing the leader", "the site is live on all nodes", "is live; restarting", "serves the second version"}
	siteResults  = []string{"copying_files", " 0 failed", "903 of 903 files correct"}
)

// The demo runs as it does for users, with a statically linked release build.
func TestSystemDemo(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	t.Setenv("TMPDIR", t.TempDir())
	run := exec.CommandContext(t.Context(), program(t), "demo", "--compose", composeExample(t))
	var out, said bytes.Buffer
	run.Stdout, run.Stderr = &out, &said
	if err := run.Run(); err != nil {
		t.Fatalf("%v\n%s\n%s", err, &said, &out)
	}
	if dir := socketDir.FindStringSubmatch(said.String()); dir == nil {
		t.Error("the output does not name PostgreSQL's directory")
	} else if _, err := os.Stat(dir[1]); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s is left behind: %v", dir[1], err)
	}
	want(t, said.String(), append(siteProgress, "adding node n4", "4 voting nodes", "uploaded a folder with a Dockerfile",
		"#1 of project galley runs on node n4 and is reachable through each of 4 nodes", "#2 of project ferry runs", "rolling ferry back to deployment #1",
		"#3 of project ferry runs", "https://shop.example.org is served by all 4 nodes", "removed the demo's containers")...)
	want(t, said.String(), `counter responds through each of 4 nodes: "Welcome, visitor `, "the store service kept running")
	if strings.Contains(said.String(), "entered ") {
		t.Errorf("it prints every phase:\n%s", &said)
	}
	want(t, said.String(), "started PostgreSQL", "the mirror matches the cluster: SELECT", "2 | active | 100 | active")
	want(t, out.String(), append(siteResults, "PostgreSQL shows the same deployment phases as the cluster", "equal on all 4 nodes", "from #3, a rollback to #1")...)
	wantNothingLeft(t)
	id := clusterID.FindStringSubmatch(said.String())
	if id == nil {
		t.Fatalf("no cluster is told of:\n%s", &said)
	}
	engine := os.Getenv("DOCKER_HOST")
	if kept := dockertest.Containers(t, engine, "kontiki.cluster="+id[1]); len(kept) > 0 {
		t.Errorf("containers are left: %v", kept)
	}
	if kept := dockertest.Images(t, engine, id[1]); len(kept) > 0 {
		t.Errorf("images are left: %v", kept)
	}
}

var socketDir = regexp.MustCompile(`socket in (\S+)\) to mirror`)

var clusterID = regexp.MustCompile(`cluster ([0-9A-Z]{26}): 3 voting`)

// program builds kontiki as make does, and the test CA next to it.
func program(t *testing.T) string {
	t.Helper()
	testtier.Slow(t)
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", dir+"/", "kontiki/cmd/kontiki", "github.com/letsencrypt/pebble/v2/cmd/pebble")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build kontiki: %v\n%s", err, out)
	}
	return filepath.Join(dir, "kontiki")
}

// composeExample returns a copy of the example application with its program built.
func composeExample(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.CopyFS(dir, os.DirFS("../../examples/compose")), os.RemoveAll(filepath.Join(dir, "counter"))); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "counter"), "kontiki/examples/compose")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the example: %v\n%s", err, out)
	}
	return dir
}

func want(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not in:\n%s", part, text)
		}
	}
}

// demo runs the command in this process.
func demo(ctx context.Context, out, said io.Writer, flags ...string) int {
	return cmd.Execute(ctx, append([]string{"demo"}, flags...), cli.Env{In: strings.NewReader(""), Out: out, Err: said, Getenv: func(string) string { return "" }})
}

func TestDemoWithoutDockerAndPostgres(t *testing.T) {
	testtier.Slow(t)
	t.Setenv(asKontiki, "1")
	t.Setenv("KONTIKI_PG_BIN", filepath.Join(t.TempDir(), "none"))
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "docker.sock"))
	var out, said bytes.Buffer
	if code := demo(t.Context(), &out, &said, "--json"); code != cli.ExitOK || said.Len() > 0 {
		t.Fatalf("exit code %d\n%s\n%s", code, &said, &out)
	}
	var found struct {
		Containers []fsm.Deployment
		Failed     []string
		Hashes     api.Hashes
		Requests   int
		Mirror     string
	}
	if err := json.Unmarshal(out.Bytes(), &found); err != nil {
		t.Fatal(err)
	}
	if len(found.Containers) > 0 || len(found.Failed) > 0 || !found.Hashes.Equal || len(found.Hashes.Hashes) != 3 || found.Requests < 300 || found.Mirror != "" {
		t.Errorf("%+v", found)
	}
	wantNothingLeft(t)
}

func TestTheDemoCleansUpWhenItIsInterrupted(t *testing.T) {
	testtier.Slow(t)
	t.Setenv(asKontiki, "1")
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out bytes.Buffer
	said := &cancelAt{word: "node n1 runs", cancel: cancel}
	if code := demo(ctx, &out, said); code != cli.ExitInterrupted {
		t.Errorf("exit code %d:\n%s%s", code, &said.text, &out)
	}
	wantNothingLeft(t)
}

// cancelAt cancels as soon as a word is written to it.
type cancelAt struct {
	text   bytes.Buffer
	word   string
	cancel func()
}

func (c *cancelAt) Write(p []byte) (int, error) {
	if strings.Contains(string(p), c.word) {
		c.cancel()
	}
	return c.text.Write(p)
}

// wantNothingLeft checks that a finished demo left no files or processes.
func wantNothingLeft(t *testing.T) {
	t.Helper()
	kept, err := filepath.Glob(filepath.Join(os.Getenv("TMPDIR"), "*"))
	if err != nil || len(kept) > 0 {
		t.Errorf("left behind: %v (%v)", kept, err)
	}
	processes, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range processes {
		line, err := os.ReadFile(file)
		if err == nil && bytes.Contains(line, []byte(os.Getenv("TMPDIR")+"/kontiki-demo-")) {
			t.Errorf("still running: %q", line)
		}
	}
}
