package api

import "kontiki/fsm"

// LogLevel is the body of, and the response to, PUT /api/nodes/{id}/log-level.
type LogLevel struct {
	Level string     `json:"level"`         // debug, info, warn or error
	For   fsm.Millis `json:"for,omitempty"` // time until the level reverts; 0 keeps it until the node restarts
}
