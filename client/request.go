package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/iofunc"
)

// slowest is the minimum rate, in bytes per second, at which a node is assumed to replicate an upload.
const slowest = 4 << 20

// maxResponseSize limits the size of a response that is not a stream.
const maxResponseSize = 64 << 20

// call is a request that can be sent to any node.
type call struct {
	method  string
	path    string // escaped, relative to the node's URL
	query   url.Values
	header  http.Header
	json    any           // if not nil, it is encoded and sent as the body
	body    io.ReadSeeker // nil for none; rewound for each attempt
	size    int64         // size of the body in bytes, or -1 if unknown
	sent    func(int64)   // optional; called with the number of bytes sent
	longer  time.Duration // extra time allowed for the response
	prepare time.Duration // further time allowed until the response begins
	whole   bool          // the response is read within the attempt, so that a truncated one is retried
	slow    bool          // a retry restarts lengthy work, so it would exceed a proxy's timeout again
}

// receive sends the call and returns the decoded response.
func receive[T any](ctx context.Context, c *Client, k call) (out T, err error) {
	err = c.do(ctx, k, &out)
	return out, err
}

// keyHeader returns the header with the idempotency key of a write.
func keyHeader(ctx context.Context) http.Header { return http.Header{api.HeaderKey: {keyFor(ctx)}} }

// get sends a GET request and decodes the response.
func get[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	return receive[T](ctx, c, call{method: http.MethodGet, path: path, query: query})
}

// send sends a write request with an idempotency key, and decodes the response. The argument in is the JSON body, or nil for
// no body.
func send[T any](ctx context.Context, c *Client, method, path string, in any) (T, error) {
	return receive[T](ctx, c, call{method: method, path: path, header: keyHeader(ctx), json: in})
}

// remove sends a DELETE request with an idempotency key.
func (c *Client) remove(ctx context.Context, path string) error {
	return c.do(ctx, call{method: http.MethodDelete, path: path, header: keyHeader(ctx)}, nil)
}

// do sends the call and decodes the response into out, unless out is nil.
func (c *Client) do(ctx context.Context, k call, out any) error {
	if k.method == http.MethodGet && ctx.Value(consistentKey{}) != nil {
		consistent := url.Values{"consistent": {"true"}}
		maps.Copy(consistent, k.query)
		k.query = consistent
	}
	k.whole = out != nil
	a, err := c.roundTrip(ctx, k)
	if err != nil {
		return err
	}
	defer a.close()
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(a.body).Decode(out); err != nil {
		return errs.New(errs.Unavailable, "failed to read the response from %s: %w", a.node.Host, err).
			WithHint("check that it is a Kontiki node of a compatible version")
	}
	return nil
}

// roundTrip tries the nodes in turn until the request succeeds or fails permanently, or the retry time runs out. Every node is
// tried at least once, no matter how long the other nodes took to fail.
func (c *Client) roundTrip(ctx context.Context, k call) (*response, error) {
	if k.json != nil {
		b, err := json.Marshal(k.json)
		if err != nil {
			return nil, errs.New(errs.Invalid, "failed to encode the request: %w", err)
		}
		k.body, k.size = bytes.NewReader(b), int64(len(b))
	}
	first := int(c.first.Load())
	var giveUp time.Time
	var why error    // the last of the most informative errors
	unknown := false // whether an attempt may have applied a write
	for try := 0; ; try++ {
		at := (first + try) % len(c.nodes)
		a, err := c.attempt(ctx, k, c.nodes[at])
		if err == nil {
			c.first.Store(uint32(at))
			return a, nil
		}
		var again retryable
		if !errors.As(err, &again) {
			return nil, err
		}
		if rank(again) >= rank(why) {
			why = again.error
		}
		unknown = unknown || k.header.Get(api.HeaderKey) != "" && mayBeApplied(again)
		if giveUp.IsZero() {
			giveUp = time.Now().Add(c.retryTimeout)
		}
		if round := (try + 1) / len(c.nodes); (try+1)%len(c.nodes) == 0 {
			if wait := retryDelay(round); time.Now().Add(wait).After(giveUp) || backoff.For(ctx, wait) != nil {
				return nil, c.finally(ctx, why, unknown)
			}
		}
		if triedAll := try+1 >= len(c.nodes); ctx.Err() != nil || triedAll && time.Now().After(giveUp) {
			return nil, c.finally(ctx, why, unknown)
		}
	}
}

// rank orders errors by how informative they are: a node's response, then a proxy's, then a connection error.
func rank(err error) int {
	switch {
	case errors.Is(err, errProxy):
		return 1
	case errors.As(err, new(*errs.Error)):
		return 2
	}
	return 0
}

// mayBeApplied reports whether a write can take effect although its attempt has failed with err.
func mayBeApplied(err error) bool {
	return errs.CodeOf(err) == errs.Timeout || errors.Is(err, errProxy) || errors.As(err, new(lostResponse))
}

// finally returns the error to report after the last attempt: an API error, a cancellation, or an error saying that no
// node was reachable. If an attempt's outcome is unknown, the hint says so, because the later errors suggest that nothing has happened.
func (c *Client) finally(ctx context.Context, last error, unknown bool) error {
	e, ok := errors.AsType[*errs.Error](last)
	switch {
	case ok:
	case ctx.Err() != nil:
		return errs.New(errs.Timeout, "the request was cancelled: %w", context.Cause(ctx)).WithHint("last error: %v", last)
	default:
		e = c.unreachable(last)
	}
	if unknown && !errors.Is(e, errProxy) { // a proxy's error already says so
		return e.WithHint(api.HintUnknownOutcome)
	}
	return e
}

// lostResponse marks a connection error after the complete request was sent.
type lostResponse struct{ error }

// Unwrap returns the underlying error.
func (l lostResponse) Unwrap() error { return l.error }

// retryable marks an error after which the next node is tried.
type retryable struct{ error }

// Unwrap returns the underlying error.
func (r retryable) Unwrap() error { return r.error }

// retryDelay returns the delay after a round in which every node failed. The first delays are short because a leader
// election takes only a few tenths of a second.
func retryDelay(round int) time.Duration {
	return backoff.Exponential(50*time.Millisecond, round, time.Second)
}

// response is a successful response. The caller must call close.
type response struct {
	node   *url.URL
	header http.Header
	body   io.Reader
	close  func()
	// upgraded is the connection after a 101 response.
	upgraded io.ReadWriter
}

// attempt sends the call to one node.
func (c *Client) attempt(ctx context.Context, k call, node *url.URL) (*response, error) {
	var sent atomic.Bool
	ctx, cancel := context.WithCancelCause(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteRequest: func(w httptrace.WroteRequestInfo) { sent.CompareAndSwap(false, w.Err == nil) },
	}))
	idle := c.idle + time.Duration(k.size/slowest)*time.Second + k.longer
	alive := time.AfterFunc(idle+k.prepare, func() {
		cancel(fmt.Errorf("no response from %s for %s", node.Host, idle))
	})
	touch := func() { alive.Reset(idle) }
	stop := func() { alive.Stop(); cancel(nil) }
	req, upload, err := c.request(ctx, k, node, func() { alive.Stop() }, func() { alive.Reset(idle + k.prepare) })
	if err != nil {
		stop()
		return nil, err
	}
	res, err := c.transmit(req, stop)
	// The transport may still be reading the body, which the next attempt needs. Detaching it makes the transport close the
	// connection, so that must wait until the response has been read.
	end := func() {
		stop()
		if upload != nil {
			upload.detach()
			alive.Stop() // a read in progress has restarted it
		}
	}
	failed := func(err error) error {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		if onlyNodes(err) {
			return c.wrongPort(node)
		}
		if err = fmt.Errorf("request to %s: %w", node.Host, err); sent.Load() {
			err = lostResponse{err}
		}
		return retryable{err}
	}
	if err != nil {
		defer end()
		return nil, failed(err)
	}
	touch()
	done := func() { _ = res.Body.Close(); end() }
	if index, err := strconv.ParseUint(res.Header.Get(api.HeaderIndex), 10, 64); err == nil {
		c.Observe(index)
	}
	if res.StatusCode >= 300 {
		defer done()
		return nil, refusal(res, k, node)
	}
	upgraded, _ := res.Body.(io.ReadWriter)
	a := &response{node: node, header: res.Header, body: iofunc.AfterRead(res.Body, func(int64) { touch() }), close: done, upgraded: upgraded}
	if k.whole {
		b, err := io.ReadAll(io.LimitReader(a.body, maxResponseSize))
		if err != nil {
			defer done()
			return nil, failed(err)
		}
		a.body = bytes.NewReader(b)
	}
	return a, nil
}

// transmit sends the request. It calls abort if the transport panics, as a handler that is called in process does to abort
// its response.
func (c *Client) transmit(req *http.Request, abort func()) (*http.Response, error) {
	defer func() { abort() }()
	res, err := c.http.Do(req)
	abort = func() {}
	return res, err
}

func (c *Client) request(ctx context.Context, k call, node *url.URL, pause, touch func()) (*http.Request, *content, error) {
	target := node.String() + k.path
	if len(k.query) > 0 {
		target += "?" + k.query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, k.method, target, nil)
	if err != nil {
		return nil, nil, errs.New(errs.Invalid, "failed to create the request: %w", err)
	}
	maps.Copy(req.Header, k.header)
	if k.json != nil {
		req.Header.Set("Content-Type", api.ContentTypeJSON)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	if index := c.index.Load(); index > 0 {
		req.Header.Set(api.HeaderMinIndex, strconv.FormatUint(index, 10))
	}
	if k.body == nil {
		return req, nil, nil
	}
	if _, err := k.body.Seek(0, io.SeekStart); err != nil {
		return nil, nil, errs.New(errs.Invalid, "failed to rewind the request body: %w", err)
	}
	body := &content{from: k.body, pause: pause, touch: touch, sent: k.sent}
	req.ContentLength = k.size
	if k.size != 0 {
		req.Body = body
	}
	return req, body, nil
}

// refusal converts an unsuccessful response to an error.
func refusal(res *http.Response, k call, node *url.URL) error {
	var body api.ErrorBody
	b, _ := io.ReadAll(io.LimitReader(res.Body, 1<<20)) // a read error leaves a truncated body, which fails to decode below
	if err := json.Unmarshal(b, &body); err != nil || body.Error.Code == "" {
		return foreignError(res, k, node)
	}
	if strings.HasPrefix(body.Error.Message, "API path ") { // how nodes report an unknown route, from version 0.3.0 on
		body.Error.Hint = "the node may run an earlier version than this client; check with: kontiki upgrade"
	}
	return maybeRetry(res.StatusCode, &body.Error.Error)
}

var errProxy = errors.New("the proxy received no valid response from a node")

// foreignError describes an unsuccessful response that did not come from a node.
func foreignError(res *http.Response, k call, node *url.URL) error {
	status, outcome := res.StatusCode, ""
	if k.header.Get(api.HeaderKey) != "" {
		outcome = "; the outcome of the request is unknown"
	}
	switch {
	case status == http.StatusRequestEntityTooLarge:
		return errs.New(errs.TooLarge, "%s responded with status %s: the request exceeds the body size limit of a proxy", node.Host, res.Status).
			WithHint("increase the proxy's limit (in nginx: client_max_body_size), or connect directly to a node")
	case k.slow && (status == http.StatusGatewayTimeout || status == 524):
		return errs.New(errs.Unavailable, "%s responded with status %s: the proxy timed out while waiting for the node%s", node.Host, res.Status, outcome).
			WithHint("increase the proxy's response timeout, or connect directly to a node: --server https://<node>:%s", apiPort)
	case status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout, status >= 520 && status <= 524: // 52x is Cloudflare's
		return retryable{errs.New(errs.Unavailable, "%s responded with status %s: %w%s", node.Host, res.Status, errProxy, outcome).
			WithHint("check the proxy's log and that the nodes are running, or connect directly to a node")}
	}
	return maybeRetry(status, errs.New(errs.Unavailable, "%s responded with status %s, and does not look like a Kontiki node", node.Host, res.Status).
		WithHint("check the address and the port of the node"))
}

func maybeRetry(status int, e *errs.Error) error {
	switch status {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout, http.StatusMisdirectedRequest:
		return retryable{e}
	}
	return e
}

// sendLong sends a POST without a body for a slow operation, with a longer timeout.
func sendLong[T any](ctx context.Context, c *Client, path string) (T, error) {
	k := longCall(ctx, path)
	k.slow = true
	return receive[T](ctx, c, k)
}

// longCall is sendLong's request. It is retried after a proxy's timeout, which suits an operation whose result a node replays.
func longCall(ctx context.Context, path string) call {
	return call{method: http.MethodPost, path: path, header: keyHeader(ctx), longer: 2 * time.Minute}
}
