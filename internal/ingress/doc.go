// Package ingress accepts user traffic on every node and routes it to a replica of the right deployment, on any node.
//
// Routing is a pure function of the committed state (Resolve). Results are cached until the next log entry is applied,
// so traffic switches with the entry that commits a deployment. Local replicas are served through Local. Remote ones
// are reached through their node's RelayHandler, which is mounted only on the mTLS peer listener. If a replica fails
// before responding, a safe request is retried on the next one; other requests are retried only if no application
// received them. If a node reports that it no longer has the deployment, this node's state is behind, and the request
// waits up to a second for it to catch up.
//
// Each deployment also has a host name of its own. If the deployment has been replaced but is still retained, a request
// to that host restarts its container on demand. The node commits a start command at most every few seconds, and the
// request waits up to 30 seconds. While the deployment is in use, the command is repeated well before the container
// would stop.
//
// The node that receives a request applies the rules: HTTPS, redirects, access, limits and maintenance. The node with
// the replica only serves it. Health checks bypass the rules.
//
// All exported functions and methods are safe for concurrent use.
package ingress
