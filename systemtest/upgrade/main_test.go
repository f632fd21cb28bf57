// Package upgrade tests upgrades from the released versions, and compatibility with them.
package upgrade

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
