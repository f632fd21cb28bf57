package dashboard

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"sync"
)

// asset is a static file: a stylesheet, script or icon.
type asset struct {
	kind             string // media type
	full, compressed []byte // the content, uncompressed and gzipped
	version          string // changes with the content
}

var kinds = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// assets holds the static files by name. style.css bundles our stylesheets: the shared one first, then the others by
// name.
var assets = sync.OnceValue(readAssets)

func readAssets() map[string]asset {
	files, err := fs.Glob(web, "web/*")
	if err != nil {
		panic(err) // cannot fail: the pattern is a constant
	}
	files = append(files, "web/xterm/xterm.js", "web/xterm/xterm-addon-fit.js", "web/xterm/xterm.css")
	const first = "web/style.css"
	content := map[string][]byte{}
	for _, f := range append([]string{first}, slices.DeleteFunc(files, func(f string) bool { return f == first || kinds[path.Ext(f)] == "" })...) {
		part, err := web.ReadFile(f)
		if err != nil {
			panic(err) // cannot fail: the files are embedded
		}
		name := path.Base(f)
		if path.Ext(name) == ".css" && path.Dir(f) == "web" {
			name = path.Base(first)
		}
		content[name] = append(content[name], part...)
	}
	out := map[string]asset{}
	for name, full := range content {
		sum := sha256.Sum256(full)
		var compressed bytes.Buffer
		compress(&compressed, full)
		out[name] = asset{kind: kinds[path.Ext(name)], full: full, compressed: compressed.Bytes(), version: hex.EncodeToString(sum[:8])}
	}
	return out
}

// assetURL returns the versioned URL of an asset.
func assetURL(name string) string { return assetPrefix + name + "?v=" + assets()[name].version }

// asset serves a static file. It is cacheable only if the requested version matches, because nodes may run different
// versions during an upgrade.
func (s *server) asset(w http.ResponseWriter, r *http.Request) {
	a, ok := assets()[r.PathValue("file")]
	if !ok {
		s.api.ServeHTTP(w, r) // the API responds with its own 404
		return
	}
	h := w.Header()
	h.Set("Content-Type", a.kind)
	h.Set("Vary", "Accept-Encoding")
	h.Set("Cache-Control", "no-cache")
	if r.URL.Query().Get("v") == a.version {
		h.Set("Cache-Control", "private, max-age=31536000, immutable")
	}
	content := a.full
	if acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		content = a.compressed
	}
	_, _ = w.Write(content) // fails only if the client has disconnected
}
