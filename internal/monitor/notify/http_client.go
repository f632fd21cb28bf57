package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/netguard"
)

const (
	connectTimeout  = 10 * time.Second
	maxResponseSize = 64 << 10 // maximum response bytes read
)

// caller is the HTTP client for one message. It follows no redirects, limits the response size and keeps the URL out of
// errors.
type caller struct {
	ctx    context.Context // the message's context; the chat library does not pass ours to requests
	http   *http.Client
	refuse error // if set, returned instead of sending
	asked  bool
	failed error // the last failure
	answer string
}

// caller returns the client for one message to a channel. A project's channel must not reach the nodes' private
// network.
func (n *Notifier) caller(ctx context.Context, c *fsm.Channel) *caller {
	dial := n.dial
	if dial == nil {
		d := &net.Dialer{Timeout: connectTimeout}
		if c.Project != "" {
			d.Control = n.admit
		}
		dial = d.DialContext
	}
	return &caller{ctx: ctx, http: &http.Client{
		Transport:     &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSHandshakeTimeout: connectTimeout, MaxResponseHeaderBytes: maxResponseSize, TLSClientConfig: &tls.Config{RootCAs: n.roots, MinVersion: tls.VersionTLS12}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// admit checks an address after DNS resolution and before connecting.
func (n *Notifier) admit(_, resolved string, _ syscall.RawConn) error {
	at, err := netip.ParseAddrPort(resolved)
	if err != nil {
		return err
	}
	if refused := netguard.CheckAddress("the channel's server", at.Addr(), n.cfg.State().Settings().Sources.Private); refused != nil {
		return refused
	}
	return nil
}

// errCall is returned in place of the failure, which is recorded in caller.failed.
var errCall = errors.New("the request failed")

// Do sends a request. A non-2xx response is returned as an error, so that the chat library neither ignores nor retries
// it.
func (c *caller) Do(r *http.Request) (*http.Response, error) {
	c.asked = true
	if c.refuse != nil {
		return nil, c.refuse
	}
	res, err := c.http.Do(r.WithContext(c.ctx))
	if err != nil {
		c.failed = requestFailure(r.URL.Hostname(), err)
		return nil, errCall
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseSize))
	_ = res.Body.Close()
	if err != nil {
		c.failed = requestFailure(r.URL.Hostname(), err)
		return nil, errCall
	}
	c.answer = string(body)
	if res.StatusCode < 200 || res.StatusCode > 299 {
		c.failed = errs.New(errs.Unavailable, "%s responded with status %s", r.URL.Hostname(), errs.Line(res.Status)).WithHint("%s", advice(res.StatusCode))
		return nil, errCall
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

func advice(status int) string {
	switch {
	case status < 400:
		return "redirects are not followed: use the redirect's target URL"
	case status == http.StatusTooManyRequests:
		return "the server is rate limiting requests; the message will be retried"
	case status < 500:
		return "check the URL and its token, then update the channel: kontiki channel set"
	}
	return "check the receiving server; the message will be retried"
}

// requestFailure describes a failed request without the URL, which the library's error would contain.
func requestFailure(host string, err error) error {
	if e := new(errs.Error); errors.As(err, &e) {
		return e
	}
	if e := new(url.Error); errors.As(err, &e) {
		err = e.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return errs.New(errs.Unavailable, "the request to %s timed out", host)
	}
	return errs.New(errs.Unavailable, "cannot reach %s: %s", host, errs.Line(err.Error()))
}
