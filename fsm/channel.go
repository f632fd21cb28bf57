package fsm

import (
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// ChannelKind is the delivery method of a notification channel.
type ChannelKind string

// The kinds of channels.
const (
	ChannelWebhook ChannelKind = "webhook" // a signed HTTP request
	ChannelEmail   ChannelKind = "email"
	ChannelChat    ChannelKind = "chat" // a chat or push service, identified by its URL
)

// The event types that a channel can subscribe to.
const (
	EventsAlerts   = "alerts"   // alerts that fire, escalate or are resolved
	EventsDeployed = "deployed" // deployments that go live, and later failures of those deployments
	EventsFailed   = "failed"   // deployments that failed
)

// ChannelEvents lists all event types.
var ChannelEvents = []string{EventsAlerts, EventsDeployed, EventsFailed}

// Channel is a destination for notifications.
type Channel struct {
	Name    string      `json:"name"`
	Project string      `json:"project,omitempty"` // limits the channel to one project; "" for the cluster and all projects
	Kind    ChannelKind `json:"kind"`
	// Secrets holds the URL of a webhook or chat service as "url", and the webhook signing key as "key". They are
	// encrypted with the scope "channel/<name>".
	Secrets map[string]Sealed `json:"secrets,omitempty"`
	Host    string            `json:"host,omitempty"` // host of the secret URL, for display
	To      []string          `json:"to,omitempty"`   // email addresses
	Events  []string          `json:"events"`         // a subset of ChannelEvents
	// Delivery is the delivery status.
	Delivery  Delivery `json:"delivery,omitzero"`
	CreatedAt Time     `json:"created_at"`
	UpdatedAt Time     `json:"updated_at"`
	Indexes
}

// Delivery is a channel's delivery status.
type Delivery struct {
	LastAt   Time   `json:"last_at,omitzero"`  // last successful delivery
	Failures int    `json:"failures,omitzero"` // failures since LastAt
	FailedAt Time   `json:"failed_at,omitzero"`
	Error    string `json:"error,omitempty"`
	RetryAt  Time   `json:"retry_at,omitzero"`
	Dropped  int    `json:"dropped,omitzero"` // notifications dropped because the queue was full
}

// The event types of notices.
const (
	NoticeAlert    = "alert"
	NoticeWorse    = "alert_worse"
	NoticeOver     = "alert_over"
	NoticeDeployed = "deployed"
	NoticeFailed   = "deployment_failed"
	NoticeReverted = "rolled_back" // a live deployment failed, and the cluster is rolling back to the previous one
)

// Notice is a pending notification for one channel. It is kept until the leader reports that it was delivered.
type Notice struct {
	ID       string `json:"id"` // IDs sort by channel, then by time
	Channel  string `json:"channel"`
	Event    string `json:"event"`
	At       Time   `json:"at"`
	Severity string `json:"severity,omitempty"`
	Project  string `json:"project,omitempty"`
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
	// The following fields are set for alert notifications.
	Kind   string `json:"kind,omitempty"`
	Object string `json:"object,omitempty"`
	Began  Time   `json:"began_at,omitzero"`
	// The following fields are set for deployment notifications.
	Deployment string `json:"deployment,omitempty"`
	Number     uint64 `json:"number,omitempty"`
	Label      string `json:"label,omitempty"`
	Actor      string `json:"actor,omitempty"`
	Preview    bool   `json:"preview,omitempty"`
	NotRunning string `json:"not_running,omitempty"` // why nothing runs after a successful deployment; from Level9 on
	Indexes
}

// Channel returns the channel with the given name, or nil.
func (s *State) Channel(name string) *Channel { return get[Channel](s, tableChannels, byID, name) }

// Channels iterates over the channels by name.
func (s *State) Channels() func(yield func(*Channel) bool) { return all[Channel](s, tableChannels) }

// Notices iterates over a channel's pending notifications, oldest first.
func (s *State) Notices(channel string) func(yield func(*Notice) bool) {
	return walk[Notice](s.txn.Get(tableNotices, byID+"_prefix", []byte(channel+"/")))
}

// afterDeployed lists the kinds of alerts that are also sent to subscribers of EventsDeployed. Those subscribers were
// told that a deployment succeeded, so they need to know if it fails later.
var afterDeployed = []string{"project_unhealthy", "project_degraded", "restart_loop"}

// AlertChannelFailing is the kind of the alert for a channel whose deliveries fail.
const AlertChannelFailing = "channel_failing"

// wants reports whether the channel should receive the notice. A channel is not notified of its own delivery failures.
func (c *Channel) wants(n Notice) bool {
	if c.Project != "" && c.Project != n.Project || n.Kind == AlertChannelFailing && n.Object == c.Name {
		return false
	}
	switch n.Event {
	case NoticeDeployed:
		return slices.Contains(c.Events, EventsDeployed)
	case NoticeFailed:
		return slices.Contains(c.Events, EventsFailed)
	case NoticeReverted:
		return slices.Contains(c.Events, EventsFailed) || slices.Contains(c.Events, EventsDeployed)
	}
	return slices.Contains(c.Events, EventsAlerts) || slices.Contains(c.Events, EventsDeployed) && slices.Contains(afterDeployed, n.Kind)
}

// maxNotices is the maximum number of pending notifications per channel.
const maxNotices = 1000

// notify queues a notice for every channel that subscribes to it.
func (t *tx) notify(n Notice) {
	if !t.has(feature.Alerts) {
		return
	}
	for _, c := range collect(t.state().Channels()) {
		if c.wants(n) {
			t.leave(c, n)
		}
	}
}

// leave adds a notice to a channel's queue.
func (t *tx) leave(c *Channel, n Notice) {
	t.notices++
	n.ID, n.Channel, n.At = fmt.Sprintf("%s/%016x-%04x", c.Name, t.index, t.notices), c.Name, t.now
	put(t, tableNotices, &n, &n.Indexes)
	if waiting := collect(t.state().Notices(c.Name)); len(waiting) > maxNotices {
		erase(t, tableNotices, waiting[0])
		next := *c
		next.Delivery.Dropped++
		put(t, tableChannels, &next, &next.Indexes)
	}
}

// notifyActiveAlerts sends a new or changed channel the firing alerts that it has not received yet. Otherwise the
// channel would be told that an alert was resolved without ever being told that it fired.
func (t *tx) notifyActiveAlerts(c, before *Channel) {
	for _, a := range collect(t.state().OpenAlerts()) {
		if n := a.notice(NoticeAlert); a.Told != "" && c.wants(n) && (before == nil || !before.wants(n)) {
			t.leave(t.state().Channel(c.Name), n)
		}
	}
}

func (a *Alert) notice(event string) Notice {
	return Notice{Event: event, Severity: a.Severity, Project: a.Project, Kind: a.Kind, Object: a.Object, Message: a.Message, Hint: a.Hint, Began: a.BeganAt}
}

func noticeOf(d *Deployment, event string) Notice {
	return Notice{Event: event, Project: d.Project, Deployment: d.ID, Number: d.Number, Label: d.Source.Label, Actor: d.Actor, Preview: d.Preview || IsPreviewName(d.Project)}
}

// notifyDeployment notifies channels of a deployment's result.
func (t *tx) notifyDeployment(d *Deployment, event string) {
	n := noticeOf(d, event)
	if f := d.Failure; f != nil {
		n.Severity, n.Message, n.Hint = SeverityWarning, errs.ClipTo(f.Message, MaxAlertText), errs.ClipTo(f.Hint, MaxAlertText)
	}
	if event == NoticeDeployed && t.has(feature.OutageNotices) {
		n.NotRunning, _ = t.state().WithServices(d).NotRunning()
	}
	if of := t.state().Deployment(d.RollbackOf); event == NoticeDeployed && of != nil && !of.Preview {
		n.Message = t.sprintf("rolled back to #%d", of.Number)
		if d.Operation != "" {
			n.Message = errs.ClipTo(d.OperationSummary(), MaxAlertText)
		} else if d.Replaced == of.ID {
			n.Message = t.sprintf("redeployed #%d with new variables", of.Number)
		}
	}
	t.notify(n)
}

// notifyRollback notifies channels that the live deployment has failed and is being rolled back, and why.
func (t *tx) notifyRollback(d *Deployment, reason string) {
	n := noticeOf(d, NoticeReverted)
	if _, why, cut := strings.Cut(reason, ": "); cut { // keep only the cause; the text before the colon describes the rollback itself
		reason = why
	}
	n.Severity, n.Message, n.Hint = SeverityWarning, reason, t.sprintf("rolling back to the previous deployment; find the cause with: kontiki logs %s", d.ID)
	t.notify(n)
}
