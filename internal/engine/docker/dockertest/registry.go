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

// Registry is a registry on 127.0.0.1, which an engine on this machine may speak to without TLS. It serves what is pushed
// to it with Push, to those who show the right name and password if it was told to ask for them.
type Registry struct {
	Host string // host:port

	mu                 sync.Mutex
	username, password string
	blobs              map[string][]byte // by digest; manifests too
	tags               map[string]string // digest by repository:tag
	authorized         []string          // Authorization headers that were shown
	fetches            int               // of blobs
	slow               func(downloads int)
	down               bool
}

// NewRegistry starts a registry, which ends with the test.
func NewRegistry(t testing.TB) *Registry {
	t.Helper()
	r := &Registry{blobs: map[string][]byte{}, tags: map[string]string{}}
	s := httptest.NewServer(r)
	t.Cleanup(s.Close)
	r.Host = s.Listener.Addr().String()
	return r
}

// Require makes the registry refuse whoever does not show these.
func (r *Registry) Require(username, password string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.username, r.password = username, password
}

// Forget makes the registry have the image under repository:tag no more, by its digest neither, as after it has collected
// its garbage: its configuration goes too, since an engine may for a while still have the manifest of an image that was
// removed from it, and asks the registry for the rest alone.
func (r *Registry) Forget(repository, tag string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := r.tags[repository+":"+tag]
	r.loseConfig(name)
	delete(r.blobs, name)
	delete(r.tags, repository+":"+tag)
}

// LoseConfig makes the registry lose the configuration of the image under repository:tag, and keep its manifest.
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

// Down makes the registry answer everything with 503, or no longer.
func (r *Registry) Down(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
}

// Slow makes the registry give the second half of a layer a byte at a time, which takes hours; nil ends that. It says when
// such a download begins, 1, and when whoever asked has hung up, -1.
func (r *Registry) Slow(say func(downloads int)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slow = say
}

// Shown gives the Authorization headers that came, and how many blobs were fetched.
func (r *Registry) Shown() (headers []string, fetches int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string(nil), r.authorized...), r.fetches
}

// Push puts the image under repository:tag and gives the digest of its manifest and the ID that the machine's engine has it under.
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

// ServeHTTP speaks the reading half of the registry's protocol.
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
		if d, tagged := r.tags[repository+":"+ref]; tagged {
			ref = d
		}
		r.give(w, ref, manifestType, "MANIFEST_UNKNOWN")
		return
	}
	if _, name, found := strings.Cut(path, "/blobs/"); found {
		r.fetches++
		if b, say := r.blobs[name], r.slow; say != nil && len(b) > 64<<10 { // no configuration
			r.mu.Unlock() // others are answered meanwhile
			defer r.mu.Lock()
			say(1)
			trickle(w, req, b)
			say(-1)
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
	_, _ = w.Write(b) // whoever asked may be gone
}

// trickle gives half of it, then a byte every 20 ms: an engine that has been told to stop hangs up when the next one comes.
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
