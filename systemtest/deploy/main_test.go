// Package deploy tests deployments of sites, images and builds, and their repair.
package deploy

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
