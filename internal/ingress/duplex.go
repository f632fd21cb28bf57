package ingress

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
)

// duplex lets an application respond while it is still reading the request. Over HTTP/1 the server would otherwise hold
// the response until the body is consumed. Call end after the response: it prevents reuse of a connection with an
// unread body.
func duplex(w http.ResponseWriter, r *http.Request) (end func()) {
	short := r.ContentLength >= 0 && r.ContentLength <= maxKept // a small body arrives at once, so it does not need full duplex
	if r.ProtoMajor != 1 || short || http.NewResponseController(w).EnableFullDuplex() != nil {
		return func() {}
	}
	if rec, ok := w.(*recorder); ok {
		w = rec.ResponseWriter // MaxBytesReader requires the server's own writer
	}
	body := &endingBody{ReadCloser: r.Body}
	r.Body = body
	return func() {
		if !body.ended.Load() { // close the connection after the response; exceeding a MaxBytesReader makes net/http do that
			_, _ = http.MaxBytesReader(w, io.NopCloser(strings.NewReader("x")), 0).Read(make([]byte, 1))
		}
	}
}

// endingBody records whether a body was read to EOF.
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
