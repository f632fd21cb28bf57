// Package usage measures once a minute what this machine uses and what each of the node's containers does, and keeps the last hour in
// memory. What was not measured is a gap, never 0.
//
// Measuring is for people who look, so it holds nothing up: it has one goroutine, which gives up an engine that does not answer.
// All methods are safe for concurrent use.
package usage
