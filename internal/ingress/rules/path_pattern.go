package rules

import (
	"net/url"
	"slices"
	"strings"
)

// splat is the name of the variable that holds the text matched by a pattern's first *.
const splat = "splat"

// unnamed is the variable name for every * after the first. Targets cannot refer to it.
const unnamed = "*"

// maxParts limits the size of a pattern.
const maxParts = 50

// maxBacktrack is the maximum path length for which matching backtracks. No file has a longer path.
const maxBacktrack = 4096

// pattern matches a path with variables and, optionally, a host.
type pattern struct {
	host  []part // empty matches every host; see hostParts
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

// newPattern parses a host and a path, in which * matches anything and :name matches one label or segment. Directly
// after a letter or digit, as in /wiki/Talk:Home, :name is a variable only if target uses it. newPattern reports false
// for adjacent, duplicate or too many variables.
func newPattern(host, path, target string) (p pattern, ok bool) {
	if p.host, ok = parseParts(hostParts(host), target, strings.ToLower); !ok {
		return p, false
	}
	for i := range p.host {
		if p.host[i].deep { // the name splat is reserved for a * in the path
			p.host[i].name = unnamed
		}
	}
	p.parts, ok = parseParts(path, target, func(s string) string { return canonical(composed(s)) })
	return p, ok
}

// hostParts replaces the dots in a host with slashes, so that labels match like path segments.
func hostParts(host string) string { return strings.ReplaceAll(host, ".", "/") }

func parseParts(text, target string, literal func(string) string) ([]part, bool) {
	var p pattern
	from := 0 // start of the current literal
	flush := func(to int) {
		if from < to {
			p.parts = append(p.parts, part{text: literal(text[from:to])})
		}
	}
	for i := 0; i < len(text); {
		v, size := part{name: splat, deep: true}, 1
		if text[i] != '*' {
			v = part{name: variableAt(text[i:])}
			size += len(v.name)
		} else if p.has(splat) {
			v.name = unnamed
		}
		if v.name == "" || !v.deep && i > from && alphanumeric(text[i-1]) && !uses(target, v.name) {
			i++
			continue
		}
		flush(i)
		if n := len(p.parts); n > maxParts || n > 0 && p.parts[n-1].name != "" || v.name != unnamed && p.has(v.name) {
			return nil, false
		}
		p.parts = append(p.parts, v)
		i += size
		from = i
	}
	flush(len(text))
	return p.parts, true
}

// uses reports whether text refers to the variable.
func uses(text, name string) bool {
	for {
		i := strings.Index(text, ":"+name)
		if i < 0 || variableAt(text[i:]) == name {
			return i >= 0
		}
		text = text[i+1:]
	}
}

// has reports whether one of the variables has the name.
func (p pattern) has(name string) bool {
	return slices.ContainsFunc(p.parts, func(x part) bool { return x.name == name })
}

// variableAt returns the name of the variable at the start of s, or "".
func variableAt(s string) string {
	if len(s) < 2 || s[0] != ':' || !letter(s[1]) {
		return ""
	}
	n := 2
	for n < len(s) && (alphanumeric(s[n]) || s[n] == '_') {
		n++
	}
	return s[1:n]
}

func letter(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' }

func alphanumeric(c byte) bool { return letter(c) || c >= '0' && c <= '9' }

// match matches a host and a canonical path, ignoring a trailing slash.
func (p pattern) match(host, path string) ([]variable, bool) {
	found, ok := p.matchPath(path)
	if !ok || len(p.host) == 0 {
		return found, ok
	}
	labels, ok := match(p.host, hostParts(host))
	return append(found, labels...), ok
}

func (p pattern) matchPath(path string) ([]variable, bool) {
	if len(p.parts) == 0 {
		return nil, true
	}
	if first := p.parts[0].text; len(first) > 1 && !strings.HasPrefix(path, first[:len(first)-1]) {
		return nil, false // fast path: most patterns are rejected by their prefix, without allocating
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

// match matches a whole path. A variable ends at the first occurrence of the next literal, and a final literal is
// anchored at the end. After a mismatch only the most recent * is extended, so matching never takes exponential time.
func match(parts []part, path string) (found []variable, ok bool) {
	star, starAt, starFound, skip := -1, 0, 0, 0 // backtracking state for the most recent *; skip is the minimum length to try next
	for i, at := 0, 0; ; {
		if i == len(parts) && at == len(path) {
			return found, true
		}
		size := -1
		switch {
		case i == len(parts):
		case parts[i].name == "":
			if strings.HasPrefix(path[at:], parts[i].text) {
				size = len(parts[i].text)
			}
		case parts[i].deep:
			if i != star {
				star, starAt, starFound, skip = i, at, len(found), 0
			}
			if size = variableSize(parts[i+1:], path[at:], skip); size < 0 {
				return nil, false
			}
			skip = size + 1
		default:
			if size = variableSize(parts[i+1:], path[at:], 1); size > 0 && strings.Contains(path[at:at+size], "/") {
				size = -1
			}
		}
		switch {
		case size >= 0:
			if parts[i].name != "" {
				found = append(found, variable{parts[i].name, path[at : at+size]})
			}
			i, at = i+1, at+size
		case star < 0 || len(path) > maxBacktrack:
			return nil, false
		default:
			i, at, found = star, starAt, found[:starFound]
		}
	}
}

// variableSize returns the length of the variable at the start of path, or -1 if the variable does not match. least is
// the minimum length, and rest holds the parts that follow the variable.
func variableSize(rest []part, path string, least int) int {
	size := len(path)
	switch {
	case least > len(path):
		return -1
	case len(rest) == 1:
		size -= len(rest[0].text)
	case len(rest) > 1:
		if size = strings.Index(path[least:], rest[0].text); size >= 0 {
			size += least
		}
	}
	if size < least {
		return -1
	}
	return size
}

// anySegment stands for an arbitrary segment in an example path. No literal matches it.
const anySegment = "%00"

// example returns a path that is representative of all paths that the parts match, and the values of the variables in
// it.
func example(parts []part) (path string, found []variable) {
	for _, x := range parts {
		value := x.text
		if x.name != "" {
			if value = anySegment; x.deep {
				value += strings.Repeat("/"+anySegment, 7) // use more segments than a realistic pattern has, so that only another * matches them
			}
			found = append(found, variable{x.name, value})
		}
		path += value
	}
	return path, found
}

// covers reports whether p matches everything that other matches.
func (p pattern) covers(other pattern) bool {
	host, _ := example(other.host)
	path, _ := example(other.parts)
	_, ok := p.match(host, path)
	return ok && (len(other.parts) > 0 || len(p.parts) == 0)
}

// specificity returns the total length of the pattern's literals. Of two matching patterns, the one with the higher
// value is more specific.
func (p pattern) specificity() (n int) {
	for _, parts := range [][]part{p.host, p.parts} {
		for _, x := range parts {
			n += len(x.text)
		}
	}
	return n
}

// canonical normalizes the escaping of a path, so that equal paths compare equal. Escaped slashes stay escaped.
func canonical(path string) string {
	if needsNoEscaping(path) {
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

func needsNoEscaping(path string) bool {
	for i := range len(path) {
		if c := path[i]; c >= 0x80 || !alphanumeric(c) && strings.IndexByte("/.-_~$&+,:;=@", c) < 0 {
			return false
		}
	}
	return true
}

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
func forQuery(s string) string { return url.QueryEscape(unescaped(s)) }
