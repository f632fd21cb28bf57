package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"kontiki/errs"
	"kontiki/fsm"
)

// TypeEvents is the type field of every webhook body.
const TypeEvents = "kontiki.events"

// Webhook is a webhook body in the Standard Webhooks format.
type Webhook struct {
	Type      string      `json:"type"`      // always TypeEvents
	Timestamp fsm.Time    `json:"timestamp"` // time of the newest event
	Data      WebhookData `json:"data"`
}

// WebhookData is the payload of a webhook.
type WebhookData struct {
	Cluster string  `json:"cluster,omitempty"` // the cluster's base domain
	Channel string  `json:"channel"`
	URL     string  `json:"url,omitempty"`     // the dashboard page for the events
	Events  []Event `json:"events"`            // the oldest first
	Dropped int     `json:"dropped,omitempty"` // older events dropped because the queue was full
}

// Event is one event in a webhook. User-supplied text is not escaped.
type Event struct {
	ID       string   `json:"id"` // stable across retries
	Event    string   `json:"event"`
	At       fsm.Time `json:"at"`
	Severity string   `json:"severity,omitempty"`
	Project  string   `json:"project,omitempty"`
	Message  string   `json:"message,omitempty"`
	Next     string   `json:"next,omitempty"` // suggested next step
	// Set for alerts.
	Kind   string   `json:"kind,omitempty"`
	Object string   `json:"object,omitempty"`
	Began  fsm.Time `json:"began_at,omitzero"`
	// Set for deployments.
	Deployment string `json:"deployment,omitempty"`
	Number     uint64 `json:"number,omitempty"`
	Label      string `json:"label,omitempty"`
	Actor      string `json:"actor,omitempty"`
	Preview    bool   `json:"preview,omitempty"`
	NotRunning string `json:"not_running,omitempty"`
}

// webhook sends the message as JSON, signed.
func (n *Notifier) webhook(ctx context.Context, c *fsm.Channel, m message) error {
	target, err := n.secret(ctx, c, "url")
	if err != nil {
		return err
	}
	key, err := n.secret(ctx, c, "key")
	if err != nil {
		return err
	}
	signer, err := standardwebhooks.NewWebhook(key)
	if err != nil {
		return errs.New(errs.Invalid, "the channel's signing key is invalid").WithHint("generate a new key: kontiki channel set %s --new-key", c.Name)
	}
	body, err := json.Marshal(webhookOf(c, m))
	if err != nil {
		return fmt.Errorf("failed to encode the message: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return errs.New(errs.Invalid, "the channel's URL is invalid").WithHint("set the URL again: kontiki channel set %s --webhook <URL>", c.Name)
	}
	now := time.Now()
	signature, err := signer.Sign(m.id, now, body)
	if err != nil {
		return fmt.Errorf("failed to sign the message: %w", err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", "kontiki")
	r.Header.Set(standardwebhooks.HeaderWebhookID, m.id)
	r.Header.Set(standardwebhooks.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
	r.Header.Set(standardwebhooks.HeaderWebhookSignature, signature)
	call := n.caller(ctx, c)
	if _, err := call.Do(r); err != nil {
		return call.delayed(call.failed)
	}
	return nil
}

func webhookOf(c *fsm.Channel, m message) Webhook {
	out := Webhook{Type: TypeEvents, Data: WebhookData{Cluster: m.cluster, Channel: c.Name, URL: m.link(), Dropped: c.Delivery.Dropped}}
	for _, x := range m.notices {
		out.Timestamp = max(out.Timestamp, x.At)
		out.Data.Events = append(out.Data.Events, Event{ID: digest(x.ID), Event: x.Event, At: x.At, Severity: x.Severity, Project: x.Project, Message: x.Message, Next: x.Hint,
			Kind: x.Kind, Object: x.Object, Began: x.Began, Deployment: x.Deployment, Number: x.Number, Label: x.Label, Actor: x.Actor, Preview: x.Preview, NotRunning: x.NotRunning})
	}
	return out
}
