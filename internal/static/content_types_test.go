package static

import (
	"mime"
	"strings"
	"testing"
)

func TestContentTypeByName(t *testing.T) {
	const zip = "PK\x03\x04rest"
	for _, c := range []struct{ name, content, want string }{
		{"a.apk", zip, "application/vnd.android.package-archive"},
		{"A.EPUB", zip, "application/epub+zip"},
		{"a.usdz", zip, "model/vnd.usdz+zip"},
		{"a.sketch", zip, "application/octet-stream"},
		{"a.zip", zip, "application/zip"},
		{"a.cjs", "a = 1", "text/javascript; charset=utf-8"},
		{"a.gltf", "{}", "model/gltf+json"},
		{"segment0.ts", "G@\x11\x10\x00B", "video/mp2t"},
		{"main.ts", "let a = 1", "text/plain; charset=utf-8"},
		{".well-known/apple-app-site-association", "{}", "application/json"},
		{"about", "<!doctype html><p>", "text/html; charset=utf-8"},
	} {
		if got, _ := typeOf(strings.NewReader(c.content), c.name); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
	for extension, kind := range types {
		if _, _, err := mime.ParseMediaType(kind); err != nil || extension != strings.ToLower(extension) {
			t.Errorf("%s is %q: %v", extension, kind, err)
		}
	}
}
