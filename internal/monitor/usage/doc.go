// Package usage samples the CPU and memory usage of this machine and its containers once a minute, and keeps the last
// hour in memory. A missing sample is a gap, never 0.
//
// Sampling never blocks other work: it runs in one goroutine, with a timeout for the Docker engine. All methods are
// safe for concurrent use.
package usage
