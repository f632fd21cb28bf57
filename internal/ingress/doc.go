// Package ingress takes user traffic on every node and leads it to the release that the committed state says, on any
// node that has it.
//
// Routing is a pure function of committed state (Resolve). What it gives is remembered until the next log entry is applied, so a
// switch of versions takes effect with the entry that commits it and nothing can lag behind. A release on
// this node is served through Local; one on another node is relayed through that node's RelayHandler, which is mounted
// on the listener between nodes (mTLS) only. A request that can be repeated without harm goes to the next instance when
// one fails before it has answered; one that cannot does when no application has had it. When a node says that it has the
// release no more, the switch that moved it is not applied here yet: the request waits for it, for a second at most.
//
// Requests to the own host of a replaced version start its container again. The node commits a command for that, at most every
// few seconds and only for releases that the state keeps. The request waits for the container for half a minute at most. While
// the release is in use, the command is repeated well before it would stop.
//
// The node that the user reached applies the rules of the version and of its project: HTTPS, redirects, access, limits and maintenance.
// Whoever has the release answers what is passed on. The node's own health checks are under no rules.
//
// All exported functions and methods are safe for concurrent use.
package ingress
