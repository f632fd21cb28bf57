package rules

import (
	"io"
	"maps"
	"net/http"
)

// held passes an answer on, unless it has a status that is held back: then nothing is written, the headers stay as they were, and
// another answer can take its place.
type held struct {
	http.ResponseWriter
	header http.Header
	back   int  // the status that is held back
	status int  // what takes the place of 200, 0 for that itself
	silent bool // every answer is held back, and held says whether it had the status
	held   bool
	begun  bool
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
		for _, name := range []string{"ETag", "Last-Modified", "Accept-Ranges"} { // an error is not kept
			h.Header().Del(name)
		}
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

// ReadFrom implements io.ReaderFrom: files go to the connection without a copy where that is possible.
func (h *held) ReadFrom(r io.Reader) (int64, error) {
	if h.WriteHeader(http.StatusOK); h.dropped() {
		return io.Copy(io.Discard, r)
	}
	return io.Copy(h.ResponseWriter, r)
}

// FlushError is what http.ResponseController calls.
func (h *held) FlushError() error {
	if h.WriteHeader(http.StatusOK); h.dropped() {
		return nil
	}
	return http.NewResponseController(h.ResponseWriter).Flush()
}

// Unwrap is for what else http.ResponseController does.
func (h *held) Unwrap() http.ResponseWriter { return h.ResponseWriter }
