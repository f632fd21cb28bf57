package docker

import (
	"context"
	_ "embed"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"
	"go.uber.org/goleak"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/ingress/proxy"
)

//go:embed testdata/server.go.txt
var serverSource []byte

// testBinaryDir is the directory of testBinary, or "" if no test has used it.
var testBinaryDir string

// testBinary is the server program, built once.
var testBinary = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "kontiki-docker-test")
	if err != nil {
		return "", err
	}
	testBinaryDir = dir
	if err := os.WriteFile(filepath.Join(dir, "main.go"), serverSource, 0o600); err != nil {
		return "", err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", "server", "main.go")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the test's server: %w: %s", err, out)
	}
	return filepath.Join(dir, "server"), nil
})

func TestMain(m *testing.M) {
	code := m.Run()
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = max(code, 1)
	}
	_ = os.RemoveAll(testBinaryDir)
	_ = os.RemoveAll(wholeBinaryDir)
	os.Exit(code)
}

// open returns an Engine on the real Docker engine, with a unique cluster ID. Its resources are removed after the test.
func open(t *testing.T, edit ...func(*engine.Config)) *Engine {
	t.Helper()
	cluster := fsm.NewID()
	cfg := engine.Config{ClusterID: cluster, NodeID: "n1", DataDir: t.TempDir(), Binary: ownBinary(t, cluster), Command: []string{"serve"},
		Check: []string{"check"}, Logger: slog.New(slog.DiscardHandler)}
	for _, f := range edit {
		f(&cfg)
	}
	e, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatalf("these tests need a Docker engine, which scripts/setup starts: %v", err)
	}
	e.Limits.Grace = 2 * time.Second
	t.Cleanup(func() { sweep(t, cfg.Host, cfg.ClusterID, e.Binary.Tag()) })
	t.Cleanup(func() {
		e.Builder.Wait()
		for _, project := range []string{"shop", "blog"} { // what builds of the test have left for others
			if err := e.Builder.DropCache(context.Background(), project); err != nil {
				t.Log(err)
			}
		}
		_ = e.Close()
	})
	return e
}

// ownBinary returns a copy of the server binary with mark appended, so that its image is unique to the test.
func ownBinary(t *testing.T, mark string) string {
	t.Helper()
	testtier.Slow(t)
	bin, err := testBinary()
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(bin)
	if err != nil {
		t.Fatal(err)
	}
	own := filepath.Join(t.TempDir(), "kontiki")
	if err := os.WriteFile(own, append(b, mark...), 0o700); err != nil {
		t.Fatal(err)
	}
	return own
}

// sweep removes the resources of a test's cluster from the real engine.
func sweep(t *testing.T, host, cluster, tag string) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	e, err := Open(ctx, engine.Config{Host: host, ClusterID: cluster, NodeID: "n1", Leave: true})
	if err != nil {
		t.Error(err)
		return
	}
	defer e.Close()
	api := e.API
	ours := daemon.Labelled(map[string]string{daemon.LabelCluster: cluster})
	found, err := api.ContainerList(ctx, container.ListOptions{All: true, Filters: ours})
	if err != nil {
		t.Error(err)
	}
	for _, c := range found {
		if err := api.ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true, RemoveVolumes: true}); err != nil && !cerrdefs.IsNotFound(err) {
			t.Error(err)
		}
	}
	volumes, err := api.VolumeList(ctx, volume.ListOptions{Filters: ours})
	if err != nil {
		t.Error(err)
	}
	for _, v := range volumes.Volumes {
		if err := api.VolumeRemove(ctx, v.Name, true); err != nil {
			t.Error(err)
		}
	}
	tags := []string{tag}
	images, err := e.ListImages(ctx, image.ListOptions{})
	if err != nil {
		t.Error(err)
	}
	for _, img := range images {
		for _, name := range img.RepoTags {
			if e.OwnsTag(name) {
				tags = append(tags, name)
			}
		}
		if strings.HasPrefix(img.Labels[labelBuild], cluster) {
			tags = append(tags, img.ID)
		}
	}
	for _, name := range tags {
		eventually(t, "the image "+name+" is removed", func() bool {
			_, err := api.ImageRemove(ctx, name, image.RemoveOptions{Force: true, PruneChildren: true})
			if err == nil || cerrdefs.IsNotFound(err) {
				return true
			}
			if !strings.Contains(err.Error(), "content digest") { // another test has just removed it from the containerd store
				t.Fatal(err)
			}
			return false
		})
	}
}

// release writes a release with one page that contains its ID.
func (e *Engine) release(t *testing.T, project, id string) {
	t.Helper()
	dir := filepath.Join(e.Config.DataDir, "static", project, "releases", id)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte(id), 0o644); err != nil {
		t.Fatal(err)
	}
}

var health = fsm.DefaultSpec().Health

func (e *Engine) ensure(t *testing.T, project string) string {
	t.Helper()
	endpoint, err := e.EnsureServer(t.Context(), project, health, toolbox.DiscardProgress)
	if err != nil {
		t.Fatal(err)
	}
	return endpoint
}

// servers inspects and returns the cluster's server containers.
func (e *Engine) servers(t *testing.T) []container.InspectResponse {
	t.Helper()
	infos, _, err := e.Servers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var out []container.InspectResponse
	for _, i := range infos {
		c, err := e.InspectContainer(t.Context(), i.Container)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, c)
	}
	return out
}

// only returns the server, and fails unless there is exactly one.
func (e *Engine) only(t *testing.T) container.InspectResponse {
	t.Helper()
	all := e.servers(t)
	if len(all) != 1 {
		t.Fatalf("there are %d servers, want 1", len(all))
	}
	return all[0]
}

// ask sends a request for the release through a proxy.
func (e *Engine) ask(project, deployment string) (*httptest.ResponseRecorder, error) {
	rec := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodGet, "/a//b%2Fc?x=1;y=%zz", nil)
	r.Host = "shop.example"
	r.Header.Set("X-Forwarded-For", "10.1.2.3")
	p := proxy.New(e, e.Config.Logger)
	defer p.Close()
	err := p.ServeRelease(rec, r, project, deployment)
	return rec, err
}

// eventually waits until the condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	deadline := time.After(2 * time.Minute)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-deadline:
			t.Fatalf("still not: %s", what)
		case <-tick.C:
		}
	}
}
