// Package api defines the requests and responses of the HTTP API, shared by the server, the client and the CLI. Objects
// of the replicated state (deployments, projects, nodes, repairs, audit records) use the types of package fsm; this
// package has everything else. Times are RFC 3339 in UTC, and durations are Go duration strings.
//
// The types are plain data, and values may be shared as long as they are not modified.
package api

import "kontiki/errs"

// HTTP headers and media types.
const (
	HeaderIndex      = "X-Kontiki-Index"        // response header: the minimum log index that the response reflects
	HeaderMinIndex   = "X-Kontiki-Min-Index"    // request header: wait until the node has applied this index
	HeaderLeader     = "X-Kontiki-Known-Leader" // response header: ID of the known leader; absent if there is none
	HeaderStale      = "X-Kontiki-Stale-Ms"     // response header: milliseconds since the node last heard from a leader, or was last up to date; 0 on the leader
	HeaderNode       = "X-Kontiki-Node"         // response header: ID of the responding node
	HeaderRequestID  = "X-Request-Id"           // request and response header: identifies the request in logs and errors
	HeaderKey        = "Idempotency-Key"        // request header: makes a write safe to retry
	HeaderReplayed   = "Idempotency-Replayed"   // response header: "true" if the write had already been applied
	HeaderHistory    = "X-Kontiki-History"      // response header: mirror or unavailable, see History; absent if the state has everything
	HeaderLastEvent  = "Last-Event-ID"          // request header: resume an event stream after this log index
	HeaderLacks      = "X-Kontiki-Lacks"        // backup response header: what the backup does not contain; absent if it is complete
	HeaderLevel      = "X-Kontiki-Level"        // join request header: the highest level that the node supports; absent means 1
	ContentTypeJSON  = "application/json"
	ContentTypeEvent = "text/event-stream"

	ContentTypeCSV       = "text/csv; charset=utf-8"
	ContentTypeJSONLines = "application/x-ndjson"
)

// ErrorBody is the response to every request that is rejected or fails.
type ErrorBody struct {
	Error Error `json:"error"`
}

// Error is an errs.Error with the ID of its request.
type Error struct {
	errs.Error
	RequestID string `json:"request_id,omitempty"`
}

// Page is one page of a list. NextCursor requests the next page, and is empty on the last one.
type Page[T any] struct {
	Items      []T    `json:"items"`
	NextCursor string `json:"next_cursor,omitempty"`
	// History describes the part of the list that is no longer in the cluster state. It is nil if the state has
	// everything.
	History *History `json:"history,omitempty"`
}

// Export formats of the audit log.
const (
	FormatCSV       = "csv"
	FormatJSONLines = "jsonl" // one JSON record per line
)
