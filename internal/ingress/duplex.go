package ingress

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
)

// duplex lets an application answer while it reads, over HTTP/1 too: the server would hold the answer until it has the rest of the body.
// end is called when the request is answered. A connection on which a part of the body was left unread serves no other request.
func duplex(w http.ResponseWriter, r *http.Request) (end func()) {
	short := r.ContentLength >= 0 && r.ContentLength <= maxKept // it is here at once
	if r.ProtoMajor != 1 || short || http.NewResponseController(w).EnableFullDuplex() != nil {
		return func() {}
	}
	body := &endingBody{ReadCloser: r.Body}
	r.Body = body
	return func() {
		if !body.ended.Load() { // what goes beyond a MaxBytesReader has the server close the connection
			_, _ = http.MaxBytesReader(w, io.NopCloser(strings.NewReader("x")), 0).Read(make([]byte, 1))
		}
	}
}

// endingBody is a body that remembers whether it was read to its end.
type endingBody struct {
	io.ReadCloser
	ended atomic.Bool
}

// Read implements io.Reader.
func (b *endingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.ended.Store(true)
	}
	return n, err
}
