package rules

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// The files in which sites bring rules of their own, in the form that Netlify and Cloudflare Pages read.
const (
	RedirectsFile = "_redirects"
	HeadersFile   = "_headers"
)

// MostFileBytes is how much is read of one.
const MostFileBytes = 1 << 20

const mostFileRules = 10_000

// fileRule is a line of _redirects: a redirect, or with a status of 200 or 4xx a page that is given in place of the one asked for.
type fileRule struct {
	redirect
	params []param
	force  bool // even where the site has a file
}

// param is one of a query that a rule asks for. With a name the value is a variable.
type param struct{ key, value, name string }

// leads reports whether browsers are sent elsewhere, and not given another page.
func (r fileRule) leads() bool { return r.status >= 300 && r.status < 400 }

// readRedirects reads the lines of _redirects: from [query] to [status][!]. What is not understood is left out and told to note.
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
		case len(rules) == mostFileRules:
			note(n, "a file may have "+strconv.Itoa(mostFileRules)+" rules; this one and those below are left out")
			return rules
		default:
			rules = append(rules, r)
		}
	}
	return rules
}

// lines gives the lines by their number.
func lines(text string, note func(line int, what string)) func(func(int, string) bool) {
	return func(yield func(int, string) bool) {
		cut := len(text) > MostFileBytes
		if cut {
			text = text[:strings.LastIndexByte(text[:MostFileBytes], '\n')+1]
		}
		n := 0
		for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
			if n++; !yield(n, strings.TrimRight(line, " \t\r\n")) {
				return
			}
		}
		if cut {
			note(n+1, "a file may have 1 MiB; this line and those below are left out")
		}
	}
}

// readRedirect reads one rule, or says what is wrong with it.
func readRedirect(fields []string) (r fileRule, wrong string) {
	host, path := divided(fields[0])
	if path == "" {
		return r, "the rule does not begin with a path or an address"
	}
	var ok bool
	if r.from, ok = newPattern(bareHost(host), path, true); !ok {
		return r, "the path has two variables of one name, two with nothing between them, or too many"
	}
	fields = fields[1:]
	for len(fields) > 0 && !isTarget(fields[0]) {
		key, value, is := strings.Cut(fields[0], "=")
		if !is || key == "" {
			return r, "no path or address to lead to follows"
		}
		r.params = append(r.params, param{key: key, value: value, name: wholeVariable(value)})
		fields = fields[1:]
	}
	if len(fields) == 0 {
		return r, "no path or address to lead to follows"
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
	return r, r.wrong()
}

// wrong says why a rule that can be read cannot be followed, "" when it can.
func (r fileRule) wrong() string {
	host, path := divided(r.to)
	_, port, numbered := strings.Cut(host, ":")
	_, err := strconv.ParseUint(port, 10, 16)
	switch {
	case strings.Contains(host, "@") || numbered && err != nil:
		return "the address has something else than a host and a port; a variable cannot stand for them"
	case slices.Contains([]int{301, 302, 303, 307, 308}, r.status):
		return ""
	case r.status != http.StatusOK && (r.status < 400 || r.status > 499):
		return "the status is none of 200, 301, 302, 303, 307, 308 and 4xx"
	case host != "":
		return "requests are not passed on to other servers; a redirect with the status 302 or 307 leads there"
	case strings.HasPrefix(path, "/.netlify/"):
		return "functions are not supported"
	}
	return ""
}

func isTarget(s string) bool {
	_, path := divided(s)
	return path != ""
}

// divided gives the host of an address, "" for a path alone, and its path; no path for what is neither.
func divided(s string) (host, path string) {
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

// wholeVariable gives the name of the variable that a text is, "" when it is something else.
func wholeVariable(s string) string {
	if name := variableAt(s); len(name)+1 == len(s) {
		return name
	}
	return ""
}

// match compares a request with the rule. The request comes back without the part of its query that the rule asks for.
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

// moved gives the request with another address.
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
