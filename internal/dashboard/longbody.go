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
	bodyRest        = 20 * time.Second
)

// longBody is a request body that extends the server's deadlines while it is being read.
type longBody struct {
	io.ReadCloser
	conn  *http.ResponseController
	moved time.Time // when the deadlines were last extended
	ended bool      // after EOF net/http reads in the background, and a read deadline would cancel the request
}

// Read implements io.Reader.
func (b *longBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	if now := time.Now(); now.Sub(b.moved) > time.Second {
		b.moved = now
		b.until(now.Add(bodyIdleTimeout))
	}
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.ended = true
		b.until(time.Time{})
	}
	return n, err
}

// until extends the deadlines. Errors are ignored: they mean that the connection has no deadlines.
func (b *longBody) until(read time.Time) {
	_ = b.conn.SetReadDeadline(read)
	_ = b.conn.SetWriteDeadline(time.Now().Add(responseTimeout))
}

// rest discards the unread body for up to bodyRest.
func (b *longBody) rest() {
	buf := make([]byte, 64<<10)
	for end := time.Now().Add(bodyRest); time.Now().Before(end); {
		if _, err := b.Read(buf); err != nil {
			return
		}
	}
}
