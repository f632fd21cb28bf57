package rules

import (
	"fmt"
	"regexp"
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
		{"/wiki/Talk:Home", "/wiki/Talk:Home", "[]"},
		{"/wiki/Talk:Home", "/wiki/Talk:Other", ""},
		{"/*/chunks/*", "/en/chunks/a/b.js", "[{splat en} {* a/b.js}]"},
		{"/*/:file.js", "/a/b/c.js", "[{splat a/b} {file c}]"},
		{"/gr%C3%BC%C3%9Fe", "/grüße", "[]"},
		{"/gru\u0308ße", "/grüße", "[]"},
	} {
		p, ok := newPattern("", tt.pattern, "/:b")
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

// Variables match what a regular expression would match.
func TestAPatternAgreesWithItsRegularExpression(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		literal := rapid.StringMatching(`[-/][ab/]{0,2}`)
		text, expr := "/", "^/"
		for i := range rapid.IntRange(1, 3).Draw(t, "variables") {
			name, class := "*", ".*"
			if rapid.Bool().Draw(t, "segment") {
				name, class = fmt.Sprint(":v", i), "[^/]+"
			}
			before := literal.Draw(t, "literal")
			text, expr = text+before+name, expr+before+class
		}
		end := rapid.OneOf(literal, rapid.Just("")).Draw(t, "end")
		path := "/" + rapid.StringMatching(`[-/][-ab/]{0,10}`).Draw(t, "path")
		p, ok := newPattern("", text+end, text)
		if !ok {
			t.Fatal("refused")
		}
		if _, got := match(p.parts, path); got != regexp.MustCompile(expr+end+"$").MatchString(path) {
			t.Fatalf("%s with %s: %v", text+end, path, got)
		}
	})
}
