// Package dockertest gives tests what they need of Docker: engines of their own beside the machine's, and images made
// from small static programs, since tests have no registry. What it makes is gone after the test. It speaks to engines
// over HTTP only, so that package docker stays the one that knows their client.
//
// All functions are safe for concurrent use. They end the test when something is missing.
package dockertest
