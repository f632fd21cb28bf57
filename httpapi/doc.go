// Package httpapi implements a node's HTTP API: it registers api.Routes, authenticates and authorizes requests,
// and passes them to the handlers in its internal packages, one package per subject.
//
// Handlers behave the same on the leader and on followers. Reads use the node's local copy of the state. Writes go
// through Replica.Propose, which locates the leader, and return once this node has applied them. HTTP requests are
// never forwarded.
//
// The handler that New returns is safe for concurrent use, and everything in Deps must be too. No goroutine outlives
// its request. An event stream lasts as long as its request's context, so a server must cancel its BaseContext to shut
// down.
package httpapi
