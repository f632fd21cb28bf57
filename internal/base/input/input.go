// Package input parses the values that users type: durations, sizes, booleans, lists, domains and paths. Files, flags,
// settings, environment variables and the dashboard all use it, so a value means the same everywhere.
//
// Any unambiguous input is accepted, regardless of its case or surrounding whitespace. Errors have the code
// errs.Invalid and a hint.
package input

import (
	"path"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/idna"

	"kontiki/errs"
)

// blank reports whether r is whitespace, a byte order mark or a zero-width character.
func blank(r rune) bool {
	return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' || r == '\u2060'
}

// Trim removes the whitespace and invisible characters that copying and pasting adds around a value.
func Trim(s string) string { return strings.TrimFunc(s, blank) }

// List splits a value at commas and whitespace.
func List(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || blank(r) })
}

// Keyword normalizes a value from a fixed set of lowercase words.
func Keyword(s string) string { return strings.ToLower(Trim(s)) }

// Bool parses true or false, and the other spellings of YAML and Go flags, such as yes, Off or 1.
func Bool(s string) (bool, error) {
	switch Keyword(s) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, invalid("use true or false", "%q is neither true nor false", errs.Clip(s))
}

// Int parses a decimal integer.
func Int(s string) (int, error) {
	n, err := strconv.Atoi(Trim(s))
	if err != nil {
		return 0, invalid("use digits only, such as 10", "%q is not a whole number", errs.Clip(s))
	}
	return n, nil
}

// Domain normalizes a host name: lowercase, in Punycode, without a trailing dot, and without the scheme and slash that
// a browser's address bar adds. A leading "*." and a port are kept. Domain does not validate the result.
func Domain(s string) string {
	host := Trim(s)
	for _, scheme := range []string{"https://", "http://"} {
		if len(host) > len(scheme) && strings.EqualFold(host[:len(scheme)], scheme) {
			host = host[len(scheme):]
			break
		}
	}
	name, wildcard := strings.CutPrefix(strings.TrimSuffix(host, "/"), "*.")
	if ascii, err := idna.Lookup.ToASCII(name); err == nil {
		name = ascii
	}
	name = strings.TrimSuffix(name, ".")
	if name == "" || strings.HasSuffix(name, ".") || strings.ContainsFunc(name, func(r rune) bool { return r == '/' || r <= ' ' || r > '~' }) {
		return Trim(s) // not a host name: return it as typed, so that the caller's error quotes the original
	}
	if name = strings.ToLower(name); wildcard {
		return "*." + name
	}
	return name
}

// Path normalizes a file path such as ./dist, dist/ or .\dist. It does not check where the path leads.
func Path(s string) string {
	if s = Trim(s); s == "" {
		return ""
	}
	return path.Clean(strings.ReplaceAll(s, `\`, "/"))
}

// URLPath normalizes the path of a URL by adding a missing leading slash. A full URL is left for the caller to reject.
func URLPath(s string) string {
	if s = Trim(s); s == "" || s[0] == '/' || strings.Contains(s, "://") {
		return s
	}
	return "/" + strings.TrimPrefix(s, "./")
}

func invalid(hint, format string, args ...any) error {
	return errs.New(errs.Invalid, format, args...).WithHint("%s", hint)
}
