package watchdog

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"time"

	"kontiki/internal/base/iofunc"
)

// Transport fails a request if sending a part of it, the response, or a read of the response's body takes longer than Limit. The time
// between reads does not count.
type Transport struct {
	Next  http.RoundTripper
	Limit time.Duration
	Error func(*http.Request) error // returns the error of a request that has stalled
}

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := time.AfterFunc(t.Limit, func() { cancel(t.Error(req)) })
	defer timer.Stop()
	out := req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		out.Body = struct {
			io.Reader
			io.Closer
		}{iofunc.AfterRead(req.Body, func(int64) { timer.Reset(t.Limit) }), req.Body}
	}
	res, err := t.Next.RoundTrip(out)
	if err != nil {
		defer cancel(nil)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	res.Body = &idleBody{res.Body, ctx, cancel, timer, t.Limit}
	return res, nil
}

type idleBody struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration
}

// Read implements io.Reader.
func (b *idleBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.limit)
	defer b.timer.Stop()
	n, err := b.body.Read(p)
	if err != nil && err != io.EOF {
		err = cmp.Or(context.Cause(b.ctx), err)
	}
	return n, err
}

// Close implements io.Closer.
func (b *idleBody) Close() error {
	defer b.cancel(nil)
	return b.body.Close()
}
