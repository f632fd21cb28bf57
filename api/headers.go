package api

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
	HeaderHistory    = "X-Kontiki-History"      // response header: HistoryMirror or HistoryUnavailable; absent if the cluster state holds all requested items
	HeaderLastEvent  = "Last-Event-ID"          // request header: resume an event stream after this log index
	HeaderLacks      = "X-Kontiki-Lacks"        // backup response header: what the backup does not contain; absent if it is complete
	HeaderEnd        = "X-Kontiki-End"          // download request header: text to append to a complete file; the response repeats the header if it does
	HeaderLevel      = "X-Kontiki-Level"        // join request header: the highest level that the node supports; absent means 1
	ContentTypeJSON  = "application/json"
	ContentTypeEvent = "text/event-stream"

	ContentTypeCSV       = "text/csv; charset=utf-8"
	ContentTypeJSONLines = "application/x-ndjson"
)

// HintUnknownOutcome is the hint of an error after which a write may still take effect.
const HintUnknownOutcome = "the write may or may not have been applied; retry with the same " + HeaderKey
