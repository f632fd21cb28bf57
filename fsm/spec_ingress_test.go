package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

const someHash = "$2a$10$abcdefghijklmnopqrstuuEvpZbRRTqD1pLxyf4uV4bTqZ7ZsFz4K"

func TestAcceptedRules(t *testing.T) {
	for name, e := range map[string]Edge{
		"nothing":  {},
		"https":    {HTTPS: HTTPSOnly, HSTS: maxHSTS, Protocol: ProtocolH2C},
		"a site":   {SPA: true, NotFound: "/errors/404.html"},
		"a domain": {DomainCheck: "/internal/domains"},
		"redirects": {Redirects: []Redirect{{From: "/old", To: "/new"}, {From: "/old/*", To: "/new/:splat", Status: 301},
			{From: "www.example.org", To: "https://example.org"}, {From: "www.example.org/a*", To: "http://example.org:8080?x=1#y"}, {From: "/alt/größe", To: "/size"}}},
		"redirects that only look like a circle": {Redirects: []Redirect{{From: "/a", To: "/a/"}, {From: "/b", To: "/c#x"}, {From: "/c", To: "/d"}, {From: "/c", To: "/b"}, {From: "/e*", To: "/"},
			{From: "/e/1", To: "/e/2"}, {From: "/e/2", To: "/e/1"}, {From: "/f", To: "https://example.org/f"}, {From: "www.example.org/g", To: "/h"}, {From: "/h", To: "/g"}, {From: "/i", To: "/:splatter"}}},
		"headers": {Headers: []HeaderRule{{Path: "/", Set: map[string]string{"X-Frame-Options": "DENY", "Server": ""}}, {Path: "/assets/*", Set: map[string]string{"cache-control": "max-age=60"}}}},
		"access":  {Access: Access{Users: map[string]string{"team": someHash}, Networks: []string{"10.0.0.0/8", "192.0.2.1", "2001:db8::/32", "::1"}}},
		"limits":  {Limits: EdgeLimits{Body: 1 << 50, Time: Longest}},
	} {
		spec := DefaultSpec()
		spec.Edge = e
		if err := spec.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRulesThatAreRefused(t *testing.T) {
	redirect := func(from, to string) Edge { return Edge{Redirects: []Redirect{{From: from, To: to}}} }
	header := func(path, name, value string) Edge {
		return Edge{Headers: []HeaderRule{{Path: path, Set: map[string]string{name: value}}}}
	}
	user := func(name, hash string) Edge { return Edge{Access: Access{Users: map[string]string{name: hash}}} }
	network := func(n string) Edge { return Edge{Access: Access{Networks: []string{n}}} }
	many := make([]Redirect, maxRedirects+1)
	long := make([]Redirect, 200)
	for i := range long {
		long[i] = Redirect{From: "/" + strings.Repeat("x", 2000), To: "/"}
	}
	for _, tt := range []struct {
		field string
		e     Edge
	}{
		{"https", Edge{HTTPS: "yes"}},
		{"hsts", Edge{HSTS: -1}},
		{"hsts", Edge{HSTS: maxHSTS + 1}},
		{"hsts", Edge{HSTS: 1, HTTPS: HTTPSOff}},
		{"protocol", Edge{Protocol: "h3"}},
		{"not_found", Edge{NotFound: "404.html"}},
		{"not_found", Edge{NotFound: "/a?b"}},
		{"domain_check", Edge{DomainCheck: "https://example.org/x"}},
		{"limits.body", Edge{Limits: EdgeLimits{Body: -1}}},
		{"limits.time", Edge{Limits: EdgeLimits{Time: Longest + 1}}},
		{"redirects", redirect("", "/x")},
		{"redirects", redirect("old", "/x")},
		{"redirects", redirect("/a b", "/x")},
		{"redirects", redirect("/a?b=c", "/x")},
		{"redirects", redirect("/a*b", "/x")},
		{"redirects", redirect("/a/*/*", "/x")},
		{"redirects", redirect("Www.example.org", "/x")},
		{"redirects", redirect("/a", "")},
		{"redirects", redirect("/a", "b")},
		{"redirects", redirect("/a", "//example.org")},
		{"redirects", redirect("/a", `/\example.org`)},
		{"redirects", redirect("/a", "ftp://example.org")},
		{"redirects", redirect("/a", "javascript:x")},
		{"redirects", redirect("/a", "https://")},
		{"redirects", redirect("/a/*", "https://:splat")},
		{"redirects", redirect("/a/*", "https://example.org:splat/")},
		{"redirects", redirect("/a/*", "https://example.org@example.com/")},
		{"redirects", redirect("/a", "/b\r\nSet-Cookie: x")},
		{"redirects", Edge{Redirects: []Redirect{{From: "/a", To: "/b", Status: 200}}}},
		{"redirects", redirect("/a", "/b/:splat")},
		{"redirects", redirect("www.example.org", "https://example.org/:splat?x=:splat_2")},
		{"redirects", Edge{Redirects: []Redirect{{From: "/a", To: "/b"}, {From: "/b", To: "/a"}}}},
		{"redirects", Edge{Redirects: []Redirect{{From: "/in", To: "/a?x=1"}, {From: "/a/", To: "/b#x"}, {From: "/b", To: "/"}, {From: "/", To: "/a"}}}},
		{"redirects", Edge{Redirects: many}},
		{"redirects", Edge{Redirects: long}},
		{"headers", header("assets", "X-A", "b")},
		{"headers", header("/a*b", "X-A", "b")},
		{"headers", header("/", "X A", "b")},
		{"headers", header("/", "", "b")},
		{"headers", header("/", "X-A", "b\nc")},
		{"headers", header("/", "X-A", strings.Repeat("x", maxHeaderValue+1))},
		{"headers", header("/", "Content-Length", "1")},
		{"headers", header("/", "Kontiki-Release", "x")},
		{"headers", Edge{Headers: []HeaderRule{{Path: "/"}}}},
		{"headers", Edge{Headers: []HeaderRule{{Path: "/", Set: map[string]string{"X-A": "1", "x-a": "2"}}}}},
		{"headers", Edge{Headers: make([]HeaderRule, maxHeaderRules+1)}},
		{"access.users", user("", someHash)},
		{"access.users", user("a:b", someHash)},
		{"access.users", user("team", "secret")},
		{"access.users", user("team", strings.Replace(someHash, "$10$", "$31$", 1))},
		{"access.users", user("team", someHash[:59]+"!")},
		{"access.networks", network("10.0.0.0/33")},
		{"access.networks", network("example.org")},
		{"access.networks", network("fe80::1%eth0")},
		{"access", Edge{Access: Access{Networks: make([]string, maxNetworks+1)}}},
	} {
		spec := DefaultSpec()
		spec.Edge = tt.e
		e := errs.From(spec.Validate())
		if e == nil || e.Code != errs.Invalid || e.Field != tt.field || e.Hint == "" || strings.Contains(e.Message, "secret") {
			t.Errorf("%.200v: %v", tt.e, e)
		}
	}
}

func TestRedirectCycleIsReported(t *testing.T) {
	e := Edge{Redirects: []Redirect{{From: "/in", To: "/x"}, {From: "/x", To: "/y"}, {From: "/y", To: "/"}, {From: "/", To: "/x"}}}
	if err := e.checkRedirects(); err == nil || !strings.Contains(err.Error(), `from "/x" to "/" and back`) {
		t.Error(err)
	}
}
