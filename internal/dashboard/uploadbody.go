package dashboard

import (
	"io"
	"net/http"
	"time"
)

// Upload timeouts: the longest pause in the body, the time allowed for the response, and how long a rejected body is
// drained. Browsers read the response only after they have sent the whole body.
const (
	bodyIdleTimeout = 30 * time.Second
	responseTimeout = 6 * time.Minute
	drainTimeout    = 20 * time.Second
)

// uploadBody is a request body that extends the server's deadlines while it is being read.
type uploadBody struct {
	io.ReadCloser
	conn     *http.ResponseController
	extended time.Time // when the deadlines were last extended
	ended    bool      // after EOF net/http reads in the background, and a read deadline would cancel the request
}

// Read implements io.Reader.
func (b *uploadBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	if now := time.Now(); now.Sub(b.extended) > time.Second {
		b.extended = now
		b.extend(now.Add(bodyIdleTimeout))
	}
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.ended = true
		b.extend(time.Time{})
	}
	return n, err
}

// extend extends the deadlines. Errors are ignored: they mean that the connection has no deadlines.
func (b *uploadBody) extend(read time.Time) {
	_ = b.conn.SetReadDeadline(read)
	_ = b.conn.SetWriteDeadline(time.Now().Add(responseTimeout))
}

// drain discards the unread body for up to drainTimeout.
func (b *uploadBody) drain() {
	buf := make([]byte, 64<<10)
	for end := time.Now().Add(drainTimeout); time.Now().Before(end); {
		if _, err := b.Read(buf); err != nil {
			return
		}
	}
}
