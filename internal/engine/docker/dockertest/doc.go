// Package dockertest provides Docker fixtures for tests: private engines, and images built from small static programs,
// so that no external registry is needed. Everything is removed after the test. It uses plain HTTP, so that only
// package docker depends on the Docker client.
//
// All functions are safe for concurrent use. They fail the test if a prerequisite is missing.
package dockertest
