package api

import "kontiki/fsm"

// TrafficRange is the period that a Traffic response covers.
type TrafficRange string

// The values of TrafficRange.
const (
	TrafficHour TrafficRange = "1h"  // 60 points of one minute
	TrafficDay  TrafficRange = "24h" // 96 points of 15 minutes
)

// Traffic is the response to GET /api/projects/{project}/traffic: the project's HTTP requests, summed over all nodes. A node
// keeps its counts in memory, and loses them when it restarts.
type Traffic struct {
	Range  TrafficRange   `json:"range"`
	Step   fsm.Millis     `json:"step"`   // length of one point
	Points []TrafficPoint `json:"points"` // oldest first; the last point is still being counted
	Total  TrafficPoint   `json:"total"`  // the whole range
	// CompleteSince is set if a node started during the range and after the project was created. Points before this
	// time may be too low, because that node's earlier counts are lost.
	CompleteSince fsm.Time `json:"complete_since,omitzero"`
	// Unknown holds, by node ID, the reason why a node's requests are not included.
	Unknown map[string]string `json:"unknown,omitempty"`
}

// TrafficPoint summarizes the requests that finished in one interval.
type TrafficPoint struct {
	At           fsm.Time `json:"at"` // start of the interval
	Requests     uint64   `json:"requests"`
	ClientErrors uint64   `json:"client_errors"` // responses with status 4xx
	ServerErrors uint64   `json:"server_errors"` // responses with status 5xx
	// P50, P95 and P99 are estimated percentiles of the time until the response started, in milliseconds. They are omitted
	// if there were no requests.
	P50 float64 `json:"p50_ms,omitempty"`
	P95 float64 `json:"p95_ms,omitempty"`
	P99 float64 `json:"p99_ms,omitempty"`
}
