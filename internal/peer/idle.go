package peer

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"time"

	"kontiki/errs"
)

// IdleTimeout is how long a download may wait for data. A frozen node accepts connections but never responds.
const IdleTimeout = time.Minute

// Downloads returns an HTTP client whose requests fail with errs.Unavailable if the response, or a read of its body, takes
// longer than IdleTimeout. The time between reads does not count.
func (c Client) Downloads() *http.Client {
	client := *c.HTTP
	client.Transport = idleTransport{cmp.Or(client.Transport, http.DefaultTransport)}
	return &client
}

type idleTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t idleTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := time.AfterFunc(IdleTimeout, func() {
		cancel(errs.New(errs.Unavailable, "no data received from node %s for %s", name(req.URL.String()), IdleTimeout))
	})
	defer timer.Stop()
	res, err := t.next.RoundTrip(req.WithContext(ctx))
	if err != nil {
		defer cancel(nil)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	res.Body = &idleBody{res.Body, ctx, cancel, timer}
	return res, nil
}

type idleBody struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

// Read implements io.Reader.
func (b *idleBody) Read(p []byte) (int, error) {
	b.timer.Reset(IdleTimeout)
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
