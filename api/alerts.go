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

// Alert severities. SeverityInfo does not affect the status.
const (
	SeverityInfo     = "info"
	SeverityWarning  = "warning"
	SeverityCritical = "critical"
)

// Alert is a problem that needs an operator's attention.
type Alert struct {
	Severity string `json:"severity"`          // info, warning or critical
	Kind     string `json:"kind"`              // such as node_lost, disk_low, engine_down, project_unhealthy, stuck, removals_held
	Object   string `json:"object,omitempty"`  // name of the node or project, or ID of the deployment or repair
	Project  string `json:"project,omitempty"` // the affected project; "" for the cluster
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
	// BeganAt is when the alert was recorded. It is 0 if the alert is not recorded yet, and always 0 below cluster level 6.
	BeganAt fsm.Time `json:"began_at,omitzero"`
	// Silenced is when the alert's silence expires, or 0 if it is not silenced.
	Silenced fsm.Time `json:"silenced_until,omitzero"`
	// OccurredAt is the time of the latest event that the alert reports, or 0. It is never encoded.
	OccurredAt fsm.Time `json:"-"`
}
