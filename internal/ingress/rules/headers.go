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

// headerRule changes headers of the answers for paths.
type headerRule struct {
	from    pattern
	changes []change
}

// change is made to one header.
type change struct {
	name, value string // no value removes the header
	more        bool   // the value is added to what rules before have set
	closed      bool   // only the user's own browser may keep the answer
}

// onlyTheirs is the rule of a version that not everybody may use.
var onlyTheirs = headerRule{changes: []change{{name: "Cache-Control", closed: true}}}

func newHeaderRule(r fsm.HeaderRule) headerRule {
	out := headerRule{}
	out.from, _ = newPattern("", r.Path, false) // one * at most, as the state has checked
	for _, name := range slices.Sorted(maps.Keys(r.Set)) {
		out.changes = append(out.changes, change{name: http.CanonicalHeaderKey(name), value: r.Set[name]})
	}
	return out
}

// caching are headers that would make browsers keep an error or a redirect for as long as the page.
var caching = []string{"Cache-Control", "Expires"}

// headerWriter makes the changes when the answer's headers are written.
type headerWriter struct {
	http.ResponseWriter
	changes []change
	made    bool
	taken   bool // the connection, by whoever writes the headers then
}

// withHeaders gives a writer that makes the changes of the rules that match, or w when none does.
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
			c.value = fill(c.value, found, asItIs)
			changes = append(changes, c)
		}
	}
	if len(changes) == 0 {
		return w
	}
	return &headerWriter{ResponseWriter: w, changes: changes}
}

// Header implements http.ResponseWriter. Whoever has taken the connection adds the application's headers only then, and takes all from
// here once more: so the changes are made at each call.
func (w *headerWriter) Header() http.Header {
	if w.taken {
		w.made = false
		w.change(http.StatusSwitchingProtocols)
	}
	return w.ResponseWriter.Header()
}

// change makes the changes, once.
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
		case c.name == "Vary": // what the answer itself depends on stays
			if !slices.Contains(h[c.name], c.value) {
				h.Add(c.name, c.value)
			}
		case c.name == "Set-Cookie": // each has a line of its own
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

// private gives a Cache-Control without what lets caches keep the answer that many users share.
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
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols { // others come before the answer
		w.change(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *headerWriter) Write(b []byte) (int, error) {
	w.change(http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// ReadFrom implements io.ReaderFrom: files go to the connection without a copy where that is possible.
func (w *headerWriter) ReadFrom(r io.Reader) (int64, error) {
	w.change(http.StatusOK)
	return io.Copy(w.ResponseWriter, r)
}

// Flush implements http.Flusher.
func (w *headerWriter) Flush() { _ = w.FlushError() }

// FlushError is what http.ResponseController calls.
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

// Unwrap is for what else http.ResponseController does.
func (w *headerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
