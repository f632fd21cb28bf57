package rules

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"kontiki/fsm"
)

var somebody = netip.MustParseAddr("192.0.2.7")

// ask returns the rules' response to a request, or nil if they pass it on to the deployment.
func ask(r *Rules, req *http.Request, client netip.Addr) *http.Response {
	w := httptest.NewRecorder()
	if !r.Apply(w, req, req.Host, client) {
		return nil
	}
	return w.Result()
}

func redirectsOf(pairs ...string) []fsm.Redirect {
	var all []fsm.Redirect
	for i := 0; i < len(pairs); i += 2 {
		all = append(all, fsm.Redirect{From: pairs[i], To: pairs[i+1]})
	}
	return all
}

func TestRedirects(t *testing.T) {
	for _, tt := range []struct {
		rules    []fsm.Redirect
		ask, got string // "" for no redirect
	}{
		{redirectsOf("/old", "/new"), "http://example.org/old", "/new"},
		{redirectsOf("/old", "/new"), "http://example.org/old/", "/new"},
		{redirectsOf("/old", "/new"), "http://example.org/older", ""},
		{redirectsOf("/old", "/new"), "http://example.org/old?a=1&b=%20", "/new?a=1&b=%20"},
		{redirectsOf("/old", "/new?x=1#part"), "http://example.org/old?a=1", "/new?x=1&a=1#part"},
		{redirectsOf("/old/*", "/new/:splat"), "http://example.org/old/a/b", "/new/a/b"},
		{redirectsOf("/old/*", "/new/:splat"), "http://example.org/old", "/new/"},
		{redirectsOf("/old/*", "/find?q=:splat"), "http://example.org/old/a%20b&c", "/find?q=a+b%26c"},
		{redirectsOf("/old/*", "/new"), "http://example.org/old/a", "/new"},
		{redirectsOf("/old/*", "/new/:splat"), "http://example.org/old/a%2Fb%0D%0Ac", "/new/a%2Fb%0D%0Ac"},
		{redirectsOf("/old/*", "/:splat"), "http://example.org/old//example.com/", "/example.com/"},
		{redirectsOf("/old/*", "/:splat"), "http://example.org/old/%5Cexample.com/", "/%5Cexample.com/"},
		{redirectsOf("/alt/größe", "/size"), "http://example.org/alt/gr%C3%B6%C3%9Fe", "/size"},
		{redirectsOf("/alt/gr%C3%B6%C3%9Fe", "/größe"), "http://example.org/alt/gr%c3%b6%c3%9fe", "/gr%C3%B6%C3%9Fe"},
		{redirectsOf("/wiki/Talk:x", "/talk"), "http://example.org/wiki/Talk:x", "/talk"},
		{redirectsOf("/wiki/Talk:x", "/new/Talk:x"), "http://example.org/wiki/Talk:y", ""},
		{redirectsOf("/item/:id", "/products/:id"), "http://example.org/item/7", "/products/7"},
		{redirectsOf("/:a/:a", "/b"), "http://example.org/x/x", ""},
		{redirectsOf("/drafts/*", "/"), "http://example.org//drafts/a.html", "/"},
		{redirectsOf("/drafts/*", "/"), "http://example.org/x/..%2Fdrafts%2Fa.html", "/"},
		{redirectsOf("/web/*", "/saved/https://:splat"), "http://example.org/web/a", "/saved/https://a"},
		{redirectsOf("www.example.org", "https://example.org"), "http://www.example.org/a%2Fb(c)/?d", "https://example.org/a%2Fb(c)/?d"},
		{redirectsOf("www.example.org", "https://example.org/"), "http://WWW.example.org.:8080/a", "https://example.org/a"},
		{redirectsOf("www.example.org", "https://example.org/moved"), "http://www.example.org/a", "https://example.org/moved"},
		{redirectsOf("www.example.org", "https://example.org"), "http://example.org/a", ""},
		{redirectsOf("www.example.org/*", "https://example.org/x/:splat"), "http://www.example.org/a/b", "https://example.org/x/a/b"},
		{redirectsOf("www.example.org/a", "/b"), "http://www.example.org/a", "/b"},
		{redirectsOf("www.example.org/a", "/b"), "http://example.org/a", ""},
		{redirectsOf("/a", "/first", "/a", "/second"), "http://example.org/a", "/first"},
		{redirectsOf("/*", "/home"), "http://example.org/home", ""},
		{redirectsOf("/*", "/home"), "http://example.org/x", "/home"},
		{redirectsOf("/a", "/a?x=1"), "http://example.org/a", ""},
		{redirectsOf("/*", "https://example.org/:splat"), "http://example.org/a", ""},
		{redirectsOf("/*", "https://example.org/:splat"), "http://d1--app.example.org/a", "https://example.org/a"},
		{redirectsOf("/a/*", "/a/:splat", "/a/b", "/c"), "http://example.org/a/b", "/c"},
		{redirectsOf("/*", "/en/:splat"), "http://example.org/a/b", "/en/a/b"},
		{redirectsOf("/*", "/en/:splat"), "http://example.org/en/a/b", ""},
		{redirectsOf("/*", "/en/:splat"), "http://example.org/", "/en/"},
		{redirectsOf("/*", "/en/:splat"), "http://example.org/en/", ""},
		{redirectsOf("/*", "/en/:splat"), "http://example.org/en", ""},
		{redirectsOf("/*", "https://example.org/en/:splat"), "http://example.org/en/a", ""},
		{redirectsOf("/*", "https://example.org/en/:splat"), "http://www.example.org/en/a", "https://example.org/en/en/a"},
		{redirectsOf("/*", "/:splat/"), "http://example.org/a", "/a/"},
		{redirectsOf("/*", "/:splat/"), "http://example.org/a/", ""},
		{redirectsOf("/blog/*", "/:splat"), "http://example.org/blog/blog/a", "/blog/a"},
	} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			got := ""
			res := ask(New(fsm.Edge{Redirects: tt.rules}), httptest.NewRequest(method, tt.ask, nil), somebody)
			if res != nil {
				got = res.Header.Get("Location")
			}
			if got != tt.got || res != nil && res.StatusCode != http.StatusPermanentRedirect {
				t.Errorf("%v, %s: got %q, want %q", tt.rules, tt.ask, got, tt.got)
			}
		}
	}
}

func TestTheStatusOfARedirect(t *testing.T) {
	for _, status := range []int{301, 302, 303, 307, 308} {
		r := New(fsm.Edge{Redirects: []fsm.Redirect{{From: "/a", To: "/b", Status: status}}})
		if res := ask(r, httptest.NewRequest(http.MethodGet, "/a", nil), somebody); res == nil || res.StatusCode != status {
			t.Errorf("%d: %+v", status, res)
		}
	}
}

// For any request, a redirect to a path stays on the same host, and a redirect to a host goes to that host.
func FuzzRedirectsStayWhereTheyLead(f *testing.F) {
	for _, path := range []string{"/old/x", "/old//example.com", "/old/\\example.com", "/old/%2F%2Fexample.com", "/old/?//example.com", "/old/@example.com", "/old/.example.com"} {
		f.Add(path)
	}
	rules := map[string]*Rules{
		"":            New(fsm.Edge{Redirects: redirectsOf("/old/*", "/:splat")}),
		"example.org": New(fsm.Edge{Redirects: redirectsOf("/old/*", "https://example.org/:splat")}),
	}
	base, err := url.Parse("https://app.example.net/")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, path string) {
		u, err := url.ParseRequestURI("/old/" + strings.TrimPrefix(path, "/old/"))
		if err != nil || u.Host != "" {
			return
		}
		for host, r := range rules {
			req := &http.Request{Method: http.MethodGet, URL: u, Host: base.Host, Header: http.Header{}}
			res := ask(r, req, somebody)
			if res == nil {
				continue
			}
			location := res.Header.Get("Location")
			to, err := base.Parse(strings.ReplaceAll(location, `\`, "/")) // as browsers parse it
			if want := map[bool]string{true: base.Host, false: host}[host == ""]; err != nil || to.Host != want || strings.ContainsAny(location, "\r\n") {
				t.Errorf("%q leads to %q: %v", path, location, err)
			}
		}
	})
}
