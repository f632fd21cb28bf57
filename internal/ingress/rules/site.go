package rules

import (
	"fmt"
	"net/http"
	"path"
	"strings"

	"kontiki/internal/base/textfile"
)

// Site has the rules that a site brings in its files _redirects and _headers.
type Site struct {
	redirects []fileRule
	headers   []headerRule
}

// ReadSite reads the texts of the two files, "" for one that is not there. notes name each line that is not understood, and why: it is
// left out.
func ReadSite(redirects, headers string) (s *Site, notes []string) {
	noteFor := func(file string) func(int, string) {
		return func(line int, what string) {
			notes = append(notes, fmt.Sprintf("line %d of %s is left out: %s", line, file, what))
		}
	}
	redirects, headers = decoded(redirects, noteFor(RedirectsFile)), decoded(headers, noteFor(HeadersFile))
	s = &Site{redirects: readRedirects(redirects, noteFor(RedirectsFile)), headers: readHeaders(headers, noteFor(HeadersFile))}
	return s, notes
}

// What a rule and its parts take in memory besides their texts, in bytes.
const (
	ruleCost = 150
	partCost = 40
)

// Size gives about how many bytes of memory the rules take.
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

// decoded gives a file's text as UTF-8. Text in an older encoding stays as it is: most of it is in comments.
func decoded(text string, note func(line int, what string)) string {
	plain, err := textfile.Decode("", []byte(text))
	switch {
	case err == nil:
		return string(plain)
	case strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff"):
		note(1, "the file is not whole UTF-16 text, so all of it is; save it as UTF-8, with at most 1 MiB")
		return ""
	}
	return text
}

// Give answers a request from a site's files, or returns an error when it has written nothing. Without instead what the site does not
// have is 404, and no other page takes its place.
type Give func(w http.ResponseWriter, r *http.Request, instead bool) error

// Serve answers a request by the rules. An error is that of give, with nothing written.
//
// The first rule that matches counts, and only where the site has no file, unless the rule is forced.
func (s *Site) Serve(w http.ResponseWriter, r *http.Request, give Give) error {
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
	return instead(w, r, to, rule.status, give)
}

// find gives the first rule for a request, nil for none, and where it leads.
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

// published gives a request for one of the two files a path that no site has: they are not for users to see.
func published(r *http.Request) *http.Request {
	if name := path.Clean("/" + r.URL.Path); name != "/"+RedirectsFile && name != "/"+HeadersFile {
		return r
	}
	return moved(r, "/"+RedirectsFile+"/-", r.URL.RawQuery)
}

// own answers with what the site itself has for the request, and reports whether it has something.
func own(w http.ResponseWriter, r *http.Request, give Give) (bool, error) {
	try := newHeld(w, http.StatusNotFound)
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		err := give(try, r, false)
		return !try.held, err
	}
	look := r.Clone(r.Context()) // sites refuse other methods, whatever the path
	look.Method, look.Body, look.ContentLength = http.MethodHead, http.NoBody, 0
	try.silent = true
	if err := give(try, look, false); err != nil || try.held {
		return false, err
	}
	return true, give(w, r, false)
}

// instead answers with the page at another address of the site.
func instead(w http.ResponseWriter, r *http.Request, to string, status int, give Give) error {
	to, _, _ = strings.Cut(to, "#")
	to, query, _ := strings.Cut(to, "?")
	r = published(moved(r, to, query))
	if status != http.StatusOK {
		r.Header = r.Header.Clone()
		for _, name := range []string{"If-None-Match", "If-Modified-Since", "If-Match", "If-Unmodified-Since", "If-Range", "Range"} {
			r.Header.Del(name)
		}
	}
	try := newHeld(w, http.StatusMovedPermanently) // to a folder's address with a slash, which is not for the user to see
	try.status = status
	if err := give(try, r, true); err != nil || !try.held {
		return err
	}
	try = newHeld(w, 0)
	try.status = status
	return give(try, moved(r, strings.TrimSuffix(to, "/")+"/", query), true)
}
