package rules

import (
	"io"
	"maps"
	"net/http"
)

// held is a response writer that discards the response if it has a given status. The underlying writer's headers are
// then left unchanged, so that the caller can send a different response.
type held struct {
	http.ResponseWriter
	header http.Header
	back   int  // responses with this status are discarded
	status int  // the status to send instead of 200; 0 to send 200
	silent bool // discard every response; the held field still records whether its status equals back
	// rewritten is set if the served file's name differs from the requested path. The response then gets Cache-Control:
	// no-cache, even if the file's name contains a content hash.
	rewritten bool
	fallback  string // sent as Content-Location; see headerWriter.applies
	held      bool
	begun     bool
}

func newHeld(w http.ResponseWriter, back int) *held {
	return &held{ResponseWriter: w, header: w.Header().Clone(), back: back}
}

// Header implements http.ResponseWriter.
func (h *held) Header() http.Header {
	if h.header == nil {
		h.header = http.Header{}
	}
	return h.header
}

// WriteHeader implements http.ResponseWriter.
func (h *held) WriteHeader(status int) {
	if h.begun || status < http.StatusOK {
		return
	}
	h.begun, h.held = true, status == h.back
	if h.dropped() {
		return
	}
	if status == http.StatusOK && h.status != 0 && h.status != status {
		status = h.status
		for _, name := range []string{"ETag", "Last-Modified", "Accept-Ranges"} { // error responses have no cache validators
			h.Header().Del(name)
		}
	}
	if h.rewritten {
		h.Header().Set("Cache-Control", "no-cache")
	}
	if h.fallback != "" && (status < http.StatusMultipleChoices || status == http.StatusNotModified) {
		h.Header().Set("Content-Location", h.fallback)
	}
	to := h.ResponseWriter.Header()
	clear(to)
	maps.Copy(to, h.header)
	h.ResponseWriter.WriteHeader(status)
}

func (h *held) dropped() bool { return h.held || h.silent }

// Write implements http.ResponseWriter.
func (h *held) Write(b []byte) (int, error) {
	if h.WriteHeader(http.StatusOK); h.dropped() {
		return len(b), nil
	}
	return h.ResponseWriter.Write(b)
}

// ReadFrom implements io.ReaderFrom, so that files can use sendfile.
func (h *held) ReadFrom(r io.Reader) (int64, error) {
	if h.WriteHeader(http.StatusOK); h.dropped() {
		return io.Copy(io.Discard, r)
	}
	return io.Copy(h.ResponseWriter, r)
}

// FlushError flushes the response for http.ResponseController.
func (h *held) FlushError() error {
	if h.WriteHeader(http.StatusOK); h.dropped() {
		return nil
	}
	return http.NewResponseController(h.ResponseWriter).Flush()
}

// Unwrap returns the underlying writer for http.ResponseController.
func (h *held) Unwrap() http.ResponseWriter { return h.ResponseWriter }
