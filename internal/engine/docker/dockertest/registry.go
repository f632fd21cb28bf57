package dockertest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	manifestType = "application/vnd.docker.distribution.manifest.v2+json"
	configType   = "application/vnd.docker.container.image.v1+json"
	layerType    = "application/vnd.docker.image.rootfs.diff.tar.gzip"
)

// Registry is an image registry on 127.0.0.1, which a local engine can use without TLS. It serves the images added with
// Push, and can require basic authentication.
type Registry struct {
	Host string // host:port

	mu                 sync.Mutex
	username, password string
	blobs              map[string][]byte // blobs and manifests by digest
	tags               map[string]string // digest by repository:tag
	authorized         []string          // Authorization headers received
	fetches            int               // number of blobs fetched
	manifests          int               // number of manifests fetched with GET
	slow               func(downloads int)
	down               bool
}

// NewRegistry starts a registry that stops when the test ends.
func NewRegistry(t testing.TB) *Registry {
	t.Helper()
	r := &Registry{blobs: map[string][]byte{}, tags: map[string]string{}}
	s := httptest.NewServer(r)
	t.Cleanup(s.Close)
	r.Host = s.Listener.Addr().String()
	return r
}

// Require makes the registry require this username and password.
func (r *Registry) Require(username, password string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.username, r.password = username, password
}

// Forget deletes the image under repository:tag, also by digest, as garbage collection would. It deletes the
// configuration too, because an engine may still cache the manifest of a removed image and request only the rest.
func (r *Registry) Forget(repository, tag string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := r.tags[repository+":"+tag]
	r.loseConfig(name)
	delete(r.blobs, name)
	delete(r.tags, repository+":"+tag)
}

// LoseConfig deletes the configuration of the image under repository:tag but keeps its manifest.
func (r *Registry) LoseConfig(repository, tag string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loseConfig(r.tags[repository+":"+tag])
}

func (r *Registry) loseConfig(name string) {
	var manifest struct{ Config struct{ Digest string } }
	if err := json.Unmarshal(r.blobs[name], &manifest); err == nil {
		delete(r.blobs, manifest.Config.Digest)
	}
}

// Down sets whether the registry responds to every request with 503.
func (r *Registry) Down(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
}

// Slow makes the registry send the second half of each layer one byte at a time, which takes hours. It calls progress with 1
// when such a download starts and with -1 when the client disconnects. nil restores normal speed.
func (r *Registry) Slow(progress func(downloads int)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slow = progress
}

// Received returns the Authorization headers received and the number of blobs fetched.
func (r *Registry) Received() (headers []string, fetches int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string(nil), r.authorized...), r.fetches
}

// ManifestDownloads returns the number of GET requests for manifests, which Docker Hub counts as pulls.
func (r *Registry) ManifestDownloads() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.manifests
}

// Push stores the image under repository:tag. It returns the manifest's digest and the image's ID on the default
// engine.
func (r *Registry) Push(t testing.TB, repository, tag string, i Image) (manifest, id string) {
	t.Helper()
	archive, id := i.Archive(t)
	files := unpack(t, archive)
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	if _, err := z.Write(files["layer.tar"]); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	config := files[strings.TrimPrefix(id, "sha256:")+".json"]
	r.mu.Lock()
	defer r.mu.Unlock()
	descriptor := func(mediaType string, b []byte) map[string]any {
		name := "sha256:" + digest(b)
		r.blobs[name] = b
		return map[string]any{"mediaType": mediaType, "size": len(b), "digest": name}
	}
	text, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": manifestType, "config": descriptor(configType, config),
		"layers": []any{descriptor(layerType, zipped.Bytes())}})
	if err != nil {
		t.Fatal(err)
	}
	manifest = "sha256:" + digest(text)
	r.blobs[manifest], r.tags[repository+":"+tag] = text, manifest
	if InContainerd(t, "") {
		id = manifest
	}
	return manifest, id
}

func unpack(t testing.TB, archive []byte) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	for in := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err == nil {
			files[h.Name], err = io.ReadAll(in)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// ServeHTTP implements the pull side of the registry protocol.
func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
	if r.down {
		refuse(w, http.StatusServiceUnavailable, "UNAVAILABLE")
		return
	}
	if shown := req.Header.Get("Authorization"); shown != "" {
		r.authorized = append(r.authorized, shown)
	}
	if name, password, _ := req.BasicAuth(); r.username != "" && (name != r.username || password != r.password) {
		w.Header().Set("Www-Authenticate", `Basic realm="test"`)
		refuse(w, http.StatusUnauthorized, "UNAUTHORIZED")
		return
	}
	path := strings.TrimPrefix(req.URL.Path, "/v2/")
	if repository, ref, found := strings.Cut(path, "/manifests/"); found {
		if req.Method == http.MethodGet {
			r.manifests++
		}
		if d, tagged := r.tags[repository+":"+ref]; tagged {
			ref = d
		}
		r.give(w, ref, manifestType, "MANIFEST_UNKNOWN")
		return
	}
	if _, name, found := strings.Cut(path, "/blobs/"); found {
		r.fetches++
		if b, progress := r.blobs[name], r.slow; progress != nil && len(b) > 64<<10 { // a layer, not a configuration
			r.mu.Unlock() // serve other requests meanwhile
			defer r.mu.Lock()
			progress(1)
			trickle(w, req, b)
			progress(-1)
			return
		}
		r.give(w, name, "application/octet-stream", "BLOB_UNKNOWN")
	}
}

func (r *Registry) give(w http.ResponseWriter, name, mediaType, missing string) {
	b, there := r.blobs[name]
	if !there {
		refuse(w, http.StatusNotFound, missing)
		return
	}
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("Docker-Content-Digest", name)
	w.Header().Set("Content-Length", fmt.Sprint(len(b)))
	_, _ = w.Write(b) // the client may have disconnected
}

// trickle sends half of b, then one byte every 20 ms. An engine whose pull was canceled disconnects at the next byte.
func trickle(w http.ResponseWriter, req *http.Request, b []byte) {
	w.Header().Set("Content-Length", fmt.Sprint(len(b)))
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for some := len(b) / 2; ; some = 1 {
		_, err := w.Write(b[:some])
		if err = errors.Join(err, http.NewResponseController(w).Flush()); err != nil || len(b) == some {
			return
		}
		b = b[some:]
		select {
		case <-tick.C:
		case <-req.Context().Done():
			return
		}
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"errors":[{"code":%q,"message":%q}]}`, code, strings.ToLower(strings.ReplaceAll(code, "_", " ")))
}
