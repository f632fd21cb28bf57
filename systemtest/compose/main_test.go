// Package compose tests Compose applications and the project network.
package compose

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
