// Package deploy tests deployments of sites, images and builds, and their repair.
package deploy

import (
	"testing"

	"kontiki/systemtest/harness"
)

var (
	threeNodes = harness.SharedCluster{Nodes: 3, Options: harness.Options{Engines: harness.SharedEngine, Race: true,
		Settings: map[string]any{"node_away": "30s", "sources": map[string]any{"local": true}}}}
	oneNode = harness.SharedCluster{Nodes: 1, Options: harness.Options{Engines: harness.SharedEngine,
		Settings: map[string]any{"sources": map[string]any{"local": true}}}}
	noRetries = harness.SharedCluster{Nodes: 1, Options: harness.Options{Engines: harness.SharedEngine,
		Settings: map[string]any{"max_attempts": 1}}}
)

func TestMain(m *testing.M) { harness.Main(m) }
