package ingress

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// maxKept is how many bytes of a request's body are kept, for a request that nobody took to be sent again.
const maxKept = 64 << 10

var errGone = errors.New("the beginning of the request's body is not kept any more")

// kept is a request's body whose beginning can be read again. A nil one is that of a request without.
type kept struct {
	from io.Reader
	last *bodyReader // of the attempt before
	lost atomic.Bool // more was read than is kept

	mu   sync.Mutex // held while from is read
	head []byte     // the bytes read, the first ones
	read int        // how many were read
	end  error      // of from
}

// keep takes the request's body over.
func keep(r *http.Request) *kept {
	if r.Body == nil || r.Body == http.NoBody {
		return nil
	}
	return &kept{from: r.Body}
}

// whole reports whether the body can be read from the beginning.
func (k *kept) whole() bool { return k == nil || !k.lost.Load() }

// again gives the request with its body from the beginning. An attempt before may still have somebody who reads: it reads
// no further, and what it has begun to read is not lost.
func (k *kept) again(r *http.Request) *http.Request {
	if k == nil {
		return r
	}
	if k.last != nil {
		_ = k.last.Close() // never fails
	}
	k.last = &bodyReader{kept: k}
	out := r.WithContext(r.Context())
	out.Body = k.last
	return out
}

// bodyReader reads a kept body once. Closing it leaves the body open: the server closes that.
type bodyReader struct {
	*kept
	closed atomic.Bool
	at     int
}

// Read implements io.Reader.
func (b *bodyReader) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed.Load():
		return 0, http.ErrBodyReadAfterClose
	case b.at < len(b.head):
		n := copy(p, b.head[b.at:])
		b.at += n
		return n, nil
	case b.at != b.read:
		return 0, errGone
	case b.end != nil:
		return 0, b.end
	}
	if b.read >= maxKept {
		b.lost.Store(true)
		b.head = nil
	}
	n, err := b.from.Read(p)
	if !b.lost.Load() {
		b.head = append(b.head, p[:n]...)
	}
	b.read += n
	b.at, b.end = b.read, err
	return n, err
}

// Close implements io.Closer.
func (b *bodyReader) Close() error {
	b.closed.Store(true)
	return nil
}
