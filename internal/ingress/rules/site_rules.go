package rules

import (
	"fmt"
	"net/http"
	"path"
	"strings"

	"kontiki/internal/base/textfile"
)

// Site holds the rules from a static site's _redirects and _headers files.
type Site struct {
	redirects []fileRule
	headers   []headerRule
}

// ReadSite parses the contents of both files; pass "" for a missing one. notes describes each ignored line.
func ReadSite(redirects, headers string) (s *Site, notes []string) {
	noteFor := func(file string) func(int, string) {
		return func(line int, what string) {
			notes = append(notes, fmt.Sprintf("line %d of %s is ignored: %s", line, file, what))
		}
	}
	redirects, headers = decoded(redirects, noteFor(RedirectsFile)), decoded(headers, noteFor(HeadersFile))
	s = &Site{redirects: readRedirects(redirects, noteFor(RedirectsFile)), headers: readHeaders(headers, noteFor(HeadersFile))}
	return s, notes
}

// Approximate memory overhead of a rule and of each part, in bytes.
const (
	ruleCost = 150
	partCost = 40
)

// Size estimates the memory used by the rules, in bytes.
func (s *Site) Size() int {
	size := 0
	for _, r := range s.redirects {
		size += ruleCost + partCost*(cap(r.from.parts)+len(r.params)) + len(r.to)
	}
	for _, r := range s.headers {
		size += ruleCost + partCost*(cap(r.from.parts)+cap(r.changes))
		for _, c := range r.changes {
			size += len(c.value)
		}
	}
	return size
}

// decoded converts a file to UTF-8. Legacy encodings are left unchanged, because their special characters are mostly in
// comments.
func decoded(text string, note func(line int, what string)) string {
	plain, err := textfile.Decode("", []byte(text))
	switch {
	case err == nil:
		return string(plain)
	case strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff"):
		note(1, "invalid or truncated UTF-16, so the whole file is ignored; save it as UTF-8, at most 1 MiB")
		return ""
	}
	return text
}

// ServeFunc serves a request from a site's files. If it returns an error, nothing was written. If fallback is false, a
// missing file is a plain 404, without a fallback page.
type ServeFunc func(w http.ResponseWriter, r *http.Request, fallback bool) error

// Serve serves a request according to the rules. Errors come from the ServeFunc and mean that nothing was written.
//
// The first matching rule applies, but only if the site has no such file or the rule is forced.
func (s *Site) Serve(w http.ResponseWriter, r *http.Request, give ServeFunc) error {
	host := bareHost(r.Host)
	w = withHeaders(w, s.headers, host, r)
	rule, to := s.find(r, host)
	r = published(r)
	if rule == nil {
		return give(w, r, true)
	}
	if !rule.force {
		if answered, err := own(w, r, give); answered || err != nil {
			return err
		}
	}
	if rule.leads() {
		lead(w, rule.status, to)
		return nil
	}
	return serveOther(w, r, to, rule.status, give)
}

// find returns the first matching rule and its target, or nil.
func (s *Site) find(r *http.Request, host string) (*fileRule, string) {
	if len(s.redirects) == 0 {
		return nil, ""
	}
	at := pathOf(r)
	for i := range s.redirects {
		rule := &s.redirects[i]
		found, asked, ok := rule.match(r, host, at)
		if !ok {
			continue
		}
		if to, elsewhere := rule.location(asked, host, at, found); elsewhere {
			return rule, to
		}
	}
	return nil, ""
}

// published hides the two rule files by rewriting requests for them to a path that cannot exist.
func published(r *http.Request) *http.Request {
	if name := path.Clean("/" + r.URL.Path); name != "/"+RedirectsFile && name != "/"+HeadersFile {
		return r
	}
	return moved(r, "/"+RedirectsFile+"/-", r.URL.RawQuery)
}

// own serves the site's file for the request, and reports whether there is one.
func own(w http.ResponseWriter, r *http.Request, give ServeFunc) (bool, error) {
	try := newHeld(w, http.StatusNotFound)
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		err := give(try, r, false)
		return !try.held, err
	}
	look := r.Clone(r.Context()) // probe with HEAD: sites reject other methods for every path
	look.Method, look.Body, look.ContentLength = http.MethodHead, http.NoBody, 0
	try.silent = true
	if err := give(try, look, false); err != nil || try.held {
		return false, err
	}
	return true, give(w, r, false)
}

// serveOther serves another path of the site with the given status.
func serveOther(w http.ResponseWriter, r *http.Request, to string, status int, give ServeFunc) error {
	to, _, _ = strings.Cut(to, "#")
	to, query, _ := strings.Cut(to, "?")
	r = published(moved(r, to, query))
	if status != http.StatusOK {
		r.Header = r.Header.Clone()
		for _, name := range []string{"If-None-Match", "If-Modified-Since", "If-Match", "If-Unmodified-Since", "If-Range", "Range"} {
			r.Header.Del(name)
		}
	}
	try := newHeld(w, http.StatusMovedPermanently) // hide the redirect that adds a directory's trailing slash
	try.status = status
	if err := give(try, r, true); err != nil || !try.held {
		return err
	}
	try = newHeld(w, 0)
	try.status = status
	return give(try, moved(r, strings.TrimSuffix(to, "/")+"/", query), true)
}
