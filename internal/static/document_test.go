package static

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	br "github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"kontiki/internal/base/testtier"
)

// reply is a raw HTTP response.
type reply struct {
	status int
	header http.Header
	body   string
	length int64
}

// browse serves release D of a project over HTTP and returns a client that does not decode responses. Headers are name,
// value pairs.
func browse(t *testing.T, s *Server) func(method, path string, headers ...string) reply {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.ServeRelease(w, r, "p", "D"); err != nil {
			unavailable(w, "p", err)
		}
	}))
	t.Cleanup(server.Close)
	client := &http.Client{Transport: &http.Transport{DisableCompression: true}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	t.Cleanup(client.CloseIdleConnections)
	return func(method, path string, headers ...string) reply {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, server.URL+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			r.Header.Add(headers[i], headers[i+1])
		}
		res, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		if err := errors.Join(err, res.Body.Close()); err != nil {
			t.Fatal(err)
		}
		return reply{res.StatusCode, res.Header, string(body), res.ContentLength}
	}
}

// packed compresses a file as a site's build does.
func packed(t *testing.T, c coding, text string) string {
	t.Helper()
	var out bytes.Buffer
	var w io.WriteCloser
	switch c {
	case brotli:
		w = br.NewWriterLevel(&out, br.BestCompression)
	case zstandard:
		z, err := zstd.NewWriter(&out)
		if err != nil {
			t.Fatal(err)
		}
		w = z
	default:
		w = gzip.NewWriter(&out)
	}
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// unpacked decodes a response as a browser would.
func unpacked(t *testing.T, r reply) string {
	t.Helper()
	var in io.Reader = strings.NewReader(r.body)
	var err error
	switch r.header.Get("Content-Encoding") {
	case "br":
		in = br.NewReader(in)
	case "gzip":
		in, err = gzip.NewReader(in)
	case "zstd":
		var z *zstd.Decoder
		if z, err = zstd.NewReader(in); err == nil {
			defer z.Close()
			in = z
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(in)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// text returns compressible content of the given size.
func text(what string, size int) string {
	return strings.Repeat("a line of "+what+", and more\n", size/20)[:size]
}

func TestContentEncodingIsNegotiated(t *testing.T) {
	testtier.Slow(t)
	app, page, large, binary := text("app", 5000), text("page", 3000), text("large", maxCachedSize+1000), text("binary", 2*maxCachedSize)
	f := files{
		"index.html": page, "small.txt": "small", "photo.png": text("photo", 5000), "drawing.svgz": packed(t, gzipped, "<svg/>"),
		"app.js": app, "app.js.br": packed(t, brotli, app), "app.js.gz": packed(t, gzipped, app),
		"stale.js": app, "stale.js.gz": packed(t, gzipped, page), "stale.js.br": "nothing of the kind",
		"large.json": large, "lib.wasm": binary, "lib.wasm.br": packed(t, brotli, binary), "lib.wasm.zst": packed(t, zstandard, binary),
		"docs/index.html.gz": packed(t, gzipped, page), "docs/x.txt": "x",
	}
	ask := browse(t, served(t, f))
	const every = "gzip, deflate, br, zstd"
	for _, c := range []struct {
		path, accept, file string
		coding             string
		brought            bool // precompressed by the site
		varies             bool
	}{
		{"/app.js", "", "app.js", "", false, true},
		{"/app.js", every, "app.js", "br", true, true},
		{"/app.js", "gzip, zstd", "app.js", "gzip", true, true},
		{"/app.js", "br;q=0.1, gzip;q=0.5", "app.js", "gzip", true, true},
		{"/app.js", "zstd", "app.js", "zstd", false, true},
		{"/app.js", "identity, br;q=0.5", "app.js", "", false, true},
		{"/stale.js", every, "stale.js", "gzip", false, true},
		{"/stale.js", "gzip", "stale.js", "gzip", false, true},
		{"/stale.js", "br", "stale.js", "", false, true},
		{"/", every, "index.html", "zstd", false, true},
		{"/", "gzip, deflate", "index.html", "gzip", false, true},
		{"/", "br", "index.html", "", false, true},
		{"/large.json", "gzip", "large.json", "gzip", false, true},
		{"/large.json", "", "large.json", "", false, true},
		{"/lib.wasm", every, "lib.wasm", "br", true, true},
		{"/lib.wasm", "zstd", "lib.wasm", "zstd", true, true},
		{"/lib.wasm", "gzip", "lib.wasm", "", false, true},
		{"/small.txt", every, "small.txt", "", false, false},
		{"/photo.png", every, "photo.png", "", false, false},
		{"/app.js.gz", every, "app.js.gz", "", false, false},
	} {
		for _, method := range []string{"GET", "GET", "HEAD"} { // the second time from memory
			r := ask(method, c.path, "Accept-Encoding", c.accept)
			if c.accept == "" {
				r = ask(method, c.path)
			}
			if r.status != 200 || r.header.Get("Content-Encoding") != c.coding || (r.header.Get("Vary") == "Accept-Encoding") != c.varies {
				t.Errorf("%s for %q: %d %v", c.path, c.accept, r.status, r.header)
				continue
			}
			if method == "GET" && (unpacked(t, r) != f[c.file] || r.length != int64(len(r.body))) {
				t.Errorf("%s for %q has other content, or not the length %d", c.path, c.accept, r.length)
			}
			if brought := c.coding != "" && r.body == f[c.file+codingEndings[codingOf(c.coding)]]; method == "GET" && brought != c.brought {
				t.Errorf("%s for %q is the site's own file: %v", c.path, c.accept, brought)
			}
			if r.length <= 0 {
				t.Errorf("%s %s for %q does not say its length", method, c.path, c.accept)
			}
			if whole := ask("GET", c.path); r.header.Get("Content-Type") != whole.header.Get("Content-Type") {
				t.Errorf("%s for %q is %q", c.path, c.accept, r.header.Get("Content-Type"))
			}
		}
	}
	if r := ask("GET", "/docs/", "Accept-Encoding", "gzip"); r.status != 404 {
		t.Errorf("a compressed file is a folder's page: %d", r.status)
	}
	if r := ask("GET", "/drawing.svgz"); r.header.Get("Content-Encoding") != "gzip" || unpacked(t, r) != "<svg/>" || r.length != int64(len(r.body)) {
		t.Errorf("a compressed drawing: %v", r)
	}
}

// began records the status passed to WriteHeader.
type began struct {
	http.ResponseWriter
	status int
}

func (b *began) WriteHeader(status int) {
	b.status = status
	b.ResponseWriter.WriteHeader(status)
}

// Every response calls WriteHeader, so that callers can add headers at that point.
func TestEveryResponseStarts(t *testing.T) {
	s := served(t, files{"index.html": "home", "empty.txt": "", "large.png": text("large", maxCachedSize+1)})
	for _, method := range []string{"GET", "HEAD"} {
		for path, want := range map[string]int{"/": 200, "/empty.txt": 200, "/large.png": 200, "/none": 404} {
			for range 2 { // the second time from memory
				w := &began{ResponseWriter: httptest.NewRecorder()}
				if err := s.ServeRelease(w, httptest.NewRequest(method, path, nil), "p", "D"); err != nil || w.status != want {
					t.Errorf("%s %s: %d, %v", method, path, w.status, err)
				}
			}
		}
	}
}

// The next request may go to any node, and each node compresses files itself.
func TestETagsNameTheBytesThatAreSent(t *testing.T) {
	f := files{"index.html": text("page", 3000), "app.js": text("app", 3000)}
	f["app.js.br"] = packed(t, brotli, f["app.js"])
	one, other := browse(t, served(t, f)), browse(t, served(t, f))
	seen := map[string]string{}
	for _, path := range []string{"/", "/app.js"} {
		for _, accept := range []string{"identity", "br", "zstd", "gzip"} {
			a, b := one("GET", path, "Accept-Encoding", accept), other("GET", path, "Accept-Encoding", accept)
			tag := a.header.Get("ETag")
			if tag == "" || tag[0] != '"' || tag != b.header.Get("ETag") || a.body != b.body {
				t.Errorf("%s as %s: %s and %s", path, accept, tag, b.header.Get("ETag"))
			}
			if body, known := seen[tag]; known && body != a.body {
				t.Errorf("%s as %s has the ETag of another answer", path, accept)
			}
			seen[tag] = a.body
		}
	}
	if len(seen) != 7 { // a page without a br variant is sent uncompressed
		t.Errorf("%d different answers", len(seen))
	}
}

func TestConditionsAndRangesOfCompressedVariants(t *testing.T) {
	f := files{"app.js": text("app", 5000), "large.txt": text("large", maxCachedSize+5000), "app.3f9a1c2b.js": text("hashed", 2000)}
	ask := browse(t, served(t, f))
	for _, path := range []string{"/app.js", "/large.txt"} {
		plain, zipped := ask("GET", path), ask("GET", path, "Accept-Encoding", "gzip")
		plainTag, zippedTag, at := plain.header.Get("ETag"), zipped.header.Get("ETag"), http.TimeFormat
		for _, c := range []struct {
			what    string
			headers []string
			status  int
			coding  string
			body    string
		}{
			{"unchanged", []string{"Accept-Encoding", "gzip", "If-None-Match", zippedTag}, 304, "", ""},
			{"unchanged, by a proxy", []string{"Accept-Encoding", "gzip", "If-None-Match", `"x", W/` + zippedTag}, 304, "", ""},
			{"of another form", []string{"Accept-Encoding", "gzip", "If-None-Match", plainTag}, 200, "gzip", zipped.body},
			{"the other way round", []string{"If-None-Match", zippedTag}, 200, "", plain.body},
			{"the rest of a compressed one", []string{"Accept-Encoding", "gzip", "Range", "bytes=10-", "If-Range", zippedTag}, 206, "gzip", zipped.body[10:]},
			{"the rest of a plain one", []string{"Accept-Encoding", "gzip", "Range", "bytes=10-", "If-Range", plainTag}, 206, "", plain.body[10:]},
			{"the rest of what is no more", []string{"Accept-Encoding", "gzip", "Range", "bytes=10-", "If-Range", `"old"`}, 200, "gzip", zipped.body},
			{"the rest of a compressed one that is not accepted", []string{"Range", "bytes=10-", "If-Range", zippedTag}, 200, "", plain.body},
			{"the rest of one that a time names", []string{"Accept-Encoding", "gzip", "Range", "bytes=10-", "If-Range", at}, 200, "gzip", zipped.body},
			{"a part", []string{"Accept-Encoding", "gzip", "Range", "bytes=10-19"}, 206, "", plain.body[10:20]},
			{"the end", []string{"Range", "bytes=-5"}, 206, "", plain.body[len(plain.body)-5:]},
			{"more than there is", []string{"Accept-Encoding", "gzip", "Range", "bytes=9999999-"}, 416, "", "invalid range: failed to overlap\n"},
			{"only that one", []string{"Accept-Encoding", "gzip", "If-Match", plainTag}, 412, "", ""},
		} {
			r := ask("GET", path, c.headers...)
			if r.status != c.status || r.header.Get("Content-Encoding") != c.coding || r.body != c.body || r.length > 0 && r.length != int64(len(c.body)) {
				t.Errorf("%s, %s: %d, %d bytes, %v", path, c.what, r.status, len(r.body), r.header)
			}
			if r.status != 416 && r.header.Get("Vary") != "Accept-Encoding" {
				t.Errorf("%s, %s: Vary is %q", path, c.what, r.header.Get("Vary"))
			}
		}
	}
	if r := ask("GET", "/app.3f9a1c2b.js", "If-Match", `"x"`); r.status != 412 || r.header.Get("Cache-Control") != "no-cache" {
		t.Errorf("a refusal may be kept: %d %v", r.status, r.header)
	}
}

func TestCacheLifetimes(t *testing.T) {
	f := files{"index.html": "home", "app.3f9a1c2b.js": text("app", 2000), "app.js": "app", "404.html": "lost"}
	ask := browse(t, served(t, f))
	for _, c := range []struct {
		path, want string
		headers    []string
	}{
		{"/app.3f9a1c2b.js", "public, max-age=31536000, immutable", nil},
		{"/app.3f9a1c2b.js", "public, max-age=31536000, immutable", []string{"Accept-Encoding", "gzip"}},
		{"/app.3f9a1c2b.js", "public, max-age=31536000, immutable", []string{"Range", "bytes=0-1"}},
		{"/app.3f9a1c2b.js", "private, max-age=31536000, immutable", []string{"Authorization", "Basic eDp5"}},
		{"/app.js", "no-cache", nil},
		{"/", "no-cache", nil},
		{"/gone.3f9a1c2b.js", "no-cache", nil},
	} {
		if r := ask("GET", c.path, c.headers...); r.header.Get("Cache-Control") != c.want {
			t.Errorf("%s with %v: %q", c.path, c.headers, r.header.Get("Cache-Control"))
		}
	}
}

// An earlier version may have stored a release without ETags. It is served as before until it is verified.
func TestReleasesWithoutETags(t *testing.T) {
	data := t.TempDir()
	s := openSites(t, data)
	f := files{"index.html": text("page", 3000), "app.3f9a1c2b.js": "app"}
	if err := s.EnsureRelease(t.Context(), "p", "D", f.manifest(), f.extract); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(data, "static/p/marks")); err != nil {
		t.Fatal(err)
	}
	ask := browse(t, s.Server())
	r := ask("GET", "/", "Accept-Encoding", "gzip")
	if r.status != 200 || r.body != f["index.html"] || r.header.Get("ETag") != `"D-2bc"` {
		t.Errorf("%d %v", r.status, r.header)
	}
	if r := ask("GET", "/", "If-None-Match", r.header.Get("ETag")); r.status != 304 {
		t.Errorf("asked again: %d", r.status)
	}
	if r := ask("GET", "/app.3f9a1c2b.js"); r.body != "app" || r.header.Get("Cache-Control") != "no-cache" {
		t.Errorf("%q %v", r.body, r.header)
	}
	if err := s.Verify("p", "D", f.manifest(), nil); err != nil {
		t.Fatal(err)
	}
	if r := ask("GET", "/", "Accept-Encoding", "gzip"); r.header.Get("Content-Encoding") != "gzip" || unpacked(t, r) != f["index.html"] {
		t.Errorf("looked through: %v", r.header)
	}
	if err := s.RemoveRelease(t.Context(), "p", "D"); err != nil {
		t.Fatal(err)
	}
	if err := s.Verify("p", "D", f.manifest(), nil); err == nil {
		t.Error("a release that was removed is right")
	}
	if _, err := os.Stat(filepath.Join(data, "static/p/marks/D")); !os.IsNotExist(err) {
		t.Errorf("of a removed release there is %v", err)
	}
}

// If a release is edited by hand, only the deployed content is ever cached.
func TestAlteredFilesDoNotStayInMemory(t *testing.T) {
	f := files{"index.html": text("page", 3000), "app.js": text("app", 3000)}
	data := t.TempDir()
	s := openSites(t, data)
	ensureFiles := func() {
		t.Helper()
		if err := s.RepairRelease(t.Context(), "p", "D", f.manifest(), f.extract); err != nil {
			t.Fatal(err)
		}
	}
	ensureFiles()
	ask := browse(t, s.Server())
	file := filepath.Join(data, "static/p/releases/D/index.html")
	altered := strings.ToUpper(f["index.html"])
	if err := os.WriteFile(file, []byte(altered), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, accept := range []string{"identity", "gzip"} {
		if r := ask("GET", "/", "Accept-Encoding", accept); r.body != altered {
			t.Errorf("as %s: an altered file was compressed, or is not there: %v", accept, r.header)
		}
	}
	if err := os.WriteFile(file, []byte(f["index.html"]), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, accept := range []string{"identity", "gzip"} {
		if r := ask("GET", "/", "Accept-Encoding", accept); unpacked(t, r) != f["index.html"] {
			t.Errorf("as %s: put right by hand it is %v", accept, r.header)
		}
	}
	if err := os.WriteFile(file, []byte(altered), 0o644); err != nil {
		t.Fatal(err)
	}
	if r := ask("GET", "/"); r.body != f["index.html"] {
		t.Error("what was deployed is forgotten")
	}
	ensureFiles()
	if r := ask("GET", "/", "Accept-Encoding", "gzip"); unpacked(t, r) != f["index.html"] {
		t.Error("the repaired release has another page")
	}
}
