package rules

import (
	"strings"
	"testing"
)

const sampleNetlify = `
[build]
  publish = "dist"
  environment = { TOKEN = "hunter2" }

[[plugins]]
  package = "example"

[[redirects]]
  from = "/old"
  to = "/from-toml"

[[redirects]]
  from = "/about"
  to = "https://example.com/about"
  status = "302"
  force = true

[[redirects]]
  origin = "/store"
  destination = "/item/:id"
  query = { id = ":id" }

[[redirects]]
  from = "/de"
  to = "/de/start"
  [redirects.conditions]
    Language = ["de"]

[[redirects]]
  from = "/*"
  to = "/index.html"
  status = 200

[[headers]]
  for = "/*"
  [headers.values]
    Access-Control-Max-Age = 600
    Link = ["</a.css>; rel=preload", "</b.css>; rel=preload"]
    cache-control = '''
    max-age=0,
    must-revalidate'''

[[context.deploy-preview.headers]]
  for = "/*"
  values = { Basic-Auth = "team:hunter2" }
`

func TestNetlifyRules(t *testing.T) {
	all := Files{NetlifyFile: "\ufeff" + strings.NewReplacer("\n", "\r\n", " = ", " =\u00a0").Replace(sampleNetlify), RedirectsFile: "/old /from-redirects"}
	warnings, err := CheckSite(all, nil)
	for _, want := range []string{"[[redirects]] entry 4 of netlify.toml is ignored: conditions", `context "deploy-preview"`, "entry 1 of netlify.toml never applies"} {
		if err != nil || len(warnings) != 3 || !strings.Contains(strings.Join(warnings, "\n"), want) {
			t.Errorf("got %q and %v, want a warning with %q", warnings, err, want)
		}
	}
	site := ReadSite(all, version2)
	for url, want := range map[string]string{
		"/old": "301 /from-redirects", "/about": "302 https://example.com/about", "/store?id=7": "301 /item/7", "/de": "200 /index.html",
		"/netlify.toml": "200 /index.html",
	} {
		if got := outcome(get(t, site, url)); got != want {
			t.Errorf("%s returns %q, want %q", url, got, want)
		}
	}
	h := get(t, site, "/").Header()
	for name, want := range map[string]string{
		"Access-Control-Max-Age": "600", "Link": "</a.css>; rel=preload, </b.css>; rel=preload", "Cache-Control": "max-age=0, must-revalidate",
	} {
		if got := h.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if !HasNetlifyRules(sampleNetlify) || HasNetlifyRules("[build]\npublish = 'dist'") {
		t.Error("HasNetlifyRules is wrong")
	}
}

func TestNetlifyHeaderValueCannotBeATable(t *testing.T) {
	all := Files{NetlifyFile: "[[headers]]\nfor = '/*'\n[headers.values.Content-Security-Policy]\ndefault-src = 'none'"}
	warnings, err := CheckSite(all, nil)
	got := get(t, ReadSite(all, version2), "/index.html").Header().Get("Content-Security-Policy")
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "not a table") || got != "" {
		t.Errorf("header %q, warnings %q, error %v", got, warnings, err)
	}
}
