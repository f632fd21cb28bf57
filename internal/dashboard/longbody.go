package dashboard

import (
	"io"
	"net/http"
	"time"
)

// How long the body of an upload may pause, how long its answer may take, and for how long what is refused is still read: browsers look at
// an answer only when they have sent everything.
const (
	bodyPause  = 30 * time.Second
	bodyAnswer = 6 * time.Minute
	bodyRest   = 20 * time.Second
)

// longBody is a request's body that may take long. The server's own limits are for short ones.
type longBody struct {
	io.ReadCloser
	conn  *http.ResponseController
	moved time.Time // when the deadlines were
	ended bool      // from then on net/http reads the connection by itself, and a deadline would end the request
}

// Read implements io.Reader.
func (b *longBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	if now := time.Now(); now.Sub(b.moved) > time.Second {
		b.moved = now
		b.until(now.Add(bodyPause))
	}
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.ended = true
		b.until(time.Time{})
	}
	return n, err
}

// until moves the deadlines. An error means that the connection has none, which is as good.
func (b *longBody) until(read time.Time) {
	_ = b.conn.SetReadDeadline(read)
	_ = b.conn.SetWriteDeadline(time.Now().Add(bodyAnswer))
}

// rest reads what nobody wanted, for a while.
func (b *longBody) rest() {
	buf := make([]byte, 64<<10)
	for end := time.Now().Add(bodyRest); time.Now().Before(end); {
		if _, err := b.Read(buf); err != nil {
			return
		}
	}
}
