package rules

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// The rule files of a static site, in the format of Netlify and Cloudflare Pages.
const (
	RedirectsFile = "_redirects"
	HeadersFile   = "_headers"
)

// MaxFileBytes is the maximum number of bytes read from a rule file.
const MaxFileBytes = 1 << 20

const maxFileRules = 10_000

// fileRule is a line of _redirects: a redirect or, with status 200 or 4xx, a rewrite.
type fileRule struct {
	redirect
	params []param
	force  bool // applies even if the file exists
}

// param is a query parameter that a rule requires. If name is set, its value is captured as a variable.
type param struct{ key, value, name string }

// leads reports whether the rule is a redirect rather than a rewrite.
func (r fileRule) leads() bool { return r.status >= 300 && r.status < 400 }

// readRedirects parses the lines of _redirects: from [query] to [status][!]. Invalid lines are skipped and reported to
// note.
func readRedirects(text string, note func(line int, what string)) (rules []fileRule) {
	for n, line := range lines(text, note) {
		fields := strings.Fields(line)
		for i, f := range fields {
			if strings.HasPrefix(f, "#") {
				fields = fields[:i]
				break
			}
		}
		if len(fields) == 0 {
			continue
		}
		r, wrong := readRedirect(fields)
		switch {
		case wrong != "":
			note(n, wrong)
		case len(rules) == maxFileRules:
			note(n, "the limit is "+strconv.Itoa(maxFileRules)+" rules; the rest of the file is ignored too")
			return rules
		default:
			rules = append(rules, r)
		}
	}
	return rules
}

// lines iterates over the numbered lines of a file.
func lines(text string, note func(line int, what string)) func(func(int, string) bool) {
	return func(yield func(int, string) bool) {
		cut := len(text) > MaxFileBytes
		if cut {
			text = text[:strings.LastIndexByte(text[:MaxFileBytes], '\n')+1]
		}
		n := 0
		for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
			if n++; !yield(n, strings.TrimRight(line, " \t\r\n")) {
				return
			}
		}
		if cut {
			note(n+1, "the file exceeds the limit of 1 MiB; the rest of the file is ignored too")
		}
	}
}

// readRedirect parses one rule, or returns why it is invalid.
func readRedirect(fields []string) (r fileRule, wrong string) {
	host, path := splitHostPath(fields[0])
	if path == "" {
		return r, "a rule must start with a path or URL"
	}
	var ok bool
	if r.from, ok = newPattern(bareHost(host), path, true); !ok {
		return r, "the path has duplicate, adjacent or too many variables"
	}
	fields = fields[1:]
	for len(fields) > 0 && !isTarget(fields[0]) {
		key, value, is := strings.Cut(fields[0], "=")
		if !is || key == "" {
			return r, "the target path or URL is missing"
		}
		r.params = append(r.params, param{key: key, value: value, name: wholeVariable(value)})
		fields = fields[1:]
	}
	if len(fields) == 0 {
		return r, "the target path or URL is missing"
	}
	r.to, r.status = fields[0], http.StatusMovedPermanently
	if len(fields) > 1 && fields[1][0] >= '0' && fields[1][0] <= '9' {
		number, force := strings.CutSuffix(fields[1], "!")
		n, err := strconv.Atoi(number)
		if err != nil {
			n = 0
		}
		r.status, r.force = n, force
		fields = fields[1:]
	}
	if len(fields) > 1 {
		return r, "conditions, such as Country= or Language=, are not supported"
	}
	return r, r.unsupportedReason()
}

// unsupportedReason returns why a parsed rule is unsupported, or "".
func (r fileRule) unsupportedReason() string {
	host, path := splitHostPath(r.to)
	_, port, numbered := strings.Cut(host, ":")
	_, err := strconv.ParseUint(port, 10, 16)
	switch {
	case strings.Contains(host, "@") || numbered && err != nil:
		return "the target URL must have a literal host and port, without credentials or variables"
	case slices.Contains([]int{301, 302, 303, 307, 308}, r.status):
		return ""
	case r.status != http.StatusOK && (r.status < 400 || r.status > 499):
		return "the status must be 200, 301, 302, 303, 307, 308 or 4xx"
	case host != "":
		return "proxying to other servers is not supported; use a 302 or 307 redirect"
	case strings.HasPrefix(path, "/.netlify/"):
		return "functions are not supported"
	}
	return ""
}

func isTarget(s string) bool {
	_, path := splitHostPath(s)
	return path != ""
}

// splitHostPath splits a URL or path into host and path. The path is "" if s is neither.
func splitHostPath(s string) (host, path string) {
	if strings.HasPrefix(s, "/") {
		return "", s
	}
	rest, ok := strings.CutPrefix(s, "https://")
	if !ok {
		rest, ok = strings.CutPrefix(s, "http://")
	}
	host, path, _ = strings.Cut(rest, "/")
	if !ok || host == "" {
		return "", ""
	}
	return host, "/" + path
}

// wholeVariable returns the variable's name if s is exactly one variable, otherwise "".
func wholeVariable(s string) string {
	if name := variableAt(s); len(name)+1 == len(s) {
		return name
	}
	return ""
}

// match matches a request against the rule, and returns the request without the query parameters that the rule
// consumed.
func (r fileRule) match(req *http.Request, host, path string) ([]variable, *http.Request, bool) {
	found, ok := r.from.match(host, path)
	if !ok || len(r.params) == 0 {
		return found, req, ok
	}
	query := req.URL.Query()
	for _, p := range r.params {
		value := query.Get(p.key)
		if !query.Has(p.key) || p.name == "" && value != p.value {
			return nil, req, false
		}
		if p.name != "" {
			found = append(found, variable{p.name, url.PathEscape(value)})
		}
	}
	for _, p := range r.params {
		query.Del(p.key)
	}
	return found, moved(req, req.URL.EscapedPath(), query.Encode()), true
}

// moved returns a copy of the request with another path and query.
func moved(req *http.Request, path, query string) *http.Request {
	out := req.WithContext(req.Context())
	u := *req.URL
	u.RawPath, u.RawQuery = path, query
	if plain, err := url.PathUnescape(path); err == nil {
		u.Path = plain
	}
	out.URL = &u
	return out
}
