// Package testtier separates the quick tests from the slow ones. There are three tiers:
//
//   - Quick tests run with go test -short. They require only Go and take well under a second with the race detector.
//   - Slow tests call [Slow], directly or through a helper. make test runs them with the quick tests.
//   - System tests are slow tests whose names match TestSystem[A-Z]. Only make test-system runs them.
package testtier

import "testing"

// Slow skips the test if -short is set. Call it in tests that take long, and in helpers that require root, Docker or
// another program.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test: run it without -short")
	}
}

// Size returns the number of seeds, iterations or items for a test: short if -short is set, and full otherwise.
func Size[N ~int | ~int64 | ~uint64](short, full N) N {
	if testing.Short() {
		return short
	}
	return full
}
