package peer

import (
	"cmp"
	"net/http"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/watchdog"
)

// IdleTimeout is how long a download may wait for data. A frozen node accepts connections but never responds.
const IdleTimeout = time.Minute

// Downloads returns an HTTP client with IdleTimeout; see WithIdleTimeout.
func (c Client) Downloads() *http.Client { return WithIdleTimeout(c.HTTP, IdleTimeout) }

// WithIdleTimeout returns a copy of c whose requests fail with errs.Unavailable if they stall for longer than limit.
func WithIdleTimeout(c *http.Client, limit time.Duration) *http.Client {
	client := *c
	client.Transport = watchdog.Transport{Next: cmp.Or(client.Transport, http.DefaultTransport), Limit: limit, Error: func(r *http.Request) error {
		return errs.New(errs.Unavailable, "no data received from node %s for %s", name(r.URL.String()), limit)
	}}
	return &client
}
