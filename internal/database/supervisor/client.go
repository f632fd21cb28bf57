package supervisor

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/failover"
)

// maxMessage limits orders, reports and error messages.
const maxMessage = 16 << 10

// Client calls the API of one supervisor. Calls have no timeout but their context's.
type Client struct {
	token string
	http  *http.Client
}

// NewClient returns a client that connects to the supervisor's port with dial.
func NewClient(dial func(context.Context) (net.Conn, error), token string) *Client {
	return &Client{token: token, http: &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:            func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
			IdleConnTimeout:        30 * time.Second,
			MaxResponseHeaderBytes: maxMessage,
			DisableCompression:     true,
		},
	}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Archiver returns the client of the supervisor's WAL spool and base backups.
func (c *Client) Archiver() archiver.Client { return archiver.Client{Do: c.do} }

// Report returns the supervisor's state.
func (c *Client) Report(ctx context.Context) (failover.Report, error) {
	return c.report(ctx, http.MethodGet, "/report", nil)
}

// Order sends a member its order and returns its state. It does not wait until the order has been carried out.
func (c *Client) Order(ctx context.Context, o failover.Order) (failover.Report, error) {
	body, err := json.Marshal(o)
	if err != nil {
		return failover.Report{}, err
	}
	return c.report(ctx, http.MethodPut, "/order", bytes.NewReader(body))
}

func (c *Client) report(ctx context.Context, method, path string, body io.Reader) (failover.Report, error) {
	response, err := c.do(ctx, method, path, body)
	if err != nil {
		return failover.Report{}, err
	}
	defer response.Body.Close()
	var r failover.Report
	if err := json.NewDecoder(io.LimitReader(response.Body, maxMessage)).Decode(&r); err != nil {
		return failover.Report{}, errs.New(errs.Unavailable, "read the PostgreSQL supervisor's report: %w", err)
	}
	return r.Bounded(), nil
}

// do sends a request, and returns the response if its status is 2xx.
func (c *Client) do(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://supervisor"+path, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	response, err := c.http.Do(request)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot reach the PostgreSQL supervisor: %w", err)
	}
	if response.StatusCode/100 == 2 {
		return response, nil
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxMessage)) // a partial message is better than none
	return nil, errs.New(errs.Unavailable, "PostgreSQL supervisor: %s", errs.ClipTo(errs.Line(strings.TrimSpace(string(text))), 500))
}
