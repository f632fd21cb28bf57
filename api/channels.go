package api

import "kontiki/fsm"

// Channel is a notification channel, as returned by GET /api/channels. Its URL is omitted.
type Channel struct {
	fsm.Channel
	Waiting int `json:"waiting"` // number of undelivered notifications
}

// ChannelSet is the body of PUT /api/channels/{name}. For an existing channel, omitted fields are unchanged.
type ChannelSet struct {
	Project string          `json:"project,omitempty"` // "" for the cluster and all projects; cannot be changed
	Kind    fsm.ChannelKind `json:"kind,omitempty"`
	URL     string          `json:"url,omitempty"`     // URL of the webhook or chat service
	To      []string        `json:"to,omitempty"`      // email addresses
	Events  []string        `json:"events,omitempty"`  // defaults to all events
	NewKey  bool            `json:"new_key,omitempty"` // generates a new webhook signing key
	// SigningKey is a custom key: whsec_ followed by 24 to 64 bytes in base64. If empty, one is generated.
	SigningKey string `json:"signing_key,omitempty"`
}

// ChannelSaved is the response to a ChannelSet.
type ChannelSaved struct {
	Channel
	// SigningKey is the key with which receivers verify webhooks. It is returned only when it is created.
	SigningKey string `json:"signing_key,omitempty"`
}

// ChannelTest is the result of sending a test message.
type ChannelTest struct {
	Delivered bool   `json:"delivered"`
	Error     string `json:"error,omitempty"`
	Hint      string `json:"hint,omitempty"`
}
