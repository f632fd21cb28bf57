package rules

import (
	"bufio"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"kontiki/fsm"
)

// headerRule changes the response headers for matching paths.
type headerRule struct {
	from    pattern
	changes []change
}

// change modifies one header.
type change struct {
	name, value string // an empty value removes the header
	more        bool   // append to the value set by earlier rules
	closed      bool   // mark the response as private for caches
}

// privateCaching keeps the responses of a restricted deployment out of shared caches.
var privateCaching = headerRule{changes: []change{{name: "Cache-Control", closed: true}}}

func newHeaderRule(r fsm.HeaderRule) headerRule {
	out := headerRule{}
	out.from, _ = newPattern("", r.Path, false) // the path was validated before it was committed
	for _, name := range slices.Sorted(maps.Keys(r.Set)) {
		out.changes = append(out.changes, change{name: http.CanonicalHeaderKey(name), value: r.Set[name]})
	}
	return out
}

// caching lists the headers that are not set on errors and redirects, because browsers would cache those for as long as
// the page.
var caching = []string{"Cache-Control", "Expires"}

// headerWriter applies changes when the response headers are written.
type headerWriter struct {
	http.ResponseWriter
	changes []change
	made    bool
	taken   bool // whether the connection was hijacked
}

// withHeaders returns a writer that applies the matching rules, or w if none match.
func withHeaders(w http.ResponseWriter, rules []headerRule, host string, req *http.Request) http.ResponseWriter {
	if len(rules) == 0 {
		return w
	}
	var changes []change
	path := pathOf(req)
	for _, r := range rules {
		found, ok := r.from.match(host, path)
		if !ok {
			continue
		}
		for _, c := range r.changes {
			c.value = fill(c.value, found, verbatim)
			changes = append(changes, c)
		}
	}
	if len(changes) == 0 {
		return w
	}
	return &headerWriter{ResponseWriter: w, changes: changes}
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
	h, ours := w.ResponseWriter.Header(), map[string]bool{}
	for _, c := range w.changes {
		switch {
		case c.closed:
			h.Set(c.name, private(h[c.name]))
			continue
		case c.value == "":
			h.Del(c.name)
			delete(ours, c.name)
			continue
		case status >= http.StatusMultipleChoices && status != http.StatusNotModified && slices.Contains(caching, c.name):
			continue
		case c.name == "Vary": // keep the response's own Vary values
			if !slices.Contains(h[c.name], c.value) {
				h.Add(c.name, c.value)
			}
		case c.name == "Set-Cookie": // one header line per cookie
			if !slices.Contains(h[c.name], c.value) {
				h.Add(c.name, c.value)
			}
		case c.more && ours[c.name]:
			h.Set(c.name, h.Get(c.name)+", "+c.value)
		default:
			h.Set(c.name, c.value)
		}
		ours[c.name] = true
	}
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
