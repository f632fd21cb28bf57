package rules

import (
	"net/http"
	"net/url"
	"path"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// address is the URL of a request, in the forms that rules match.
type address struct {
	scheme, host string
	// path is the path that a file server looks up: without empty and dot segments or escaped slashes, and in Unicode
	// NFC. Matching only raw would let //drafts/a.html bypass a rule for /drafts/*.
	path string
	raw  string // the path as the client sent it, with canonical escaping
}

func addressOf(r *http.Request, host string) address {
	a := address{scheme: "http", host: bareHost(host), path: normalize(r.URL.Path)}
	if proto := r.Header["X-Forwarded-Proto"]; len(proto) > 0 { // set by the ingress
		a.scheme = proto[0]
	}
	if a.raw = a.path; a.path != r.URL.Path || r.URL.RawPath != "" {
		a.raw = canonical(r.URL.EscapedPath())
	}
	return a
}

// match matches either form of the path. It prefers the raw one, so that variables keep what the client sent.
func (a address) match(p pattern) ([]variable, bool) {
	found, ok := p.match(a.host, a.raw)
	if ok || a.raw == a.path {
		return found, ok
	}
	return p.match(a.host, a.path)
}

// normalize converts an unescaped path to the form of address.path.
func normalize(name string) string {
	if name = clean(name); needsNoEscaping(name) {
		return name
	}
	return (&url.URL{Path: norm.NFC.String(name)}).EscapedPath()
}

// clean is path.Clean for an absolute path, but keeps a trailing slash.
func clean(name string) string {
	if !strings.HasPrefix(name, "/") {
		name = "/" + name
	}
	out := path.Clean(name)
	if out != "/" && strings.HasSuffix(name, "/") {
		return out + "/"
	}
	return out
}

// composed converts part of an escaped path to Unicode NFC.
func composed(escaped string) string {
	if needsNoEscaping(escaped) {
		return escaped
	}
	segments := strings.Split(escaped, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(norm.NFC.String(unescaped(s)))
	}
	return strings.Join(segments, "/")
}

func unescaped(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		return plain
	}
	return s
}

// aliases returns the other paths under which a site may serve the page at a path.
func aliases(name string) []string {
	if strings.HasSuffix(name, "/") {
		return []string{name + "index.html", name + "index.htm"}
	}
	all := []string{name + ".html"}
	if bare, ok := strings.CutSuffix(name, ".html"); ok {
		all = []string{bare}
	}
	if dir, file := path.Split(name); file == "index" || file == "index.html" || file == "index.htm" {
		all = append(all, dir)
	}
	return all
}

// moved returns a copy of the request with another path and query.
func moved(req *http.Request, path, query string) *http.Request {
	out := req.WithContext(req.Context())
	u := *req.URL
	u.Path, u.RawPath, u.RawQuery = unescaped(path), path, query
	out.URL = &u
	return out
}
