package dockertest

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/testtier"
)

//go:embed testdata/app.go.txt
var appSource string

// AppPort is the port that the App program listens on, unless PORT is set.
const AppPort = 8080

// App returns the path of a static program that serves HTTP and behaves as its arguments say; see testdata/app.go.txt.
func App(t testing.TB) string {
	t.Helper()
	testtier.Slow(t)
	path, err := app()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var app = sync.OnceValues(func() (string, error) { return compile(appSource) })

// compile builds a static program and caches it by the digest of its source, so that test processes share it.
func compile(source string) (string, error) {
	sum := sha256.Sum256([]byte(source))
	dir := filepath.Join(os.TempDir(), "kontiki-dockertest-"+hex.EncodeToString(sum[:8]))
	program := filepath.Join(dir, "app")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	own, err := os.MkdirTemp(dir, "build")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(own)
	if err := os.WriteFile(filepath.Join(own, "main.go"), []byte(source), 0o600); err != nil {
		return "", err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", "app", "main.go")
	cmd.Dir, cmd.Env = own, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the test's application: %w: %s", err, out)
	}
	return program, os.Rename(filepath.Join(own, "app"), program)
}

// Image describes a single-layer image with a program at /app.
type Image struct {
	Tag          string   // "" for an untagged image
	Program      string   // path; "" for the App program
	Entrypoint   []string // nil for /app
	Cmd          []string
	Env          []string
	Ports        []string // such as 8080/tcp
	Volumes      []string // paths of anonymous volumes
	Check        []string // health check, such as CMD, /app, check
	Every        time.Duration
	Labels       map[string]string
	StopSignal   string
	Architecture string            // "" for amd64
	Files        map[string][]byte // additional files, by path
}

// Archive returns the image in the format of docker save, and its ID. The result is deterministic.
func (i Image) Archive(t testing.TB) (archive []byte, id string) {
	t.Helper()
	testtier.Slow(t)
	if i.Program == "" {
		i.Program = App(t)
	}
	program, err := os.ReadFile(i.Program)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"app": program}
	maps.Copy(files, i.Files)
	layer := pack(t, files)
	config, err := json.Marshal(map[string]any{
		"architecture": cmp.Or(i.Architecture, "amd64"), "os": "linux", "created": "2020-01-01T00:00:00Z", "config": i.config(),
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{"sha256:" + digest(layer)}}})
	if err != nil {
		t.Fatal(err)
	}
	var tags []string
	if i.Tag != "" {
		tags = []string{i.Tag}
	}
	name := digest(config)
	list, err := json.Marshal([]any{map[string]any{"Config": name + ".json", "RepoTags": tags, "Layers": []string{"layer.tar"}}})
	if err != nil {
		t.Fatal(err)
	}
	return pack(t, map[string][]byte{"layer.tar": layer, name + ".json": config, "manifest.json": list}), "sha256:" + name
}

func (i Image) config() map[string]any {
	set := func(names []string) map[string]struct{} {
		out := map[string]struct{}{}
		for _, n := range names {
			out[n] = struct{}{}
		}
		return out
	}
	entry := i.Entrypoint
	if entry == nil {
		entry = []string{"/app"}
	}
	c := map[string]any{"Entrypoint": entry, "Cmd": i.Cmd, "Env": i.Env, "ExposedPorts": set(i.Ports), "Volumes": set(i.Volumes), "Labels": i.Labels}
	if i.StopSignal != "" {
		c["StopSignal"] = i.StopSignal
	}
	if i.Check != nil {
		c["Healthcheck"] = map[string]any{"Test": i.Check, "Interval": max(i.Every, time.Millisecond), "Timeout": 10 * time.Second, "Retries": 1}
	}
	return c
}

// Load loads the image into the engine at host and returns its ID. The image is removed after the test.
func Load(t testing.TB, host string, i Image) string {
	t.Helper()
	archive, _ := i.Archive(t)
	id := loaded(t, host, request(t, host, http.MethodPost, "/images/load?quiet=1", archive))
	t.Cleanup(func() {
		res, err := send(host, http.MethodDelete, "/images/"+url.PathEscape(id)+"?force=1", "", nil)
		if err == nil { // the engine or the image may already be gone
			_ = res.Body.Close()
		}
	})
	return id
}

// loaded returns the ID of the image in a load response. The ID depends on the engine's image store.
func loaded(t testing.TB, host string, answer []byte) string {
	t.Helper()
	var said struct{ Stream string }
	if err := json.Unmarshal(answer, &said); err != nil {
		t.Fatalf("%v: %s", err, answer)
	}
	_, name, _ := strings.Cut(strings.TrimSpace(said.Stream), ": ")
	return idOf(t, host, name)
}

// idOf returns the ID of the named image.
func idOf(t testing.TB, host, name string) string {
	t.Helper()
	var img struct{ ID string }
	if err := json.Unmarshal(request(t, host, http.MethodGet, "/images/"+name+"/json", nil), &img); err != nil {
		t.Fatal(err)
	}
	return img.ID
}

// InContainerd reports whether the engine at host ("" for the default engine) uses the containerd image store, where an
// image's ID is the digest of its manifest instead of its configuration.
func InContainerd(t testing.TB, host string) bool {
	t.Helper()
	return bytes.Contains(request(t, host, http.MethodGet, "/info", nil), []byte("io.containerd.snapshotter"))
}

// request sends a request that must succeed.
func request(t testing.TB, host, method, path string, body []byte) []byte {
	t.Helper()
	testtier.Slow(t)
	res, err := send(host, method, path, "application/x-tar", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 300 || bytes.Contains(answer, []byte(`"errorDetail"`)) {
		t.Fatalf("%s %s: %s: %s, %v", method, path, res.Status, answer, err)
	}
	return answer
}

// send sends a request to the engine at host, or to the default engine if host is "".
func send(host, method, path, contentType string, body io.Reader) (*http.Response, error) {
	return sendWithin(time.Minute, host, method, path, contentType, body)
}

// sendWithin is like send, with a timeout that includes reading the response.
func sendWithin(limit time.Duration, host, method, path, contentType string, body io.Reader) (*http.Response, error) {
	scheme, address := target(host)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, body)
	if err != nil {
		cancel()
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	client := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, scheme, address)
	}}
	res, err := client.RoundTrip(req)
	if err != nil {
		cancel()
		return nil, err
	}
	res.Body = closer{res.Body, cancel}
	return res, nil
}

type closer struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (c closer) Close() error {
	defer c.cancel()
	return c.ReadCloser.Close()
}

// Tree packs files, by path, into an uncompressed tar for use as a build context. ELF files are marked executable.
func Tree(t testing.TB, files map[string][]byte) []byte {
	t.Helper()
	return pack(t, files)
}

func pack(t testing.TB, files map[string][]byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		b, mode := files[name], int64(0o644)
		if bytes.HasPrefix(b, []byte("\x7fELF")) {
			mode = 0o755
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(b)), Typeflag: tar.TypeReg}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(b); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}
