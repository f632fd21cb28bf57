package ingress

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// lastWords is what an answer that says that the time is up has to get out.
const lastWords = time.Second

var (
	errTooLarge = errors.New("the request's body is larger than the project takes")
	errTooLong  = errors.New("the request takes longer than the project allows")
)

// bound gives the request within the limits of its version; release is called when it is answered.
func bound(w http.ResponseWriter, r *http.Request, l fsm.EdgeLimits) (limited *http.Request, release func()) {
	if l.Body > 0 && r.Body != nil && r.Body != http.NoBody {
		r.Body = &boundBody{ReadCloser: r.Body, left: l.Body}
	}
	if l.Time <= 0 {
		return r, func() {}
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), l.Time.Std(), errTooLong)
	conn, end := http.NewResponseController(w), time.Now().Add(l.Time.Std()+lastWords)
	_, _ = conn.SetReadDeadline(end), conn.SetWriteDeadline(end) // nor is a user waited for who neither sends nor reads
	return r.WithContext(ctx), func() {
		cancel()
		_ = conn.SetWriteDeadline(time.Time{}) // the connection may serve other requests; the server itself sets when it reads them
	}
}

// boundBody is a body of so many bytes at most.
type boundBody struct {
	io.ReadCloser
	left int64
}

// Read implements io.Reader.
func (b *boundBody) Read(p []byte) (int, error) {
	if b.left < 0 {
		return 0, errTooLarge
	}
	if int64(len(p)) > b.left+1 {
		p = p[:b.left+1]
	}
	n, err := b.ReadCloser.Read(p)
	if b.left -= int64(n); b.left < 0 {
		return n - 1, errTooLarge
	}
	return n, err
}

// gone ends a request whose user is gone: an empty 200 must not be sent in place of an answer. It returns the error of one that is only
// out of time.
func gone(r *http.Request) error {
	if errors.Is(context.Cause(r.Context()), errTooLong) {
		return errTooLong
	}
	panic(http.ErrAbortHandler)
}

// wasBeyond gives the answer to a request that was beyond its project's limits, nil for any other error.
func wasBeyond(err error, route Route, l fsm.EdgeLimits) *errs.Error {
	switch {
	case errors.Is(err, errTooLarge):
		return errs.New(errs.TooLarge, "project %q takes requests of at most %d bytes", route.Project, l.Body).
			WithHint("send less, or raise limits.body of the project")
	case errors.Is(err, errTooLong):
		return errs.New(errs.Timeout, "project %q answers requests within %s, and this one takes longer", route.Project, l.Time.Std()).
			WithHint("ask for less, or raise limits.time of the project")
	}
	return nil
}
