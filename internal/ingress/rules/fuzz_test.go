package rules

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/errs"
)

// serveAny checks any rules and serves any request with them. It returns nil if the URL is invalid.
func serveAny(t *testing.T, all Files, path string) *httptest.ResponseRecorder {
	if _, err := CheckSite(all, samplePaths); err != nil && errs.CodeOf(err) != errs.Invalid {
		t.Fatal(err)
	}
	req, err := http.NewRequest(http.MethodGet, "http://example.org/"+path, nil)
	if err != nil {
		return nil
	}
	rec := httptest.NewRecorder()
	if err := ReadSite(all, version2).Serve(rec, req, sampleFiles); err != nil {
		t.Fatal(err)
	}
	for name, values := range rec.Header() {
		if strings.ContainsAny(name+strings.Join(values, ""), "\r\n\x00") || name == "Basic-Auth" {
			t.Fatalf("%s: %q", name, values)
		}
	}
	if rec.Body.String() == "/netlify.toml" {
		t.Fatal("a rule file is published")
	}
	return rec
}

// Every line becomes a rule, a warning or an error, and no redirect to a path leaves the host.
func FuzzRedirectsFile(f *testing.F) {
	f.Add("/a/* /b/:splat 301!", "a/b?c=d")
	f.Add("/:a-:b id=:c https://example.org/:b#:c", "x-y?id=%2F")
	f.Add("http://:h.org/{a,b}/** /:splat 200", "a//netlify.toml")
	f.Add("/* /:splat 404 # x\n/a?b=c d 302\n/drafts/* /404.html 404!", "x/../drafts/a")
	f.Fuzz(func(t *testing.T, text, path string) {
		if rec := serveAny(t, Files{RedirectsFile: text}, path); rec != nil && strings.HasPrefix(rec.Header().Get("Location"), "//") {
			t.Fatalf("redirects to another host: %s", rec.Header().Get("Location"))
		}
		for _, line := range lines(RedirectsFile, new(report).decode(RedirectsFile, text)) {
			p := &parser{site: &Site{}}
			p.readRedirects(line)
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' && len(p.site.redirects)+len(p.warnings) == 0 && p.err == nil {
				t.Fatalf("%q is dropped silently", line)
			}
		}
	})
}

// Whatever unindented line precedes a header, other than a comment or another header, the header does not join the block
// before that line.
func FuzzHeadersFile(f *testing.F) {
	f.Add("/*\n X-A: :splat", "a/b")
	f.Add("/x\n ! X-A\n Basic-Auth: a:b", "x")
	f.Add("https://:h.org/**/*.{js,css}\nSet-Cookie: :h", "a.css")
	f.Add("*.css", "")
	f.Fuzz(func(t *testing.T, text, path string) {
		serveAny(t, Files{HeadersFile: text}, path)
		line, _, _ := strings.Cut(new(report).decode(HeadersFile, text), "\n")
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' || headerLine.MatchString(line) || basicAuth.MatchString(line) {
			return
		}
		if site := ReadSite(Files{HeadersFile: "/first\n" + line + "\n  X-A: b"}, version2); len(site.headers[0].changes) > 0 {
			t.Fatalf("the header after %q joins the previous block", line)
		}
	})
}

func FuzzNetlifyFile(f *testing.F) {
	f.Add(sampleNetlify, "store?id=1")
	f.Add(`redirects = [{from = "/*", to = "/:splat\n", status = 2e2, force = "true", query = {a = [1, {b = 2}]}}]`, "a")
	f.Add(`headers = [{for = "*", values = {X-A = 2024-01-01, X-B = "\u0000"}}]`, "")
	f.Fuzz(func(t *testing.T, text, path string) { serveAny(t, Files{NetlifyFile: text}, path) })
}
