package api

import "kontiki/fsm"

// EventType is the kind of a streamed message; it is the event name in the stream.
type EventType string

// Event types.
const (
	EventLine     EventType = "event"    // a new timeline entry, in Event
	EventProgress EventType = "progress" // the phase or progress changed
	EventEnd      EventType = "end"      // the deployment finished; a stream for this deployment closes afterwards
)

// Event is one message of an event stream. Index is its log index, from which a stream can be resumed.
type Event struct {
	Type       EventType `json:"type"`
	Index      uint64    `json:"index"`
	Project    string    `json:"project"`
	Deployment string    `json:"deployment"`
	Number     uint64    `json:"number"`
	EventState
	Event   *fsm.Event   `json:"event,omitempty"`   // set for EventLine
	Failure *fsm.Failure `json:"failure,omitempty"` // set for EventEnd
}

// EventState is the state of the deployment when the message was sent. For an EventLine, the phase, progress and
// attempt are those of the timeline entry.
type EventState struct {
	Status        fsm.Status        `json:"status,omitempty"` // empty in the EventEnd of a deleted deployment
	Phase         fsm.Phase         `json:"phase,omitempty"`
	PhaseProgress int               `json:"phase_progress"` // per cent, 0 to 100
	PhaseMetadata map[string]string `json:"phase_metadata,omitempty"`
	Attempt       int               `json:"attempt,omitempty"`
}
