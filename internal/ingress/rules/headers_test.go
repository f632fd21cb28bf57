package rules

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestHeaders(t *testing.T) {
	rules := New(fsm.Edge{Headers: []fsm.HeaderRule{
		{Path: "/*", Set: map[string]string{"x-frame-options": "DENY", "Server": "", "Set-Cookie": "ours=1"}},
		{Path: "/assets/*", Set: map[string]string{"Cache-Control": "max-age=60", "X-Frame-Options": "SAMEORIGIN"}},
		{Path: "/page", Set: map[string]string{"X-Page": "1"}},
	}})
	for _, tt := range []struct {
		path   string
		status int
		want   http.Header
	}{
		{"/", 200, http.Header{"X-Frame-Options": {"DENY"}, "Cache-Control": {"no-cache"}, "Set-Cookie": {"app=1", "ours=1"}}},
		{"/assets/a.js", 200, http.Header{"X-Frame-Options": {"SAMEORIGIN"}, "Cache-Control": {"max-age=60"}, "Set-Cookie": {"app=1", "ours=1"}}},
		{"/assets/a.js", 304, http.Header{"X-Frame-Options": {"SAMEORIGIN"}, "Cache-Control": {"max-age=60"}, "Set-Cookie": {"app=1", "ours=1"}}},
		{"/assets/gone.js", 404, http.Header{"X-Frame-Options": {"SAMEORIGIN"}, "Cache-Control": {"no-cache"}, "Set-Cookie": {"app=1", "ours=1"}}},
		{"/page/", 200, http.Header{"X-Frame-Options": {"DENY"}, "Cache-Control": {"no-cache"}, "X-Page": {"1"}, "Set-Cookie": {"app=1", "ours=1"}}},
	} {
		rec := httptest.NewRecorder()
		w := rules.Headers(rec, httptest.NewRequest(http.MethodGet, tt.path, nil))
		for name, value := range map[string]string{"Server": "app", "Cache-Control": "no-cache", "Set-Cookie": "app=1", "X-Frame-Options": "ALLOW"} {
			w.Header().Set(name, value)
		}
		w.WriteHeader(tt.status)
		if got := rec.Result(); got.StatusCode != tt.status || fmt.Sprint(got.Header) != fmt.Sprint(tt.want) {
			t.Errorf("%s %d:\n got %v\nwant %v", tt.path, tt.status, got.Header, tt.want)
		}
	}
}

// Caches distinguish the variants of a response by Vary, and store it for as long as its headers allow.
func TestCacheHeaders(t *testing.T) {
	everywhere := func(name, value string) fsm.Edge {
		return fsm.Edge{Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{name: value}}}}
	}
	closed := fsm.Edge{Access: fsm.Access{Networks: []string{"192.0.2.0/24"}}}
	explicit := everywhere("Cache-Control", "public, max-age=60")
	explicit.Access = closed.Access
	for _, tt := range []struct {
		name         string
		edge         fsm.Edge
		status       int
		cache        string // set by the application
		want, varied string
	}{
		{"a rule adds to Vary", everywhere("Vary", "Origin"), 200, "", "", "Accept-Encoding, Origin"},
		{"once", everywhere("Vary", "Accept-Encoding"), 200, "", "", "Accept-Encoding"},
		{"a redirect is not kept", everywhere("Cache-Control", "max-age=60"), 301, "no-cache", "no-cache", "Accept-Encoding"},
		{"what is not everybody's", closed, 200, "public, max-age=31536000, immutable", "private, max-age=31536000, immutable", "Accept-Encoding"},
		{"nor for shared caches", closed, 200, "s-maxage=60, No-Cache", "private, No-Cache", "Accept-Encoding"},
		{"nor its errors", closed, 404, "", "private", "Accept-Encoding"},
		{"unless the project says so", explicit, 200, "no-cache", "public, max-age=60", "Accept-Encoding"},
	} {
		rec := httptest.NewRecorder()
		w := New(tt.edge).Headers(rec, httptest.NewRequest(http.MethodGet, "/", nil))
		w.Header().Set("Vary", "Accept-Encoding")
		if tt.cache != "" {
			w.Header().Set("Cache-Control", tt.cache)
		}
		w.WriteHeader(tt.status)
		h := rec.Result().Header
		if got, varied := h.Get("Cache-Control"), strings.Join(h["Vary"], ", "); got != tt.want || varied != tt.varied {
			t.Errorf("%s: %q, %q", tt.name, got, varied)
		}
	}
}

func TestWithoutHeadersTheWriterIsTheSame(t *testing.T) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
	for _, e := range []fsm.Edge{{}, {Headers: []fsm.HeaderRule{{Path: "/other", Set: map[string]string{"X-A": "1"}}}}} {
		if got := New(e).Headers(w, r); got != http.ResponseWriter(w) {
			t.Errorf("%v: %T", e, got)
		}
	}
}

// This covers every way to start a response, over a real connection.
func TestHeadersApplyToEveryResponse(t *testing.T) {
	rules := New(fsm.Edge{Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"X-Ours": "yes", "X-App": ""}}}})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(rw, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\nX-App: 1\r\n\r\n")
		_ = rw.Flush()
		line, err := rw.ReadString('\n')
		fmt.Fprint(rw, line)
		if err := errors.Join(err, rw.Flush()); err != nil {
			t.Error(err)
		}
	}))
	defer upstream.Close()
	to, err := url.Parse(upstream.URL)
	if err != nil {
		t.Fatal(err)
	}
	gate := make(chan struct{})
	for name, handler := range map[string]http.HandlerFunc{
		"write": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello\n") },
		"copy":  func(w http.ResponseWriter, _ *http.Request) { _, _ = io.Copy(w, strings.NewReader("hello\n")) },
		"flusher": func(w http.ResponseWriter, _ *http.Request) {
			w.(http.Flusher).Flush()
			<-gate
			fmt.Fprint(w, "hello\n")
		},
		"controller": func(w http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-gate
			fmt.Fprint(w, "hello\n")
		},
		"early hints": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusEarlyHints)
			fmt.Fprint(w, "hello\n")
		},
		"upgrade": httputil.NewSingleHostReverseProxy(to).ServeHTTP,
	} {
		t.Run(name, func(t *testing.T) {
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-App", "1")
				handler(rules.Headers(w, r), r)
			}))
			defer s.Close()
			req, err := http.NewRequest(http.MethodGet, s.URL, nil)
			if err != nil {
				t.Fatal(err)
			}
			if name == "upgrade" {
				req.Header.Set("Connection", "Upgrade")
				req.Header.Set("Upgrade", "echo")
			}
			res, err := s.Client().Do(req) // returns after the headers: a stream has sent nothing else yet
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if res.Header.Get("X-Ours") != "yes" || res.Header.Get("X-App") != "" {
				t.Errorf("%d %v", res.StatusCode, res.Header)
			}
			switch name {
			case "flusher", "controller":
				gate <- struct{}{}
			case "upgrade":
				if _, err := fmt.Fprint(res.Body.(io.Writer), "hello\n"); err != nil {
					t.Error(err)
				}
			}
			if line, err := bufio.NewReader(res.Body).ReadString('\n'); line != "hello\n" {
				t.Errorf("%q, %v", line, err)
			}
		})
	}
}
