package errs

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Clip truncates user input to 80 bytes for use in a message, and appends "…" if it was longer.
func Clip(s string) string { return ClipTo(s, 80) }

// ClipTo truncates s to at most the given number of bytes, at a character boundary, and appends "…" if it was longer.
func ClipTo(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

// Line converts another program's output into one printable line of less than 1,000 bytes, for messages and logs.
func Line(s string) string {
	words := strings.FieldsFunc(s, func(r rune) bool { return r == ' ' || r == utf8.RuneError || !unicode.IsPrint(r) })
	return ClipTo(strings.Join(words, " "), 900)
}
