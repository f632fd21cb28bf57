package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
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
	ctx        context.Context // the message's context; the chat library does not pass ours to requests
	notifier   *Notifier
	guarded    bool  // set for a project's channel, which must not reach the nodes' private network
	refuse     error // if set, returned instead of sending
	called     bool
	failFast   bool  // sends nothing after a failure, because the message's retry would repeat it
	failed     error // the last failure
	response   string
	retryAfter time.Duration // the delay that the last failed response requested
}

// caller returns the client for one message to a channel.
func (n *Notifier) caller(ctx context.Context, c *fsm.Channel) *caller {
	return &caller{ctx: ctx, notifier: n, guarded: c.Project != ""}
}

// roundTrip sends a request directly, or through the proxy in HTTPS_PROXY or HTTP_PROXY.
func (c *caller) roundTrip(r *http.Request) (*http.Response, error) {
	n, dialer := c.notifier, &net.Dialer{Timeout: connectTimeout}
	proxy, err := n.proxy(r)
	if err != nil {
		return nil, errs.New(errs.Invalid, "the node's proxy setting is invalid").WithHint("check HTTPS_PROXY and HTTP_PROXY in the node's environment")
	}
	if c.guarded && proxy == nil {
		dialer.Control = n.admit
	} else if c.guarded { // check the destination instead of the dialed address, because the proxy itself usually has a private address
		if err := n.admitHost(c.ctx, r.URL.Hostname()); err != nil {
			return nil, err
		}
	}
	transport := &http.Transport{Proxy: http.ProxyURL(proxy), DialContext: dialer.DialContext, DisableKeepAlives: true, TLSHandshakeTimeout: connectTimeout,
		MaxResponseHeaderBytes: maxResponseSize, TLSClientConfig: &tls.Config{RootCAs: n.roots, MinVersion: tls.VersionTLS12}}
	if n.dial != nil {
		transport.DialContext = n.dial
	}
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return client.Do(r.WithContext(c.ctx))
}

// SendGuarded sends a request to a server that a project's user chose, with the restrictions of a project's channel.
func (n *Notifier) SendGuarded(r *http.Request) (*http.Response, error) {
	return (&caller{ctx: r.Context(), notifier: n, guarded: true}).roundTrip(r)
}

// admitHost checks every address of a host that is reached through a proxy. A host that this node cannot resolve is
// rejected.
func (n *Notifier) admitHost(ctx context.Context, host string) error {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, ip := range all {
		if err := n.admit("", netip.AddrPortFrom(ip.Unmap(), 0).String(), nil); err != nil {
			return err
		}
	}
	return err
}

// admit checks an address after DNS resolution and before connecting.
func (n *Notifier) admit(_, resolved string, _ syscall.RawConn) error {
	at, err := netip.ParseAddrPort(resolved)
	if err != nil {
		return err
	}
	if refused := netguard.CheckAddress("the server", at.Addr(), n.cfg.State().Settings().Sources.Private); refused != nil {
		return refused
	}
	return nil
}

// errCall is the generic error that Do returns. The actual failure is recorded in caller.failed.
var errCall = errors.New("the request failed")

// Do sends a request. A non-2xx response is returned as an error, so that the chat library neither ignores nor retries
// it.
func (c *caller) Do(r *http.Request) (*http.Response, error) {
	c.called = true
	if c.refuse != nil {
		return nil, c.refuse
	}
	if c.failFast && c.failed != nil {
		return nil, errCall
	}
	res, err := c.roundTrip(r)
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
	c.response = string(body)
	if res.StatusCode < 200 || res.StatusCode > 299 {
		c.failed = errs.New(errs.Unavailable, "%s responded with status %s", r.URL.Hostname(), errs.Line(res.Status)).WithHint("%s", advice(res.StatusCode))
		c.retryAfter = retryAfter(res.Header.Get("Retry-After"), body, time.Now())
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
		return errs.New(errs.Unavailable, "the request to %s timed out", host).WithHint(unreachableHint)
	}
	return errs.New(errs.Unavailable, "cannot reach %s: %s", host, errs.Line(err.Error())).WithHint(unreachableHint)
}

const unreachableHint = "check the channel's URL, and that the nodes can reach its server, directly or through HTTPS_PROXY"

// retryAfter returns the delay that a response requests, up to maxRetryDelay: the Retry-After header, in seconds or as a
// date, or else the retry_after field of Discord and Telegram.
func retryAfter(header string, body []byte, now time.Time) time.Duration {
	var fields struct {
		RetryAfter float64 `json:"retry_after"`
		Parameters struct {
			RetryAfter float64 `json:"retry_after"`
		}
	}
	seconds, err := strconv.ParseFloat(header, 64)
	if at, dateErr := http.ParseTime(header); dateErr == nil {
		seconds = at.Sub(now).Seconds()
	} else if err != nil && json.Unmarshal(body, &fields) == nil {
		seconds = max(fields.RetryAfter, fields.Parameters.RetryAfter)
	}
	if !(seconds > 0) { // negated so that NaN is rejected too
		return 0
	}
	return time.Duration(min(seconds, maxRetryDelay.Seconds()) * float64(time.Second))
}

// delayedError is a failure after which the server requested a delay before the retry.
type delayedError struct {
	error
	delay time.Duration
}

func (e delayedError) Unwrap() error { return e.error }

// delayed adds the delay that the server requested, which may be zero, to err.
func (c *caller) delayed(err error) error { return delayedError{err, c.retryAfter} }
