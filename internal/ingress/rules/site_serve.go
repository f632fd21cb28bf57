package rules

import (
	"net/http"
	"path"
	"slices"
	"strings"
)

// ServeFunc serves a request from a site's files. If it returns an error, nothing was written. If fallback is false, a
// missing file is a plain 404, without a fallback page.
type ServeFunc func(w http.ResponseWriter, r *http.Request, fallback bool) error

// missingPath is a path at which no site has a file.
const missingPath = "/" + RedirectsFile + "/-"

// Serve serves a request according to the rules. Errors come from the ServeFunc and mean that nothing was written.
//
// The first matching rule applies. If the site has a file at the requested path, the file takes precedence, unless the
// rule is forced. A forced 4xx rule blocks the files that it matches, with two exceptions: a narrower 200 rule precedes
// it, or a rewrite names the file as its target.
func (s *Site) Serve(w http.ResponseWriter, r *http.Request, serve ServeFunc) error {
	a := addressOf(r, r.Host)
	w = withHeaders(w, s.headers, a, true)
	if isPreflight(r) { // respond before applying redirects, because browsers do not follow redirects for a preflight
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if hw, ok := w.(*headerWriter); ok && slices.ContainsFunc(hw.changes, func(c change) bool { return c.name == "Content-Encoding" && c.value != "" }) {
		r = r.Clone(r.Context())
		r.Header.Set("Accept-Encoding", "identity") // a header rule declares the file to be encoded already, so do not compress it again
	}
	h, ok := s.find(r, a)
	if !ok {
		return serve(w, s.published(r, a.path), true)
	}
	return s.apply(w, r, a, h, serve)
}

// apply responds to a request that a rule matches.
func (s *Site) apply(w http.ResponseWriter, r *http.Request, a address, h hit, serve ServeFunc) error {
	if to, _ := splitTarget(h.to); h.force && h.rule.leads() && a.raw == a.path && to+"/" == a.path {
		// This rule removes a trailing slash. If the path is a directory, the file server adds the slash again, so do
		// not force the rule: it would loop.
		try := newHeld(w, http.StatusMovedPermanently)
		try.silent = true
		if err := serve(try, probe(moved(r, to, "")), false); err != nil {
			return err
		}
		h.force = h.force && !try.held
	}
	if !h.force {
		block, blocked := s.blocker(r, a, func(b *fileRule) bool {
			return h.rule.status == http.StatusOK && b.covers(h.rule) && !h.rule.covers(b)
		})
		exists, err := serveExisting(w, s.published(r, a.path), !blocked, serve)
		if err != nil || exists && !blocked {
			return err
		}
		if exists {
			h = block
		}
	}
	if h.rule.leads() {
		lead(w, h.rule.status, h.to)
		return nil
	}
	return s.rewrite(w, r, a, h, serve)
}

// find returns the first matching rule.
func (s *Site) find(r *http.Request, a address) (hit, bool) {
	for i := range s.redirects {
		if h, ok := s.redirects[i].match(r, a); ok {
			return h, true
		}
	}
	return hit{}, false
}

// blocker returns the first blocking rule that matches and is not exempt.
func (s *Site) blocker(r *http.Request, a address, exempt func(*fileRule) bool) (hit, bool) {
	for _, b := range s.blocking {
		if h, ok := b.match(r, a); ok && !exempt(b) {
			return h, true
		}
	}
	return hit{}, false
}

// published hides the rule files by rewriting requests for them to missingPath. name is the normalized path.
func (s *Site) published(r *http.Request, name string) *http.Request {
	if !slices.Contains(s.hidden, strings.TrimSuffix(name, "/")) {
		return r
	}
	return moved(r, missingPath, r.URL.RawQuery)
}

// serveExisting reports whether the site has a file for the request and, if send is set, serves it.
func serveExisting(w http.ResponseWriter, r *http.Request, send bool, serve ServeFunc) (bool, error) {
	try := newHeld(w, http.StatusNotFound)
	if send && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		err := serve(try, r, false)
		return !try.held, err
	}
	try.silent = true
	if err := serve(try, probe(r), false); err != nil || try.held || !send {
		return !try.held, err
	}
	return true, serve(w, r, false)
}

// probe returns a HEAD request for the same URL, to test whether a file exists. The original method may not work for
// this test, because a site rejects unsupported methods whether or not the file exists.
func probe(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	r.Method, r.Body, r.ContentLength = http.MethodHead, http.NoBody, 0
	return r
}

// subresources are the values of Sec-Fetch-Dest for which a browser cannot use a page.
var subresources = []string{"audio", "font", "image", "manifest", "script", "serviceworker", "sharedworker", "style", "track", "video", "worker"}

// rewrite serves the target of a rule with the rule's status.
func (s *Site) rewrite(w http.ResponseWriter, r *http.Request, a address, h hit, serve ServeFunc) error {
	to, query := splitTarget(h.to)
	target := a
	target.path = normalize(unescaped(to))
	if s.blocked(r, target, h.rule) {
		return serve(w, moved(r, missingPath, ""), false)
	}
	status, fallback := h.rule.status, ""
	if status == http.StatusOK && target.path != a.path && h.rule.isFallback() {
		fallback = target.path
		if ext := path.Ext(fallback); (ext == "" || ext == ".html") && slices.Contains(subresources, r.Header.Get("Sec-Fetch-Dest")) {
			status = http.StatusNotFound
		}
	}
	r = s.published(moved(r, to, query), target.path)
	if target.path == a.path && status == http.StatusOK {
		return serve(w, r, true)
	}
	if status != http.StatusOK {
		r.Header = r.Header.Clone()
		for _, name := range []string{"If-None-Match", "If-Modified-Since", "If-Match", "If-Unmodified-Since", "If-Range", "Range"} {
			r.Header.Del(name)
		}
	}
	intercept := func(discard int) *held {
		try := newHeld(w, discard)
		try.status, try.fallback, try.rewritten = status, fallback, status != http.StatusOK || path.Base(target.path) != path.Base(a.path)
		return try
	}
	try := intercept(http.StatusMovedPermanently) // intercept the redirect that adds a directory's trailing slash; the directory is served below instead
	if err := serve(try, r, true); err != nil || !try.held {
		return err
	}
	if target.path += "/"; s.blocked(r, target, h.rule) {
		return serve(w, moved(r, missingPath, ""), false)
	}
	return serve(intercept(0), moved(r, strings.TrimSuffix(to, "/")+"/", query), true)
}

func splitTarget(target string) (path, query string) {
	target, _, _ = strings.Cut(target, "#")
	path, query, _ = strings.Cut(target, "?")
	return path, query
}

// blocked reports whether a blocking rule forbids a rewrite to serve the target. With a rewrite such as "/en/* /:splat
// 200", the request chooses the target, so blocking rules must be checked against the target too. A blocking rule is
// skipped if it matches every possible target of the rewrite, because the rewrite then serves those files on purpose.
func (s *Site) blocked(r *http.Request, target address, rule *fileRule) bool {
	target.raw = target.path
	_, blocked := s.blocker(r, target, func(b *fileRule) bool {
		to, _ := splitTarget(rule.to)
		_, found := example(rule.from.parts)
		for _, p := range rule.params {
			found = append(found, variable{p.name, anySegment})
		}
		all := normalize(unescaped(fill(to, found, verbatim)))
		_, file := b.matchPath(address{host: target.host, path: all})
		_, dir := b.matchPath(address{host: target.host, path: clean(all + "/")})
		return file || dir
	})
	return blocked
}
