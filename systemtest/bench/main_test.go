//go:build bench

// Package bench tests performance against the targets in docs/BENCHMARKS.md.
package bench

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
