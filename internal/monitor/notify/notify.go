// Package notify delivers notifications by signed webhook, email and chat.
//
// A channel is a destination for notifications. The state machine queues a notice for each event that a channel
// subscribes to, and removes the notice when the leader reports its delivery. Delivery is at least once: a new leader
// continues with the queued notices, and may repeat one that its predecessor had not reported.
//
// A channel's notices are batched into one message shortly after the first arrives, and messages are rate limited.
// User-supplied text, such as labels and reasons, is escaped in every format, so it cannot create mentions, links or
// markup.
//
// Errors never contain a channel's URL or other secrets.
//
// A Notifier is safe for concurrent use.
package notify

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// Config holds a Notifier's dependencies.
type Config struct {
	Node    string // this node's ID
	State   func() *fsm.State
	Changed func() <-chan struct{}
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// Open decrypts a secret of the given scope.
	Open     func(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
	Distance time.Duration // minimum interval between messages to a channel; 0 means 30 s
	// Fenced reports whether a recovered cluster has replaced this one, and notifies the same channels. It may be nil.
	Fenced func() bool
	Logger *slog.Logger
}

// Notifier sends messages to channels.
type Notifier struct {
	cfg   Config
	proxy func(*http.Request) (*url.URL, error)
	// Tests set dial and roots to redirect connections to their own servers. Zero values use the real network.
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	roots *x509.CertPool
}

// New returns a Notifier.
func New(cfg Config) *Notifier { return &Notifier{cfg: cfg, proxy: http.ProxyFromEnvironment} }

// sendTimeout is the timeout for delivering one message.
const sendTimeout = 25 * time.Second

// Test sends a message to a channel now. The error says why it was not delivered.
func (n *Notifier) Test(ctx context.Context, c *fsm.Channel) error {
	id := fsm.NewID()
	return n.send(ctx, c, compose(n.cfg.State(), c, []*fsm.Notice{{ID: c.Name + "/test-" + id, Channel: c.Name, Event: EventTest, At: fsm.Now(), Project: c.Project,
		Message: "This is a test message for channel " + c.Name + ". No action is needed."}}))
}

// send delivers a message. After an error, the message may or may not have arrived.
func (n *Notifier) send(ctx context.Context, c *fsm.Channel, m message) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	m.dashboard = n.dashboardURL(c)
	if m.fenced = n.cfg.Fenced != nil && n.cfg.Fenced(); m.fenced {
		m.cluster += " (fenced)"
	}
	switch c.Kind {
	case fsm.ChannelWebhook:
		return n.webhook(ctx, c, m)
	case fsm.ChannelEmail:
		return n.mail(ctx, c, m)
	case fsm.ChannelChat:
		return n.chat(ctx, c, m)
	}
	return errs.New(errs.Invalid, "this version of Kontiki does not support channel kind %q", c.Kind).WithHint("upgrade this node")
}

// dashboardURL returns the dashboard's URL at api_domain. Without that setting, it returns this node's own address, or
// "" for a project's channel, whose readers are not allowed to see node addresses.
func (n *Notifier) dashboardURL(c *fsm.Channel) string {
	state := n.cfg.State()
	switch s := state.Settings(); {
	case s.APIDomain != "" && (s.HTTPSPort == 0 || s.HTTPSPort == 443):
		return "https://" + s.APIDomain
	case s.APIDomain != "":
		return "https://" + net.JoinHostPort(s.APIDomain, strconv.Itoa(s.HTTPSPort))
	}
	if node := state.Node(n.cfg.Node); node != nil && c.Project == "" {
		if host, _, _ := net.SplitHostPort(node.APIAddr); host != "" && !isLocalHost(host) {
			return "https://" + node.APIAddr
		}
	}
	return ""
}

// secret decrypts one of the channel's secrets.
func (n *Notifier) secret(ctx context.Context, c *fsm.Channel, name string) (string, error) {
	sealed, is := c.Secrets[name]
	if !is {
		return "", errs.New(errs.Invalid, "the channel has no %s", name).WithHint("configure the channel again: kontiki channel set %s", c.Name)
	}
	return n.cfg.Open(ctx, scope(c.Name), sealed)
}

func scope(channel string) string { return "channel/" + channel }
