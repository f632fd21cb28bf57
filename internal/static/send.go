package static

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"
)

var nosniff = []string{"nosniff"}

// Cache-Control values.
var (
	revalidate  = []string{"no-cache"} // clients may cache the file but must revalidate it, because a new release may be live
	keep        = []string{"public, max-age=31536000, immutable"}
	keepPrivate = []string{"private, max-age=31536000, immutable"} // authenticated responses must not be shared
)

// send responds with one variant of a document. f is the document's open file, or nil if the variant is in memory.
func (a *responder) send(d *document, sent *variant, f *os.File) {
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
		a.w.WriteHeader(http.StatusOK) // call WriteHeader even for HEAD, because a wrapping writer may add headers in it
		if a.r.Method == http.MethodGet {
			_, _ = a.w.Write(sent.body) // fails only if the client has disconnected
		}
		return
	}
	var content io.ReadSeeker = f
	if sent.body != nil {
		content = bytes.NewReader(sent.body)
	}
	changed := a.root.fileMeta(d.name).time
	http.ServeContent(exact{a.w, sent.length}, a.comparable(d, changed), "", changed, content)
}

// conditions are the headers of conditional and range requests.
var conditions = []string{"If-None-Match", "Range", "If-Modified-Since", "If-Match", "If-Unmodified-Since"}

func conditional(r *http.Request) bool {
	return slices.ContainsFunc(conditions, func(name string) bool { return r.Header[name] != nil })
}

// comparable returns the request without any date conditions that http.ServeContent would evaluate incorrectly. All
// encodings of a file share one modification time, so a date in If-Range does not identify the encoding being resumed.
// After a rollback, a file can differ from the client's copy and yet be older, so If-Modified-Since must match exactly.
func (a *responder) comparable(d *document, modified time.Time) *http.Request {
	r := a.r
	if begun := r.Header.Get("If-Range"); begun != "" && !strings.Contains(begun, `"`) && a.acceptedEncodings(d) != (accepted{}) {
		r = without(r, "Range")
	}
	return requireExactModTime(r, modified)
}

// requireExactModTime removes If-Modified-Since from the request unless it equals the file's time.
func requireExactModTime(r *http.Request, modified time.Time) *http.Request {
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

// exact corrects the headers of http.ServeContent, which omits Content-Length for encoded content. It also keeps error
// responses from being cached.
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
		e.Header()["Cache-Control"] = revalidate
		delete(e.Header(), "Content-Encoding")
	}
	e.ResponseWriter.WriteHeader(status)
}

// ReadFrom implements io.ReaderFrom, which enables sendfile.
func (e exact) ReadFrom(r io.Reader) (int64, error) { return io.Copy(e.ResponseWriter, r) }
