// Package manual tests the manual's examples and links, the packages and the installation.
package manual

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
