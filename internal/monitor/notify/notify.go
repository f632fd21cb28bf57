// Package notify sends what the state has for channels: by signed webhook, by e-mail, and to chat services.
//
// Apply leaves a notice for each event that a channel wants, and forgets it when the leader has reported that it was delivered. So nothing
// is lost with a leader: the next one goes on from the notices that are there, and may deliver again what the last one had not reported.
//
// What waits for a channel goes in one message, a moment after the first of it, and the next message keeps a distance. What users
// wrote, such as labels and reasons, is text in every format: it makes no mention, no link and no markup.
//
// No error has a secret in it: a URL of a channel never gets into one.
//
// The methods of a Notifier may be called at the same time.
package notify

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// Config is what a Notifier takes from its node.
type Config struct {
	Node    string // ID
	State   func() *fsm.State
	Changed func() <-chan struct{}
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// Open gives a secret of the state in clear, for its scope.
	Open     func(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
	Distance time.Duration // between two messages to a channel; 0 for the usual 30 s
	Logger   *slog.Logger
}

// Notifier sends messages to channels.
type Notifier struct {
	cfg Config
	// Tests reach servers of their own by names that are others'. Zero values are the real network.
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	roots *x509.CertPool
}

// New makes a node's Notifier.
func New(cfg Config) *Notifier { return &Notifier{cfg: cfg} }

// sendLimit is how long a message may take, whatever the receiver does.
const sendLimit = 25 * time.Second

// Test sends a message to a channel now. The error says why it was not delivered.
func (n *Notifier) Test(ctx context.Context, c *fsm.Channel) error {
	id := fsm.NewID()
	return n.send(ctx, c, compose(n.cfg.State(), c, []*fsm.Notice{{ID: c.Name + "/test-" + id, Channel: c.Name, Event: EventTest, At: fsm.Now(), Project: c.Project,
		Message: "This is a test of the channel " + c.Name + ". Nothing has happened."}}))
}

// send delivers a message, or says why that is not sure.
func (n *Notifier) send(ctx context.Context, c *fsm.Channel, m message) error {
	ctx, cancel := context.WithTimeout(ctx, sendLimit)
	defer cancel()
	switch c.Kind {
	case fsm.ChannelWebhook:
		return n.webhook(ctx, c, m)
	case fsm.ChannelEmail:
		return n.mail(ctx, c, m)
	case fsm.ChannelChat:
		return n.chat(ctx, c, m)
	}
	return errs.New(errs.Invalid, "this version does not know channels of the kind %q", c.Kind).WithHint("update this node")
}

// secret opens one of the channel's secrets.
func (n *Notifier) secret(ctx context.Context, c *fsm.Channel, name string) (string, error) {
	sealed, is := c.Secrets[name]
	if !is {
		return "", errs.New(errs.Invalid, "the channel has no %s", name).WithHint("set it again: kontiki channel set %s", c.Name)
	}
	return n.cfg.Open(ctx, scope(c.Name), sealed)
}

func scope(channel string) string { return "channel/" + channel }
