package errs

import (
	"strings"
	"testing"
)

// Text is truncated at a character boundary.
func TestClip(t *testing.T) {
	for _, c := range []struct{ text, want string }{{"aß", "a…"}, {"a", "a"}, {"ab", "ab"}, {"ß", "ß"}, {"\xffa", "\xffa"}, {"", ""}} {
		if got := ClipTo(c.text, 2); got != c.want {
			t.Errorf("%q is cut to %q", c.text, got)
		}
	}
}

// Line removes line breaks and characters that change the text direction.
func TestLine(t *testing.T) {
	for text, want := range map[string]string{
		" no\nsuch\tfile \n": "no such file", "a\u202eb\xffc\u2028d": "a b c d", "the\x1b[31m end": "the [31m end", "": "",
		strings.Repeat("ß", 451): strings.Repeat("ß", 450) + "…",
	} {
		if got := Line(text); got != want {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}
