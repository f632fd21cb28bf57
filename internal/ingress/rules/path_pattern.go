package rules

import (
	"net/http"
	"net/url"
	"strings"
)

// splat is the name of the variable that * captures.
const splat = "splat"

// maxParts limits the size of a pattern.
const maxParts = 50

// pattern matches a path with variables and, optionally, a host.
type pattern struct {
	host  string // "" matches any host
	parts []part // empty matches every path
}

// part is a literal, or a variable that matches up to the next literal.
type part struct {
	text string // the literal in canonical form; "" for a variable
	name string
	deep bool // whether the variable may contain slashes or be empty
}

// variable is a captured value in canonical form.
type variable struct{ name, value string }

// newPattern parses a path in which * matches anything and, if names is set, :name matches one segment. It reports
// false for adjacent, duplicate or too many variables.
func newPattern(host, path string, names bool) (pattern, bool) {
	p := pattern{host: strings.ToLower(host)}
	from := 0 // start of the current literal
	text := func(to int) {
		if from < to {
			p.parts = append(p.parts, part{text: canonical(path[from:to])})
		}
	}
	for i := 0; i < len(path); {
		v, size := part{name: splat, deep: true}, 1
		if path[i] != '*' {
			v = part{name: variableAt(path[i:])}
			size += len(v.name)
		}
		if v.name == "" || !v.deep && !names {
			i++
			continue
		}
		text(i)
		if n := len(p.parts); n > maxParts || n > 0 && p.parts[n-1].name != "" || p.has(v.name) {
			return p, false
		}
		p.parts = append(p.parts, v)
		i += size
		from = i
	}
	text(len(path))
	return p, true
}

// has reports whether one of the variables has the name.
func (p pattern) has(name string) bool {
	for _, x := range p.parts {
		if x.name == name {
			return true
		}
	}
	return false
}

// variableAt returns the name of the variable at the start of s, or "".
func variableAt(s string) string {
	if len(s) < 2 || s[0] != ':' || !letter(s[1]) {
		return ""
	}
	n := 2
	for n < len(s) && (letter(s[n]) || s[n] == '_' || s[n] >= '0' && s[n] <= '9') {
		n++
	}
	return s[1:n]
}

func letter(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' }

// match matches a host and a canonical path, ignoring a trailing slash.
func (p pattern) match(host, path string) ([]variable, bool) {
	if p.host != "" && p.host != host {
		return nil, false
	}
	if len(p.parts) == 0 {
		return nil, true
	}
	found, ok := match(p.parts, path)
	if ok || path == "/" {
		return found, ok
	}
	if bare, slash := strings.CutSuffix(path, "/"); slash {
		return match(p.parts, bare)
	}
	return match(p.parts, path+"/")
}

// match runs in linear time, without backtracking: a variable ends at the first occurrence of the next literal, and a
// final literal is anchored at the end.
func match(parts []part, path string) (found []variable, ok bool) {
	for i := 0; i < len(parts); i++ {
		v := parts[i]
		if v.name == "" {
			if path, ok = strings.CutPrefix(path, v.text); !ok {
				return nil, false
			}
			continue
		}
		value, rest := path, ""
		if i+1 < len(parts) {
			next := parts[i+1].text
			at := strings.Index(path, next)
			if i+2 == len(parts) {
				at = len(path) - len(next)
			}
			if at < 0 || !strings.HasPrefix(path[at:], next) {
				return nil, false
			}
			value, rest = path[:at], path[at+len(next):]
			i++
		}
		if !v.deep && (value == "" || strings.Contains(value, "/")) {
			return nil, false
		}
		found, path = append(found, variable{v.name, value}), rest
	}
	return found, path == ""
}

// canonical normalizes the escaping of a path, so that equal paths compare equal. Escaped slashes stay escaped.
func canonical(path string) string {
	if strings.IndexFunc(path, func(r rune) bool {
		return r >= 0x80 || !letter(byte(r)) && !strings.ContainsRune("0123456789-_.~/$&+,:;=@", r)
	}) < 0 {
		return path
	}
	parts := strings.Split(path, "/")
	for i, p := range parts {
		if plain, err := url.PathUnescape(p); err == nil {
			p = plain
		}
		u := url.URL{Path: "/" + p}
		parts[i] = strings.ReplaceAll(u.EscapedPath()[1:], "/", "%2F")
	}
	return strings.Join(parts, "/")
}

func pathOf(r *http.Request) string { return canonical(r.URL.EscapedPath()) }

// fill substitutes escaped variables into text. Unknown names are left unchanged.
func fill(text string, found []variable, escape func(string) string) string {
	if len(found) == 0 || !strings.Contains(text, ":") {
		return text
	}
	var b strings.Builder
	for text != "" {
		name := variableAt(text)
		taken := 0
		for _, v := range found {
			if name != "" && v.name == name {
				b.WriteString(escape(v.value))
				taken = 1 + len(name)
			}
		}
		if taken == 0 {
			b.WriteByte(text[0])
			taken = 1
		}
		text = text[taken:]
	}
	return b.String()
}

func verbatim(s string) string { return s }

// forQuery re-escapes a canonical value for a query string.
func forQuery(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		s = plain
	}
	return url.QueryEscape(s)
}
