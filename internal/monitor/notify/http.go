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
	"kontiki/internal/source"
)

const (
	connectLimit = 10 * time.Second
	mostAnswer   = 64 << 10 // bytes that are read of an answer
)

// caller asks over HTTP for one message. It follows no redirect and reads no endless answer, and what it says of failures has no URL in it.
type caller struct {
	ctx    context.Context // of the one message: the chat library gives requests none of ours
	http   *http.Client
	refuse error // in place of sending anything
	asked  bool
	failed error // the last failure
	answer string
}

// caller makes the one for a message to the channel. What somebody set for a project only must not lead into the nodes' own network.
func (n *Notifier) caller(ctx context.Context, c *fsm.Channel) *caller {
	dial := n.dial
	if dial == nil {
		d := &net.Dialer{Timeout: connectLimit}
		if c.Project != "" {
			d.Control = n.admit
		}
		dial = d.DialContext
	}
	return &caller{ctx: ctx, http: &http.Client{
		Transport:     &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSHandshakeTimeout: connectLimit, MaxResponseHeaderBytes: mostAnswer, TLSClientConfig: &tls.Config{RootCAs: n.roots, MinVersion: tls.VersionTLS12}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// admit judges the address that is about to be connected to, after its name was looked up.
func (n *Notifier) admit(_, resolved string, _ syscall.RawConn) error {
	at, err := netip.ParseAddrPort(resolved)
	if err != nil {
		return err
	}
	if refused := source.CheckAddress("the channel's server", at.Addr(), n.cfg.State().Settings().Sources.Private); refused != nil {
		return refused
	}
	return nil
}

// errCall stands for a failure that the caller remembers.
var errCall = errors.New("the request failed")

// Do sends a request. An answer that is no success is a failure: whoever asks need not look at it, and does not try again by itself.
func (c *caller) Do(r *http.Request) (*http.Response, error) {
	c.asked = true
	if c.refuse != nil {
		return nil, c.refuse
	}
	res, err := c.http.Do(r.WithContext(c.ctx))
	if err != nil {
		c.failed = unreached(r.URL.Hostname(), err)
		return nil, errCall
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, mostAnswer))
	_ = res.Body.Close()
	if err != nil {
		c.failed = unreached(r.URL.Hostname(), err)
		return nil, errCall
	}
	c.answer = string(body)
	if res.StatusCode < 200 || res.StatusCode > 299 {
		c.failed = errs.New(errs.Unavailable, "%s answers with status %s", r.URL.Hostname(), errs.Line(res.Status)).WithHint("%s", advice(res.StatusCode))
		return nil, errCall
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

func advice(status int) string {
	switch {
	case status < 400:
		return "redirects are not followed: give the URL that it leads to"
	case status == http.StatusTooManyRequests:
		return "it gets too many requests; this one is sent again later"
	case status < 500:
		return "check the URL and the token in it, and set the channel again: kontiki channel set"
	}
	return "look at that server; the message is sent again"
}

// unreached says why there is no answer. The library's own error would have the URL.
func unreached(host string, err error) error {
	if e := new(errs.Error); errors.As(err, &e) {
		return e
	}
	if e := new(url.Error); errors.As(err, &e) {
		err = e.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return errs.New(errs.Unavailable, "%s does not answer in time", host)
	}
	return errs.New(errs.Unavailable, "%s does not answer: %s", host, errs.Line(err.Error()))
}
