package api

import "kontiki/fsm"

// Alerts is the response to GET /api/alerts: open alerts, then resolved ones, each newest first.
type Alerts struct {
	Page[AlertItem]
	Silences []fsm.Silence `json:"silences"` // all active silences, even those that match no alert
}

// AlertItem is a recorded alert.
type AlertItem struct {
	fsm.Alert
	Silence *fsm.Silence `json:"silence,omitempty"` // the silence that applies to the alert, if it is still firing
}

// Values of the state parameter of GET /api/alerts.
const (
	AlertOpen = "open"
	AlertOver = "over"
)

// SilenceSet is the body of PUT /api/alerts/silences. The response is the silence.
type SilenceSet struct {
	Kind   string     `json:"kind"`
	Object string     `json:"object,omitempty"` // "" matches every object
	For    fsm.Millis `json:"for"`
	Reason string     `json:"reason"`
}
