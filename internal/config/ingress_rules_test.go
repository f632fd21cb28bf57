package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

const hash = "$2a$10$Xl0yhvzLIaJCDdKBS0Lld.ksK7c2Zytg/ZKFdtIYYQUv8rUfvCR4W"

func TestRulesInCommonForms(t *testing.T) {
	for content, want := range map[string]api.EdgeSpec{
		"https: on":     {HTTPS: ptr(fsm.HTTPSOn)},
		"https: true":   {HTTPS: ptr(fsm.HTTPSOn)},
		"https: off":    {HTTPS: ptr(fsm.HTTPSOff)},
		"https: false":  {HTTPS: ptr(fsm.HTTPSOff)},
		"https: only":   {HTTPS: ptr(fsm.HTTPSOnly)},
		"spa: true":     {SPA: new(true)},
		"redirects: []": {Redirects: []fsm.Redirect{}},
		"redirects:\n  /b/*: /c/:splat\n  www.example.org: https://example.org\n  /a: /d\n  x-note: x\n  x-y.example.org: /e": {Redirects: []fsm.Redirect{
			{From: "/b/*", To: "/c/:splat"}, {From: "www.example.org", To: "https://example.org"}, {From: "/a", To: "/d"}, {From: "x-y.example.org", To: "/e"}}},
		"redirects:\n- from: /a\n  to: /b\n- {from: /c, to: /d, status: 302, x-why: y}": {Redirects: []fsm.Redirect{{From: "/a", To: "/b"}, {From: "/c", To: "/d", Status: 302}}},
		"headers: {}": {Headers: []fsm.HeaderRule{}},
		"headers:\n  /a/*: {x-robots-tag: noindex}\n  x-frame-options: DENY\n  Server: ''": {Headers: []fsm.HeaderRule{
			{Path: "/*", Set: map[string]string{"x-frame-options": "DENY", "Server": ""}}, {Path: "/a/*", Set: map[string]string{"x-robots-tag": "noindex"}}}},
		"access: {networks: 10.0.0.0/8}":                                      {Access: &fsm.Access{Networks: []string{"10.0.0.0/8"}}},
		"access:\n  users:\n    x-team: " + hash:                              {Access: &fsm.Access{Users: map[string]string{"x-team": hash}}},
		"access: {users: {team: '" + hash + "'}}":                             {Access: &fsm.Access{Users: map[string]string{"team": hash}}},
		"access: {users: {team: \"" + hash + "\"}}":                           {Access: &fsm.Access{Users: map[string]string{"team": hash}}},
		"access: {users: {team: " + hash + "}}":                               {Access: &fsm.Access{Users: map[string]string{"team": hash}}},
		"access: {users: {team: '${HASH}'}}":                                  {Access: &fsm.Access{Users: map[string]string{"team": hash}}},
		"access:\n  users:\n    team: " + strings.ReplaceAll(hash, "$", "$$"): {Access: &fsm.Access{Users: map[string]string{"team": hash}}},
		"limits: {body: 10MB}":                                                {Limits: &fsm.EdgeLimits{Body: 10_000_000}},
		"limits: {time: 1m30s}":                                               {Limits: &fsm.EdgeLimits{Time: 90_000}},
	} {
		got := read(t, content, here("", map[string]string{"HASH": hash}))
		if diff := cmp.Diff(Project{Spec: api.Spec{Edge: &want}}, got); diff != "" {
			t.Errorf("%q (-want +got):\n%s", content, diff)
		}
	}
}

func TestAnEnvironmentAddsRules(t *testing.T) {
	const content = `
redirects: {/a: /b, /c: /d}
headers: {/*: {X-A: a}}
access: {networks: 10.0.0.0/8}
environments:
  staging:
    redirects: {/a: /x, /e: /f}
    headers: {/*: {X-B: b}}
    access: {users: {team: ` + hash + `}}
`
	want := api.EdgeSpec{Redirects: []fsm.Redirect{{From: "/a", To: "/x"}, {From: "/c", To: "/d"}, {From: "/e", To: "/f"}},
		Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"X-A": "a", "X-B": "b"}}},
		Access:  &fsm.Access{Networks: []string{"10.0.0.0/8"}, Users: map[string]string{"team": hash}}}
	if diff := cmp.Diff(&want, read(t, content, here("staging", nil)).Spec.Edge); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestBadRulesNameFileLineAndKey(t *testing.T) {
	for _, tt := range []struct{ content, want, hint string }{
		{"https: maybe", ":1:https: \"maybe\" is not one of on, off, only", "one of these"},
		{"hsts: long", ":1:hsts: \"long\" is not a duration", "30s"},
		{"https: off\nhsts: 1h", ":2:hsts: hsts requires https", "one of the two"},
		{"redirects: /a", ":1:redirects: is a single value", "/old: /new"},
		{"redirects: [/a]", ":1:redirects: invalid redirect: expected a mapping, but the entry is a single value", "{from"},
		{"redirects:\n- {from: /a}", ":2:redirects: a redirect requires both \"from\" and \"to\"", "{from"},
		{"redirects:\n- {from: /a, to: /b}\n- {from: /a, to: /b, code: 301}", ":3:redirects: a redirect has the unknown key \"code\"", "status"},
		{"redirects:\n- {from: /a, to: /b, status: 200}", "the redirect from \"/a\" has the unsupported status 200", "301"},
		{"redirects:\n- {from: /a, to: /b, status: moved}", ":2:redirects: invalid redirect status \"moved\"", "301"},
		{"redirects:\n  /a: [1]", ":2:redirects./a: is a list", "single value"},
		{"redirects:\n  a: /b", "the redirect source \"a\" can never match", "/old/*"},
		{"headers: [a]", ":1:headers: is a list", "Name: value"},
		{"headers:\n  /a: b", ":2:headers./a: is a single value", "a mapping"},
		{"headers:\n  /a:\n    X-A: [b]", ":3:headers./a.X-A: is a list", "single value"},
		{"headers:\n  X-A:", ":2:headers.X-A: has no value", "remove the key"},
		{"headers: {Content-Length: 1}", ":1:headers: the header \"Content-Length\" cannot be set", ""},
		{"access: [10.0.0.0/8]", ":1:access: is a list", "a mapping"},
		{"access: {users: [team]}", ":1:access.users: is a list", "kontiki hash-password"},
		{"access:\n  users:\n    team: hunter2", ":3:access.users: the password of \"team\" is not a bcrypt hash", "kontiki hash-password"},
		{"access: {}", ":1:access: must list at least one user or network", `remove "access"`},
		{"port: 80\naccess: {users: {}}", ":2:access: must list at least one user or network", `remove "access"`},
		{"access: {users: {}, networks: []}", ":1:access: must list at least one user", `remove "access"`},
		{"access: {networks: [home]}", ":1:access.networks: invalid network \"home\"", "10.0.0.0/8"},
		{"limits: {body: 0}", ":1:limits.body: \"0\" is not a size", "MiB"},
		{"domains: example.org/shop", ":1:domains: \"example.org/shop\" is not a valid domain", "host name"},
		{"protocol: h3", ":1:protocol: \"h3\" is not one of http1, h2c", "one of these"},
		{"basic_auth: {}", ":1:basic_auth: unknown key", "access.users"},
		{"not_found: https://example.org/404.html", ":1:not_found:", "/errors/404.html"},
	} {
		_, err := ReadProject([]byte(tt.content), here("", nil))
		if e := errs.From(err); err == nil || e.Code != errs.Invalid || !strings.Contains(e.Message, tt.want) || !strings.Contains(e.Hint, tt.hint) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q:\n got %v\nwant %s (%s)", tt.content, err, tt.want, tt.hint)
		}
	}
}

func TestRedirectFromAnUnroutedHostWarns(t *testing.T) {
	for from, want := range map[string]int{"www.example.org": 0, "/a": 0, "shop.apps.example.org": 0, "old.example.org": 1, "old.example.org/a": 1} {
		r, said := here("", nil), []string{}
		r.Warn = func(what string) { said = append(said, what) }
		read(t, "project: shop\nredirects: {"+from+": https://example.org/b}\ndomains: [example.org, www.example.org]", r)
		if len(said) != want || want > 0 && !strings.Contains(said[0], "add old.example.org to domains") {
			t.Errorf("%s: %q", from, said)
		}
	}
}

func TestExamplesInTheDocsAreRead(t *testing.T) {
	count := 0
	for _, k := range projectKeys {
		if k.example == "" {
			continue
		}
		count++
		if !strings.HasPrefix(k.example, k.name+": ") || !strings.Contains(ProjectDocs(), "    Example: "+k.example+"\n") {
			t.Errorf("the example of %s is %q", k.name, k.example)
		}
		if p, err := ReadProject([]byte(k.example), Reading{}); err != nil || p.Spec.Edge == nil {
			t.Errorf("%s: %v", k.example, err)
		}
	}
	if count < len(edgeKeys()) {
		t.Errorf("%d of %d keys about requests have an example", count, len(edgeKeys()))
	}
}
