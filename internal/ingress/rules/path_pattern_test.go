package rules

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestPatterns(t *testing.T) {
	for _, tt := range []struct{ pattern, path, want string }{
		{"/a", "/a", "[]"},
		{"/", "/", "[]"},
		{"/", "/a", ""},
		{"/:x", "/a", "[{x a}]"},
		{"/:x", "/a/", "[{x a}]"},
		{"/:x", "/", ""},
		{"/:x", "/a/b", ""},
		{"/:year-:month/*", "/2024-05/x/y", "[{year 2024} {month 05} {splat x/y}]"},
		{"/*/edit", "/a/b/edit", "[{splat a/b}]"},
		{"/*/edit", "/edit/edit/edit", "[{splat edit/edit}]"},
		{"/:name.html", "/a.html.html", "[{name a.html}]"},
		{"/a:b", "/ax", "[{b x}]"},
		{"/1:2", "/1:2", "[]"},
		{"/a,b", "/a%2Cb", "[]"},
		{"/a%2fb", "/a/b", ""},
		{"/a%2fb", "/a%2Fb", "[]"},
		{"/:a:b", "/x", "refused"},
		{"/:a*", "/x", "refused"},
		{"/:a/:a", "/x", "refused"},
		{"/*/*", "/x", "refused"},
	} {
		p, ok := newPattern("", tt.pattern, true)
		got := "refused"
		if ok {
			got = ""
			if found, ok := p.match("example.org", canonical(tt.path)); ok {
				got = fmt.Sprint(found)
			}
		}
		if got != tt.want {
			t.Errorf("%s with %s: got %s, want %s", tt.pattern, tt.path, got, tt.want)
		}
	}
}

// A * matches what a regular expression would match.
func TestAPatternAgreesWithItsRegularExpression(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`/[ab/]{0,4}`)
		before, after, path := text.Draw(t, "before"), text.Draw(t, "after"), "/"+rapid.StringMatching(`[ab/]{0,10}`).Draw(t, "path")
		p, ok := newPattern("", before+"*"+after, true)
		if !ok {
			t.Fatal("refused")
		}
		same := regexp.MustCompile("^" + before + "(.*)" + after + "$")
		want := same.MatchString(path) || path != "/" && same.MatchString(strings.TrimSuffix(path, "/")) || same.MatchString(path+"/") && !strings.HasSuffix(path, "/")
		if _, got := p.match("", path); got != want {
			t.Fatalf("%s*%s with %s: %v", before, after, path, got)
		}
	})
}
