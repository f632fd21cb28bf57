// Package api defines the requests and responses of the HTTP API, shared by the server, the client and the CLI. Objects
// of the replicated state (deployments, projects, nodes, repairs, audit records) use the types of package fsm; this
// package has everything else. Times are RFC 3339 in UTC, and durations are Go duration strings.
//
// The types are plain data, and values may be shared as long as they are not modified.
package api
