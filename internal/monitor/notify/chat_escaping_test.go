package notify

import (
	"strings"
	"testing"
)

// No text can escape its code span or start markup that a service would interpret.
func FuzzUsersTextEndsNoCode(f *testing.F) {
	for _, seed := range []string{hostile, "", "`", "&lt;", "\\`", "a.b.c", "@@", "::///"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		s = plain(s, maxText)
		if got := code(unlinked(s)); strings.Count(got, "`") != 2 || strings.Contains(got, "<!") || strings.Contains(got, "@all") {
			t.Errorf("code: %q becomes %q", s, got)
		}
		if got := slackCode(unlinked(s)); strings.Count(got, "`") != 2 || strings.ContainsAny(got, "<>") {
			t.Errorf("slack: %q becomes %q", s, got)
		}
		if got := strings.TrimSuffix(strings.TrimPrefix(htmlCode(s), "<code>"), "</code>"); strings.ContainsAny(got, "<>") {
			t.Errorf("HTML: %q becomes %q", s, got)
		}
		if got := strings.ReplaceAll(strings.ReplaceAll(domainless(unlinked(s)), joiner, ""), "\n", ""); got != s {
			t.Errorf("%q loses something: %q", s, got)
		}
	})
}
