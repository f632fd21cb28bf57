package rules

import (
	"bufio"
	"io"
	"maps"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"

	"kontiki/fsm"
)

// headerRule changes the response headers for matching paths.
type headerRule struct {
	from     pattern
	or       []pattern // alternative patterns, tried if from does not match
	httpOnly bool
	changes  []change
}

// change modifies one header.
type change struct {
	name, value string // an empty value removes the header
	more        bool   // set for rules from a site's files, whose values are combined with those of earlier rules
	closed      bool   // mark the response as private for caches

	rule *headerRule // the rule that contains this change; set when the rule matches a request
}

// privateCaching keeps the responses of a restricted deployment out of shared caches.
var privateCaching = headerRule{changes: []change{{name: "Cache-Control", closed: true}}}

func newHeaderRule(r fsm.HeaderRule) headerRule {
	out := headerRule{from: committedPattern("", r.Path)}
	for _, name := range slices.Sorted(maps.Keys(r.Set)) {
		out.changes = append(out.changes, change{name: http.CanonicalHeaderKey(name), value: r.Set[name]})
	}
	return out
}

func (r *headerRule) match(a address) ([]variable, bool) {
	if r.httpOnly && a.scheme != "http" {
		return nil, false
	}
	found, ok := a.match(r.from)
	for i := 0; !ok && i < len(r.or); i++ {
		found, ok = a.match(r.or[i])
	}
	return found, ok
}

// isCaching reports whether a header sets how long a response is cached.
func isCaching(name string) bool {
	return strings.HasSuffix(name, "Cache-Control") || name == "Expires" || name == "Surrogate-Control"
}

// describesFile reports whether a header describes the content of the requested file. On a different body, such as an
// error page, the header would make a browser misread the response.
func describesFile(name string) bool {
	return name == "Content-Type" || name == "Content-Encoding" || name == "Content-Disposition"
}

// singleValued lists the headers, besides those of isCaching and describesFile, that become invalid if their values are
// joined.
var singleValued = []string{
	"Access-Control-Allow-Credentials", "Access-Control-Allow-Origin", "Access-Control-Max-Age", "Age", "Content-Location",
	"Cross-Origin-Embedder-Policy", "Cross-Origin-Embedder-Policy-Report-Only", "Cross-Origin-Opener-Policy",
	"Cross-Origin-Opener-Policy-Report-Only", "Cross-Origin-Resource-Policy", "Etag", "Last-Modified", "Location",
	"Onion-Location", "Origin-Agent-Cluster", "Refresh", "Retry-After", "Server", "Service-Worker-Allowed", "Sourcemap",
	"Strict-Transport-Security", "X-Content-Type-Options", "X-Dns-Prefetch-Control", "X-Download-Options", "X-Frame-Options",
	"X-Permitted-Cross-Domain-Policies", "X-Xss-Protection",
}

// appendValue adds a value to a comma-separated list, unless the list already has it.
func appendValue(list, value string) string {
	if strings.Contains(", "+list+", ", ", "+value+", ") {
		return list
	}
	return joined(list, ", ", value)
}

// headerWriter applies changes when the response headers are written.
type headerWriter struct {
	http.ResponseWriter
	changes []change
	asked   address
	site    bool // whether the response comes from a static site
	made    bool
	taken   bool // whether the connection was hijacked
}

// withHeaders returns a writer that applies the matching rules, or w if none match.
func withHeaders(w http.ResponseWriter, rules []headerRule, a address, site bool) http.ResponseWriter {
	var changes []change
	for i := range rules {
		found, ok := rules[i].match(a)
		if !ok {
			continue
		}
		changes = slices.Grow(changes, len(rules[i].changes))
		for _, c := range rules[i].changes {
			c.value, c.rule = fill(c.value, found, verbatim), &rules[i]
			changes = append(changes, c)
		}
	}
	if len(changes) == 0 {
		return w
	}
	return &headerWriter{ResponseWriter: w, changes: changes, asked: a, site: site}
}

// Header implements http.ResponseWriter. After a hijack, the proxy adds the application's headers and then reads them
// back, so Header reapplies the header rules on every call.
func (w *headerWriter) Header() http.Header {
	if w.taken {
		w.made = false
		w.change(http.StatusSwitchingProtocols)
	}
	return w.ResponseWriter.Header()
}

// change applies the header rules to the response, at most once.
func (w *headerWriter) change(status int) {
	if w.made {
		return
	}
	w.made = true
	h, ours := w.ResponseWriter.Header(), map[string]*headerRule{}
	fallback := ""
	if location := h["Content-Location"]; w.site && len(location) > 0 {
		fallback = location[0]
	}
	for _, c := range w.changes {
		earlier := ours[c.name]
		switch {
		case c.closed:
			h.Set(c.name, private(h[c.name]))
			continue
		case c.value == "":
			h.Del(c.name)
			delete(ours, c.name)
			continue
		case !w.applies(c, status, fallback):
			continue
		case c.name == "Vary" || c.name == "Set-Cookie": // keep the response's own values, each on its own line
			if !slices.Contains(h[c.name], c.value) {
				h.Add(c.name, c.value)
			}
		case !c.more || earlier == nil:
			h.Set(c.name, c.value)
		case !isCaching(c.name) && !describesFile(c.name) && !slices.Contains(singleValued, c.name):
			h.Set(c.name, appendValue(h.Get(c.name), c.value))
		case c.rule.from.specificity() < earlier.from.specificity():
			continue
		default:
			h.Set(c.name, c.value)
		}
		ours[c.name] = c.rule
	}
}

// applies reports whether a header belongs on the response. Headers that are meant for the requested file must not be
// set on an error, a redirect or a fallback page: browsers would cache HTML under the name of a script. fallback is the
// path of the page that a site serves in place of a missing file, or "".
func (w *headerWriter) applies(c change, status int, fallback string) bool {
	switch {
	case !isCaching(c.name) && !(w.site && describesFile(c.name)):
		return true
	case status >= http.StatusMultipleChoices && status != http.StatusNotModified:
		return false
	case fallback == "" || strings.Contains(c.value, "no-store"):
		return true
	}
	page := w.asked
	page.path, page.raw = fallback, fallback
	_, forPage := c.rule.match(page)
	if isCaching(c.name) {
		return forPage && path.Ext(w.asked.path) == ""
	}
	return forPage || status != http.StatusNotModified && !strings.HasPrefix(w.ResponseWriter.Header().Get("Content-Type"), "text/html")
}

// private returns a Cache-Control value that forbids shared caching and keeps the other directives.
func private(values []string) string {
	kept := []string{"private"}
	for part := range strings.SplitSeq(strings.Join(values, ","), ",") {
		part = strings.TrimSpace(part)
		name, _, _ := strings.Cut(strings.ToLower(part), "=")
		if !slices.Contains([]string{"", "public", "private", "s-maxage"}, name) {
			kept = append(kept, part)
		}
	}
	return strings.Join(kept, ", ")
}

// WriteHeader implements http.ResponseWriter.
func (w *headerWriter) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols { // other 1xx responses are informational
		w.change(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *headerWriter) Write(b []byte) (int, error) {
	w.change(http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// ReadFrom implements io.ReaderFrom, so that files can use sendfile.
func (w *headerWriter) ReadFrom(r io.Reader) (int64, error) {
	w.change(http.StatusOK)
	return io.Copy(w.ResponseWriter, r)
}

// Flush implements http.Flusher.
func (w *headerWriter) Flush() { _ = w.FlushError() }

// FlushError flushes the response for http.ResponseController.
func (w *headerWriter) FlushError() error {
	w.change(http.StatusOK)
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Hijack implements http.Hijacker.
func (w *headerWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	w.taken = err == nil
	return conn, rw, err
}

// Unwrap returns the underlying writer for http.ResponseController.
func (w *headerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
