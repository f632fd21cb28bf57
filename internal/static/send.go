package static

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

var nosniff = []string{"nosniff"}

// How long clients may keep an answer.
var (
	askAgain    = []string{"no-cache"} // keep it, but ask: the next release may be live by then
	keep        = []string{"public, max-age=31536000, immutable"}
	keepPrivate = []string{"private, max-age=31536000, immutable"} // what was sent for a password is for nobody else
)

// send answers with one form of a document. f is the document's open file, nil when the form is in memory.
func (a *answer) send(d *document, sent *form, f *os.File) {
	if sent.body == nil && sent.name != "" {
		other, _, err := a.openExactly(sent.name)
		if err != nil {
			sent = &d.plain
		} else {
			defer other.Close()
			f = other
		}
	}
	h := a.w.Header()
	for _, field := range d.fields {
		h[field.name] = field.value
	}
	h["Etag"] = sent.tag
	if sent.coding != nil {
		h["Content-Encoding"] = sent.coding
	}
	if d.hashed {
		h["Cache-Control"] = keep
		if a.r.Header["Authorization"] != nil {
			h["Cache-Control"] = keepPrivate
		}
	}
	if sent.body != nil && !conditional(a.r) {
		h["Content-Length"] = sent.length
		a.w.WriteHeader(http.StatusOK) // also for HEAD: who serves this may have headers to add
		if a.r.Method == http.MethodGet {
			_, _ = a.w.Write(sent.body) // a client that hung up learns nothing more
		}
		return
	}
	var content io.ReadSeeker = f
	if sent.body != nil {
		content = bytes.NewReader(sent.body)
	}
	changed := a.root.mark(d.name).time
	http.ServeContent(exact{a.w, sent.length}, a.comparable(d, changed), "", changed, content)
}

// conditions are the headers of requests that not every answer suits.
var conditions = []string{"If-None-Match", "Range", "If-Modified-Since", "If-Match", "If-Unmodified-Since"}

func conditional(r *http.Request) bool {
	for _, name := range conditions {
		if r.Header[name] != nil {
			return true
		}
	}
	return false
}

// comparable gives the request without conditions that a time cannot answer. All forms of a file have one time, so it does not say of
// which a client has the beginning. And after a rollback a file is older than the one that the client has, and has changed all the same.
func (a *answer) comparable(d *document, modified time.Time) *http.Request {
	r := a.r
	if begun := r.Header.Get("If-Range"); begun != "" && !strings.Contains(begun, `"`) && a.wanted(d) != (accepted{}) {
		r = without(r, "Range")
	}
	return sinceExactly(r, modified)
}

// sinceExactly gives the request without its If-Modified-Since when that is another time than the file's.
func sinceExactly(r *http.Request, modified time.Time) *http.Request {
	const header = "If-Modified-Since"
	if since, err := http.ParseTime(r.Header.Get(header)); err != nil || since.Equal(modified) {
		return r
	}
	return without(r, header)
}

func without(r *http.Request, header string) *http.Request {
	r = r.Clone(r.Context())
	r.Header.Del(header)
	return r
}

// exact puts right what http.ServeContent says of an answer: it leaves out how long a whole one with a coding is, and a refusal is not
// to be kept.
type exact struct {
	http.ResponseWriter
	length []string
}

// WriteHeader implements http.ResponseWriter.
func (e exact) WriteHeader(status int) {
	switch {
	case status == http.StatusOK:
		e.Header()["Content-Length"] = e.length
	case status >= http.StatusBadRequest:
		e.Header()["Cache-Control"] = askAgain
		delete(e.Header(), "Content-Encoding")
	}
	e.ResponseWriter.WriteHeader(status)
}

// ReadFrom implements io.ReaderFrom, by which the kernel sends files.
func (e exact) ReadFrom(r io.Reader) (int64, error) { return io.Copy(e.ResponseWriter, r) }
