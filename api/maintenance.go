package api

import "kontiki/fsm"

// MaintenanceSet is the body of PUT /api/projects/{project}/maintenance.
type MaintenanceSet struct {
	Page string `json:"page,omitempty"` // HTML shown to visitors; "" for the default page
	// Pass is the hex-encoded SHA-256 of a secret that the caller chooses. Opening the project with
	// ?kontiki-pass=<secret> bypasses the maintenance page.
	Pass       string     `json:"pass"`
	RetryAfter fsm.Millis `json:"retry_after,omitempty"` // value of the Retry-After header; defaults to 5m
}
